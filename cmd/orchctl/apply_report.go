package main

import (
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"orch/cmd/orchctl/compose"
	"orch/cmd/orchctl/internal/cli"
)

// explanatoryNote matches the notes that only describe how a Compose file is converted. All others
// are warnings, and may be why an edit of the file changes nothing.
var explanatoryNote = regexp.MustCompile(`its files are copied as they are now|each container gets its own copy|read-only in the container|` +
	`becomes a volume because|sent as read-only files|the volume starts empty unless|is restarted without limit|restarted only after a failure|` +
	`networks do not isolate|'orchctl logs' shows container output|the nodes terminate TLS|the registry is only checked`)

// composeReport says how a Compose file was converted.
type composeReport struct {
	full, warnings string
}

func newComposeReport(p *compose.Project, files []compose.File) composeReport {
	names := make([]string, len(files))
	for i, f := range files {
		names[i] = f.Name
	}
	var full, warnings strings.Builder
	fmt.Fprintf(&full, "Compose project %s, read from %s:\n", p.Name, strings.Join(names, " and "))
	for _, line := range p.Chosen {
		fmt.Fprintln(&full, "  "+line)
	}
	if limits := p.Limits(); limits != "" {
		fmt.Fprintln(&full, limits)
	}
	for _, line := range p.Notes {
		fmt.Fprintln(&full, line)
		if !explanatoryNote.MatchString(line) {
			fmt.Fprintln(&warnings, line)
		}
	}
	return composeReport{full.String() + "\n", warnings.String()}
}

// print prints only the warnings if brief is set.
func (r composeReport) print(w io.Writer, brief bool) {
	if brief {
		fmt.Fprint(w, r.warnings)
	} else {
		fmt.Fprint(w, r.full)
	}
}

func allIdle(plans []applyResult) bool {
	return !slices.ContainsFunc(plans, func(p applyResult) bool { return !p.Idle() })
}

// maxIdleLines is the largest number of services that each get a line when none of them changes.
const maxIdleLines = 3

// printPlans prints the plan of each service. If nothing changes in a large project, the services
// without a remark share one line.
func (a *app) printPlans(plans []applyResult) error {
	merge := len(plans) > maxIdleLines && allIdle(plans)
	var merged []string
	for _, p := range plans {
		var text strings.Builder
		if p.Dropped {
			fmt.Fprintf(&text, "service %s is no longer in the file: it will be drained and removed; its volumes are kept\n", p.Service)
		} else {
			planTable(&text, p, len(plans) > 1)
		}
		if merge && strings.Count(text.String(), "\n") == 1 && p.Build == "" && !p.ImageUnchecked {
			merged = append(merged, p.Service)
		} else if err := a.PrintResult(nil, "%s", strings.TrimSuffix(text.String(), "\n")); err != nil {
			return err
		}
	}
	if len(merged) == 0 {
		return nil
	}
	return a.PrintResult(nil, "nothing changes in %s: %s", cli.Plural(len(merged), "service"), strings.Join(merged, ", "))
}
