package cli

import (
	"strconv"
	"strings"
	"time"
)

// LogLine is a line of output as JSON.
type LogLine struct {
	At      *time.Time `json:"at,omitempty"`
	Service string     `json:"service,omitempty"`
	Number  int        `json:"number,omitempty"`
	Before  bool       `json:"before,omitempty"` // printed by the before command
	Line    string     `json:"line"`
}

// ParseLogLine parses "acts/3 | TIME line". The time is optional, because the process engine
// records none.
func ParseLogLine(s string) LogLine {
	from, text, ok := strings.Cut(s, " | ")
	service, number, hasNumber := strings.Cut(from, "/")
	n, err := strconv.Atoi(number)
	namesContainer := hasNumber && (err == nil || number == "before")
	if !ok || !namesContainer {
		return LogLine{Line: s} // a message from the node itself
	}
	l := LogLine{Service: service, Number: n, Before: number == "before", Line: text}
	if at, rest := CutTimestamp(text); !at.IsZero() {
		l.At, l.Line = &at, rest
	}
	return l
}

// CutTimestamp splits a line into its leading timestamp, if it has one, and the rest.
func CutTimestamp(line string) (time.Time, string) {
	first, rest, _ := strings.Cut(line, " ")
	if at, err := time.Parse(time.RFC3339Nano, first); err == nil {
		return at, rest
	}
	return time.Time{}, line
}
