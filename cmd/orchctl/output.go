package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"text/tabwriter"
	"time"
)

// print writes v as JSON, or calls table to write it as a table.
func (a *app) print(v any, table func(w io.Writer)) error {
	if a.output == "json" {
		e := json.NewEncoder(a.stdout)
		e.SetIndent("", "  ")
		return e.Encode(v)
	}
	w := tabwriter.NewWriter(a.stdout, 0, 0, 3, ' ', 0)
	table(w)
	return w.Flush()
}

// printResult prints v as JSON, or else a one-line message about what was done.
func (a *app) printResult(v any, format string, args ...any) error {
	return a.print(v, func(w io.Writer) { fmt.Fprintf(w, format+"\n", args...) })
}

// plural formats a count with its noun, such as "1 node" or "3 nodes".
func plural(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

func orDash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}

func formatTime(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.Local().Format(time.DateTime)
}

// displayPath makes a relative path recognizable in a sentence: ./run instead of run.
func displayPath(path string) string {
	if filepath.IsLocal(path) && !strings.HasPrefix(path, ".") {
		return "./" + path
	}
	return path
}

// formatDuration omits the zero units at the end: 10m instead of 10m0s.
func formatDuration(d time.Duration) string {
	return strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace(d.String())
}

// lineWriter calls a function for each complete line written to it.
type lineWriter struct {
	each func(line []byte) error
	rest []byte
}

func (l *lineWriter) Write(p []byte) (int, error) {
	l.rest = append(l.rest, p...)
	for {
		line, rest, ok := bytes.Cut(l.rest, []byte("\n"))
		if !ok {
			return len(p), nil
		}
		l.rest = rest
		if err := l.each(line); err != nil {
			return len(p), err
		}
	}
}
