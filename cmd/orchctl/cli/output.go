package cli

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"text/tabwriter"
	"time"

	"orch/fsm"
)

// Print writes v as JSON, or calls table to write it as a table.
func (s *Session) Print(v any, table func(w io.Writer)) error {
	if s.Output == "json" {
		e := json.NewEncoder(s.Stdout)
		e.SetIndent("", "  ")
		return e.Encode(v)
	}
	w := tabwriter.NewWriter(s.Stdout, 0, 0, 3, ' ', 0)
	table(plainWriter{w})
	return w.Flush()
}

// plainWriter drops what a terminal would act on. Only Fprintf can tell whose tabs and newlines it gets.
type plainWriter struct{ io.Writer }

func (w plainWriter) Write(p []byte) (int, error) {
	_, err := io.WriteString(w.Writer, fsm.PlainText(string(p)))
	return len(p), err
}

// Cells is a part of a table's line. Its tabs separate cells.
type Cells string

// Fprintf writes a part of a table. Only format and Cells can end a cell or a line: any other argument
// may be what a user or a container wrote, and so loses its control characters.
func Fprintf(w io.Writer, format string, args ...any) (int, error) {
	return io.WriteString(w, string(Sprintf(format, args...)))
}

// Sprintf is like Fprintf, but returns the text.
func Sprintf(format string, args ...any) Cells {
	for i, arg := range args {
		if _, ok := arg.(Cells); !ok {
			args[i] = cellValue{arg}
		}
	}
	return Cells(fmt.Sprintf(format, args...))
}

type cellValue struct{ value any }

// whiteSpaceRE also matches a run of spaces, which would look like the gap between two columns.
var whiteSpaceRE = regexp.MustCompile(`[\s\pZ]+`)

// Format implements fmt.Formatter.
func (c cellValue) Format(f fmt.State, verb rune) {
	text := fsm.PlainText(fmt.Sprintf(fmt.FormatString(f, verb), c.value))
	io.WriteString(f, whiteSpaceRE.ReplaceAllString(text, " "))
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

// OrDash returns s, or "-" for an empty cell.
func OrDash(s string) string { return cmp.Or(s, "-") }

// FormatTime formats t in the local zone, and the zero time as "-".
func FormatTime(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.Local().Format(time.DateTime)
}

// LineWriter calls a function for each complete line written to it.
type LineWriter struct {
	Each func(line []byte) error
	rest []byte
}

func (l *LineWriter) Write(p []byte) (int, error) {
	l.rest = append(l.rest, p...)
	for {
		line, rest, ok := bytes.Cut(l.rest, []byte("\n"))
		if !ok {
			return len(p), nil
		}
		l.rest = rest
		if err := l.Each(line); err != nil {
			return len(p), err
		}
	}
}

// PrintJSONLine writes v as one line of JSON.
func (s *Session) PrintJSONLine(v any) error {
	enc := json.NewEncoder(s.Stdout)
	enc.SetEscapeHTML(false)
	return enc.Encode(v)
}

// PrintState is PrintResult for a message that describes a state. With unchanged, it adds that the
// command found that state.
func (s *Session) PrintState(unchanged bool, v any, format string, args ...any) error {
	if !unchanged {
		return s.PrintResult(v, format, args...)
	}
	return s.PrintUnchanged(v, format, args...)
}

// PrintUnchanged is PrintResult for a command that has changed nothing, and says so.
func (s *Session) PrintUnchanged(v any, format string, args ...any) error {
	object := map[string]json.RawMessage{"unchanged": json.RawMessage("true")}
	data, err := json.Marshal(v)
	if err == nil {
		err = json.Unmarshal(data, &object)
	}
	if err != nil {
		return err
	}
	return s.PrintResult(object, "nothing changed: "+format, args...)
}
