package apply

import (
	"fmt"
	"strings"

	"orch/cmd/orchctl/compose"
)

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
	heading := full.Len()
	for _, line := range p.Chosen {
		fmt.Fprintln(&full, "  "+line)
	}
	if limits := p.Limits(); limits != "" {
		fmt.Fprintln(&full, limits)
	}
	for _, line := range p.Notes {
		fmt.Fprintln(&full, line)
	}
	for _, line := range p.Warnings {
		fmt.Fprintln(&warnings, line)
	}
	if full.Len() == heading {
		return composeReport{}
	}
	return composeReport{full.String() + "\n", warnings.String()}
}

// printReport prints the report unless that has been done. With brief, it prints only the warnings.
func (a *applier) printReport(brief bool) {
	if brief {
		fmt.Fprint(a.Stderr, a.report.warnings)
	} else {
		fmt.Fprint(a.Stderr, a.report.full)
	}
	a.report = composeReport{}
}
