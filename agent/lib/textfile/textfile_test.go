package textfile

import (
	"strings"
	"testing"
)

func TestDecode(t *testing.T) {
	const long = 100_000 // longer than the decoder's buffers
	for name, c := range map[string]struct{ saved, want string }{
		"empty":                 {"", ""},
		"only a mark":           {"\ufeff", ""},
		"UTF-8":                 {"é\r\n", "é\r\n"},
		"UTF-8 with a mark":     {"\ufeffé\ufeff", "é\ufeff"},
		"UTF-16LE":              {"\xff\xfe\xe9\x00\x3c\xd8\x33\xdf", "é🌳"},
		"UTF-16BE":              {"\xfe\xff\x00\xe9\xd8\x3c\xdf\x33", "é🌳"},
		"UTF-16 that grows":     {"\xff\xfe" + strings.Repeat("\xac\x20", long), strings.Repeat("€", long)},
		"UTF-16 without a mark": {"A\x00=\x00", "A\x00=\x00"},
		"Latin-1":               {"caf\xe9", "caf\xe9"},
		"Latin-1 after a mark":  {"\ufeffcaf\xe9", "caf\xe9"},
		"a lone surrogate":      {"\xff\xfex\x00\x00\xd8y\x00", "x\xffy"},
		"UTF-16 that is cut":    {"\xff\xfex\x00y", "x\xff"},
		"half of a mark":        {"\xff", "\xff"},
	} {
		if got := string(Decode([]byte(c.saved))); got != c.want {
			t.Errorf("%s: text = %.40q, want %.40q", name, got, c.want)
		}
	}
}

func TestTrimBOMConvertsNothing(t *testing.T) {
	for saved, want := range map[string]string{
		"": "", "a": "a", "\ufeffa": "a", "\ufeff\ufeffa": "\ufeffa", "\xff\xfea\x00": "\xff\xfea\x00",
	} {
		if got := TrimBOM(saved); got != want {
			t.Errorf("TrimBOM(%q) = %q, want %q", saved, got, want)
		}
	}
}
