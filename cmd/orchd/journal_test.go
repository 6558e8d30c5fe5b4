package main

import (
	"strings"
	"testing"
)

func TestJournalFormatUsesSyslogPriorities(t *testing.T) {
	var out strings.Builder
	log, err := newLogger(&out, "debug", "journal")
	if err != nil {
		t.Fatal(err)
	}
	log.Debug("a")
	log.Info("b", "reason", "two\nlines", "time", 1)
	log.With("node", "n1").Warn("c")
	log.WithGroup("g").Error("d", "time", 2)
	want := "<7>msg=a\n<6>msg=b reason=\"two\\nlines\" time=1\n<4>msg=c node=n1\n<3>msg=d g.time=2\n"
	if out.String() != want {
		t.Errorf("%q, want %q", out.String(), want)
	}
}
