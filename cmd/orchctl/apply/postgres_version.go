package apply

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"orch/fsm/appspec"
)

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
