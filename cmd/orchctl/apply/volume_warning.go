package apply

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/compose"
	"orch/fsm/appspec"
)

// Warnings of lost data are held back until the plan is complete, so that they are the last thing that the user reads
// before the question.

// warnOfData adds a warning to the end of the plan.
func (a *applier) warnOfData(format string, args ...any) {
	cli.PrintLine(&a.dataWarnings, "warning: "+format, args...)
}

// printDataWarnings prints the warnings that have been held back.
func (a *applier) printDataWarnings() {
	if a.dataWarnings.Len() == 0 {
		return
	}

	w := a.Stdout
	if a.Output == "json" {
		w = a.Stderr
	}

	fmt.Fprint(w, "\n", a.dataWarnings.String())
	a.dataWarnings.Reset()
}

// addLostWrites gives a plan the mounts of its service that keep no writes.
func (r *Result) addLostWrites(file specFile, spec appspec.Spec) {
	r.lostWrites = slices.DeleteFunc(slices.Clone(file.binds.LostWrites), func(l compose.LostWrite) bool {
		return l.Service != spec.NameInFile()
	})

	for _, v := range file.anonymous {
		if v.Service == spec.NameInFile() && !mountsAt(spec, v.Volume.Target) {
			l := compose.LostWrite{Service: v.Service, Target: v.Volume.Target, Text: compose.AnonymousLost}
			r.lostWrites = append(r.lostWrites, l)
		}
	}
}

// warnOfLostWrites gives the mounts that have the same cause one warning.
func (a *applier) warnOfLostWrites(plans []Result) {
	var texts []string
	mounts := map[string][]string{}
	for _, p := range plans {
		for _, l := range p.lostWrites {
			if !a.showsLostWrite(p, l) {
				continue
			}

			if mounts[l.Text] == nil {
				texts = append(texts, l.Text)
			}
			mounts[l.Text] = append(mounts[l.Text], l.Mount())
		}
	}

	for _, text := range texts {
		a.warnOfData("%s: %s", strings.Join(mounts[text], ", "), text)
	}
}

// showsLostWrite reports whether a plan warns of a mount. Each plan that starts a container does.
func (a *applier) showsLostWrite(p Result, l compose.LostWrite) bool {
	isAnonymous := l.Source == "" // such a volume is meant for data, and a move loses them too
	return isAnonymous || p.startsContainer() || a.showsAll()
}

// dataRisks returns the warnings about the volumes of a plan, and those of its image.
func (r Result) dataRisks() (risks []string) {
	for _, v := range r.Volumes {
		if v.Warning {
			risks = append(risks, fmt.Sprintf("%s in %s is volume %s; %s", v.Target, r.Service, v.Name, v.Note))
		}
	}

	for _, note := range r.dataNotes {
		risks = append(risks, fmt.Sprintf("service %s: %s", r.Service, note))
	}

	return risks
}

var (
	// postgresImageRE matches an image name without a digest. Its group is the tag.
	postgresImageRE = regexp.MustCompile(`(?:^|/)(?:postgres|postgresql|postgis|pgvector|timescaledb(?:-ha)?)` +
		`(?::([^/]*))?$`)
	// postgresMajorRE finds the major version in a tag such as 17-alpine, 9.6.24 or 2.14.2-pg15.
	postgresMajorRE   = regexp.MustCompile(`(?:^|\bpg)(9\.\d|[1-9]\d)(?:\D|$)`)
	postgresDataDirRE = regexp.MustCompile(`^/(var/lib/postgresql|bitnami|home/postgres)(/|$)`)
)

// postgresMajor returns the major version of a PostgreSQL image, or "" if its tag has none.
func postgresMajor(image string) (major string, isPostgres bool) {
	name, _, _ := strings.Cut(image, "@")
	match := postgresImageRE.FindStringSubmatch(name)
	if match == nil {
		return "", false
	}
	if version := postgresMajorRE.FindStringSubmatch(match[1]); version != nil {
		return version[1], true
	}
	return "", true
}

// warnOfPostgresVersions warns of each service that would start another major version on its data.
func (a *applier) warnOfPostgresVersions(specs []appspec.Spec, plans []Result) {
	for i, spec := range specs {
		if _, isPostgres := postgresMajor(spec.Image); !isPostgres || plans[i].Base == 0 || plans[i].Idle() {
			continue
		}
		ctx, cancel := a.requestContext()
		running, _ := a.client.Spec(ctx, spec.Name, 0) // without it, there is no warning
		cancel()
		fmt.Fprint(&a.dataWarnings, postgresVersionWarning(running, spec))
	}
}

// postgresVersionWarning returns the lines of the warning for an update, or "".
func postgresVersionWarning(old, spec appspec.Spec) string {
	from, wasPostgres := postgresMajor(old.Image)
	to, isPostgres := postgresMajor(spec.Image)
	if !wasPostgres || !isPostgres || from == to || !keepsPostgresData(old, spec) {
		return ""
	}
	change := fmt.Sprintf("changes from PostgreSQL %s to %s", from, to)
	if from == "" || to == "" {
		change = fmt.Sprintf("may change its PostgreSQL version: only one of the tags says %s", from+to)
	}
	return fmt.Sprintf("warning: service %s %s\n  A major version cannot read the data of another. "+
		"Dump and restore it instead (docs/postgres-upgrade.md).\n", spec.Name, change)
}

// keepsPostgresData reports whether spec has a volume or host path of old at a data directory.
func keepsPostgresData(old, spec appspec.Spec) bool {
	holdsData := func(target string) bool {
		return postgresDataDirRE.MatchString(target) ||
			strings.HasPrefix(spec.Env["PGDATA"]+spec.SecretEnv["PGDATA"]+"/", target+"/")
	}
	return slices.ContainsFunc(spec.Volumes, func(v appspec.Volume) bool {
		_, had := old.Volume(v.Name)
		return had && holdsData(v.Target)
	}) || slices.ContainsFunc(spec.Mounts, func(m appspec.Mount) bool {
		return slices.Contains(old.Mounts, m) && holdsData(m.Target)
	})
}
