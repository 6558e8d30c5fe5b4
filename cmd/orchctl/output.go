package main

import (
	"bytes"
	"cmp"
	"strings"
	"time"
)

func orDash(s string) string { return cmp.Or(s, "-") }

func formatTime(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.Local().Format(time.DateTime)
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
