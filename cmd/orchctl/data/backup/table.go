package backup

import (
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"orch/cmd/orchctl/cli"
)

const (
	columnGap = 3
	// maxCellWidth limits all columns but the last. Every volume's name fits.
	maxCellWidth = 40
)

// summaryRE matches the few words before a reason, such as "backup failed: ".
var summaryRE = regexp.MustCompile(`^[\w ]{1,20}: `)

// table has free text in its last column. Each row takes one line, and what does not fit goes below the table.
type table struct {
	header  []string
	rows    [][]string
	subject int // the column that names a row there
}

func (t table) write(w io.Writer) {
	last := len(t.header) - 1
	room := cli.LineWidth
	for column := range last {
		room -= t.columnWidth(column) + columnGap
	}

	var details groupedNames
	fmt.Fprintln(w, strings.Join(t.header, "\t"))
	for _, row := range t.rows {
		for _, cell := range row[:last] {
			cli.Fprintf(w, "%s\t", shorten(cell))
		}

		subject, text := row[t.subject], row[last]
		if utf8.RuneCountInString(text) > room || shorten(subject) != subject {
			details.add(subject, text)
			text = summaryRE.FindString(text) + "see below"
		}
		cli.Fprintf(w, "%s\n", text)
	}

	if len(details) > 0 {
		fmt.Fprintln(w)
	}
	for _, d := range details {
		cli.PrintLine(w, "%s", strings.Join(d.names, ", ")+": "+d.text)
	}
}

func (t table) columnWidth(column int) int {
	width := len(t.header[column])
	for _, row := range t.rows {
		width = max(width, utf8.RuneCountInString(row[column]))
	}
	return min(width, maxCellWidth)
}

func shorten(cell string) string {
	if utf8.RuneCountInString(cell) <= maxCellWidth {
		return cell
	}
	return fmt.Sprintf("%.*s…", maxCellWidth-1, cell)
}

// groupedNames collects the names that share a text, so that each text is printed once.
type groupedNames []nameGroup

type nameGroup struct {
	names []string
	text  string
}

func (g *groupedNames) add(name, text string) {
	i := slices.IndexFunc(*g, func(group nameGroup) bool { return group.text == text })
	if i < 0 {
		*g = append(*g, nameGroup{[]string{name}, text})
		return
	}
	(*g)[i].names = append((*g)[i].names, name)
}

// nameAll returns "volume a", or "volumes a, b".
func nameAll(noun string, names []string) string {
	if len(names) > 1 {
		noun += "s"
	}
	return noun + " " + strings.Join(names, ", ")
}
