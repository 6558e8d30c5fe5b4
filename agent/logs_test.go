package agent

import (
	"bytes"
	"testing"
)

func TestLogLinesAreNotInterleaved(t *testing.T) {
	var out bytes.Buffer
	lines := &lineWriter{w: &out}
	a, b := lines.prefixed("acts/1 | "), lines.prefixed("acts/2 | ")
	for _, w := range []struct {
		to   *prefixWriter
		text string
	}{{a, "one\ntw"}, {b, "three\n"}, {a, "o\n"}, {b, "end"}} {
		if _, err := w.to.Write([]byte(w.text)); err != nil {
			t.Fatal(err)
		}
	}
	a.flush()
	b.flush()
	if got, want := out.String(), "acts/1 | one\nacts/2 | three\nacts/1 | two\nacts/2 | end\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
