package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"text/tabwriter"
)

// Print writes v as JSON, or calls table to write it as a table.
func (s *Session) Print(v any, table func(w io.Writer)) error {
	if s.Output == "json" {
		e := json.NewEncoder(s.Stdout)
		e.SetIndent("", "  ")
		return e.Encode(v)
	}
	w := tabwriter.NewWriter(s.Stdout, 0, 0, 3, ' ', 0)
	table(w)
	return w.Flush()
}

// PrintResult prints v as JSON, or else a one-line message about what was done.
func (s *Session) PrintResult(v any, format string, args ...any) error {
	return s.Print(v, func(w io.Writer) { fmt.Fprintf(w, format+"\n", args...) })
}

// Plural formats a count with its noun, such as "1 node" or "3 nodes".
func Plural(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
