package apply

import (
	"fmt"
	"hash/crc32"
	"regexp"
	"slices"
	"strings"

	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/compose"
	"orch/fsm"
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

func fileNames(files []compose.File) string {
	names := make([]string, len(files))
	for i, f := range files {
		names[i] = f.Name
	}
	return strings.Join(names, " and ")
}

func newComposeReport(p *compose.Project, files []compose.File) composeReport {
	r := composeReport{project: p.Name, files: fileNames(files), warnings: p.Warnings}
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

// shownNotes decides which notes are printed: those that no kept deployment of the project lists.
type shownNotes struct {
	projects []string // whose deployments have been read
	earlier  []uint32 // the checksums in those deployments
	current  []uint32 // those to list in this one
}

// readShownNotes reads which notes a project has had. If the cluster cannot say, all are printed.
func (a *applier) readShownNotes(project string) {
	if a.client == nil || a.showsAll() || slices.Contains(a.notes.projects, project) {
		return
	}
	a.notes.projects = append(a.notes.projects, project)
	ctx, cancel := a.requestContext()
	defer cancel()
	deployments, _ := a.client.Deployments(ctx, project)
	for _, d := range deployments {
		a.notes.earlier = append(a.notes.earlier, d.Notes...)
	}
}

func (a *applier) showsAll() bool { return a.dry || a.verbose }

// add records that a note applies, and reports whether it is new.
func (n *shownNotes) add(note string) (isNew bool) {
	sum := crc32.ChecksumIEEE([]byte(note))
	if !slices.Contains(n.current, sum) && len(n.current) < fsm.MaxDeploymentNotes {
		n.current = append(n.current, sum)
	}
	return !slices.Contains(n.earlier, sum)
}

// keep is like add for a note that is not printed now. It keeps the note from coming back when the
// deployment that listed it is dropped.
func (n *shownNotes) keep(note string) {
	if slices.Contains(n.earlier, crc32.ChecksumIEEE([]byte(note))) {
		n.add(note)
	}
}
