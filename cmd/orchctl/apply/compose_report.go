package apply

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/compose"
)

// composeReport says how a Compose file was converted.
type composeReport struct {
	project, files string
	// lines are the notes, of which the warnings are printed every time.
	lines, warnings []string
}

// positionRE matches the places in a note, and directoryRE those of the files. What has only moved is not new.
var (
	positionRE  = regexp.MustCompile(`^.*?:\d+: | on line \d+| in \S+:\d+`)
	directoryRE = regexp.MustCompile(`\S*/`)
)

func newComposeReport(p *compose.Project, files []compose.File) composeReport {
	names := make([]string, len(files))
	for i, f := range files {
		names[i] = f.Name
	}
	r := composeReport{project: p.Name, files: strings.Join(names, " and "), warnings: p.Warnings}
	for _, line := range p.Chosen {
		r.lines = append(r.lines, "  "+line)
	}
	if limits := p.Limits(); limits != "" {
		r.lines = append(r.lines, limits)
	}

	for _, note := range p.Notes {
		endsPlan := slices.ContainsFunc(p.Binds.LostWrites, func(l compose.LostWrite) bool { return l.String() == note })
		if !endsPlan {
			r.lines = append(r.lines, note)
		}
	}

	return r
}

// reportDetail is how much of a report is printed.
type reportDetail int

const (
	withNotes reportDetail = iota
	// warningsOnly is for a run in which no deployment would record the notes.
	warningsOnly
)

// printReport prints the warnings and the new notes, unless that has been done.
func (a *applier) printReport(detail reportDetail) {
	r := a.report
	a.report = composeReport{}

	checksNotes := detail == withNotes && len(r.lines) > 0
	if checksNotes {
		a.readShownNotes(r.project)
	}

	lines := slices.DeleteFunc(r.lines, func(line string) bool {
		if slices.Contains(r.warnings, line) {
			return false
		}
		isNewNote := checksNotes && a.notes.add(positionRE.ReplaceAllString(line, ""))
		return !isNewNote
	})

	newFiles := checksNotes && a.notes.add(directoryRE.ReplaceAllString(r.files, ""))
	hasNotes := newFiles || len(lines) > len(r.warnings)
	if hasNotes {
		cli.PrintLine(a.Stderr, "Compose project %s, read from %s:", r.project, r.files)
	}

	for _, line := range lines {
		if text, indented := strings.CutPrefix(line, "  "); indented {
			cli.PrintLine(a.Stderr, "  %s", text)
		} else {
			cli.PrintLine(a.Stderr, "%s", text)
		}
	}

	if hasNotes {
		fmt.Fprintln(a.Stderr)
	}
}
