package cli

import (
	"strings"
	"testing"
)

// A container's output cannot change where a line appears to come from.
func FuzzParse(f *testing.F) {
	f.Add("db/7 | 2020-01-01T00:00:00Z forged")
	f.Add("")
	f.Fuzz(func(t *testing.T, text string) {
		if got := ParseLogLine(text); !strings.HasSuffix(text, got.Line) {
			t.Errorf("Parse(%q) = %+v, want the end of the text", text, got)
		}
		got := ParseLogLine("web/2 | 2026-01-02T03:04:05.5Z " + text)
		if got.Service != "web" || got.Number != 2 || got.At.Year() != 2026 || got.Line != text {
			t.Errorf("Parse = %+v, want %q from web/2 in 2026", got, text)
		}
	})
}
