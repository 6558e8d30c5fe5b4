package apply

import (
	"fmt"
	"regexp"
	"strings"

	"orch/cmd/orchctl/compose"
)

// explanatoryNote matches the notes that only describe how a Compose file is converted. All others
// are warnings, and may be why an edit of the file changes nothing.
var explanatoryNote = regexp.MustCompile(`its files are copied as they are now|each container gets its own copy|read-only in the container|` +
	`becomes a volume because|sent as read-only files|the volume starts empty unless|is restarted without limit|restarted only after a failure|` +
	`networks do not isolate|an external network connects no projects|'orchctl logs' shows container output|the nodes terminate TLS|the registry is only checked`)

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
		if !explanatoryNote.MatchString(line) {
			fmt.Fprintln(&warnings, line)
		}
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
