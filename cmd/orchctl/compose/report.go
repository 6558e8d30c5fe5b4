package compose

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"orch/agent/api/specfile"
)

// maxListedPlaces limits the further places that a grouped note names.
const maxListedPlaces = 4

// inFile converts the line of a fault from the lineIndex to the file that has it.
func (cr *converter) inFile(f specfile.Fault) specfile.Fault {
	if f.File == cr.file {
		f.File, f.Line = cr.lines.position(f.Line)
	}
	return f
}

// place returns the file, line and key of a path, in the form that starts a message.
func (cr *converter) place(at ...string) string {
	return cr.inFile(specfile.Fault{File: cr.file, Line: cr.lines.lineOf(at...), Text: dottedPath(at)}).String()
}

// dropErrors removes the errors from cr.errs[first] on that are on one of the given lines.
func (cr *converter) dropErrors(first int, lines map[int]bool) {
	kept := slices.DeleteFunc(cr.errs[first:], func(f specfile.Fault) bool { return lines[f.Line] })
	cr.errs = cr.errs[:first+len(kept)]
}

// reportErrors returns each error once, in the order of the files.
func (cr *converter) reportErrors() (faults specfile.Error) {
	fileOrder := func(f specfile.Fault) string { return strings.TrimPrefix(f.File, cr.file) }
	slices.SortStableFunc(cr.errs, func(a, b specfile.Fault) int {
		return cmp.Or(cmp.Compare(fileOrder(a), fileOrder(b)), cmp.Compare(a.Line, b.Line))
	})
	seen := map[specfile.Fault]bool{}
	for _, f := range cr.errs {
		if !seen[f] {
			seen[f], faults = true, append(faults, cr.inFile(f))
		}
	}
	return faults
}

// note is a remark on the file.
type note struct {
	line        int    // in the lineIndex
	key         string // empty if it is about the whole file
	service     string // empty unless it is about one service
	text        string
	explanatory bool
}

// reportNotes returns one line for each text: the first note that has it, and the other places.
func (cr *converter) reportNotes() (all, warnings []string) {
	slices.SortStableFunc(cr.notes, func(a, b note) int { return cmp.Compare(a.line, b.line) })
	type group struct {
		first       specfile.Fault
		others      []string
		explanatory bool
	}

	var groups []*group
	byText, seen := map[string]*group{}, map[specfile.Fault]bool{}
	for _, n := range cr.notes {
		f := cr.inFile(specfile.Fault{File: cr.file, Line: n.line, Text: strings.TrimPrefix(n.key+": ", ": ") + n.text})
		g := byText[n.text]
		switch {
		case seen[f]:
		case g == nil:
			byText[n.text] = &group{first: f, explanatory: n.explanatory}
			groups = append(groups, byText[n.text])
		case f.File == g.first.File:
			g.others = append(g.others, fmt.Sprintf("%s on line %d", strings.TrimPrefix(n.key, "services."), f.Line))
		default:
			g.others = append(g.others, fmt.Sprintf("%s in %s:%d", strings.TrimPrefix(n.key, "services."), f.File, f.Line))
		}

		seen[f] = true
	}

	for _, g := range groups {
		if len(g.others) > 0 {
			g.first.Text += " (also " + joinLimited(g.others, maxListedPlaces) + ")"
		}
		all = append(all, g.first.String())
		if !g.explanatory {
			warnings = append(warnings, g.first.String())
		}
	}

	return all, warnings
}

// joinLimited lists at most limit items, and counts the others.
func joinLimited(items []string, limit int) string {
	if len(items) <= limit {
		return strings.Join(items, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(items[:limit], ", "), len(items)-limit)
}

// noteSkippedProfiles adds one note for all services whose profiles are not active.
func (cr *converter) noteSkippedProfiles() {
	names := cr.project.DisabledServiceNames()
	if len(names) == 0 || len(cr.input.Services) > 0 {
		return
	}
	slices.SortStableFunc(names, func(a, b string) int {
		return cmp.Compare(cr.lines.lineOf("services", a), cr.lines.lineOf("services", b))
	})
	skipped := make([]string, len(names))
	for i, name := range names {
		skipped[i] = fmt.Sprintf("%s (%s)", name, strings.Join(cr.project.DisabledServices[name].Profiles, ", "))
	}
	cr.notes = append(cr.notes, note{line: cr.lines.lineOf("services", names[0]),
		text: "skipped, because their profiles are not selected with --profile: " + strings.Join(skipped, ", ")})
}
