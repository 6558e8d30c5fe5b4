package deployment

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"unicode/utf8"

	"orch/cmd/orchctl/cli"
)

// columnGap is narrower than in other tables, because a project's history has nine columns.
const columnGap = 2

// minorWidth is how far a minor column is shortened before any other.
const minorWidth = 10

// historyTable fits a terminal, unless it is wide. What does not fit a cell follows below the table.
type historyTable struct {
	headers []string
	// noun is what the first column numbers.
	noun string
	// minor are the headers of the columns that are shortened first.
	minor []string
	rows  []historyRow
	wide  bool
}

type historyRow struct {
	cells   []string
	details []string
}

func (t *historyTable) add(cells cli.Cells, details ...string) {
	t.rows = append(t.rows, historyRow{strings.Split(string(cells), "\t"), details})
}

func (t *historyTable) print(w io.Writer) {
	if !t.wide {
		t.shorten(t.fittingWidths())
	}

	columns := tabwriter.NewWriter(w, 0, 0, columnGap, ' ', 0)
	fmt.Fprintln(columns, strings.Join(t.headers, "\t"))
	for _, row := range t.rows {
		fmt.Fprintln(columns, strings.Join(row.cells, "\t"))
	}
	columns.Flush()

	separator := "\n"
	for _, row := range t.rows {
		if len(row.details) > 0 {
			fmt.Fprint(w, separator)
			separator = ""
			cli.PrintLine(w, "%s %s: %s", t.noun, row.cells[0], strings.Join(row.details, "; "))
		}
	}
}

// fittingWidths narrows the minor columns, and then the widest, until all fit a line.
func (t *historyTable) fittingWidths() []int {
	widths := make([]int, len(t.headers))
	total := columnGap * (len(widths) - 1)
	for i, header := range t.headers {
		widths[i] = len(header)
		for _, row := range t.rows {
			widths[i] = max(widths[i], utf8.RuneCountInString(row.cells[i]))
		}
		total += widths[i]
	}

	for _, header := range t.minor {
		i := slices.Index(t.headers, header)
		cut := max(0, min(total-cli.LineWidth, widths[i]-minorWidth))
		widths[i] -= cut
		total -= cut
	}

	for ; total > cli.LineWidth; total-- {
		widths[slices.Index(widths, slices.Max(widths))]--
	}

	return widths
}

// shorten cuts the cells that are too wide, and adds their whole text to the details.
func (t *historyTable) shorten(widths []int) {
	for r := range t.rows {
		row := &t.rows[r]
		for i, cell := range row.cells {
			if runes := []rune(cell); len(runes) > widths[i] {
				row.cells[i] = string(runes[:widths[i]-1]) + "…"
				row.details = append(row.details, strings.ToLower(t.headers[i])+": "+cell)
			}
		}
	}
}
