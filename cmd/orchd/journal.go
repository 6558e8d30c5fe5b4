package main

import (
	"bytes"
	"io"
	"log/slog"
)

// newJournalHandler formats log lines for the systemd journal, which adds its own timestamp and
// reads the level from a numeric prefix (sd-daemon(3)).
func newJournalHandler(w io.Writer, opts *slog.HandlerOptions) slog.Handler {
	opts.ReplaceAttr = func(groups []string, a slog.Attr) slog.Attr {
		if len(groups) == 0 && a.Key == slog.TimeKey && a.Value.Kind() == slog.KindTime {
			return slog.Attr{}
		}
		return a
	}
	return slog.NewTextHandler(priorityWriter{w}, opts)
}

// priorityWriter replaces the level at the start of a line with a syslog priority.
type priorityWriter struct{ to io.Writer }

func (w priorityWriter) Write(line []byte) (int, error) {
	priority := "<6>"
	level, rest, _ := bytes.Cut(line, []byte(" "))
	switch string(level) {
	case "level=DEBUG":
		priority = "<7>"
	case "level=INFO":
	case "level=WARN":
		priority = "<4>"
	case "level=ERROR":
		priority = "<3>"
	default:
		rest = line
	}
	if _, err := w.to.Write(append([]byte(priority), rest...)); err != nil {
		return 0, err
	}
	return len(line), nil
}
