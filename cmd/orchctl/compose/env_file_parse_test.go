package compose

import (
	"maps"
	"strings"
	"testing"
	"unicode/utf16"
)

const savedEnvFile = `# production
export PLAIN=päss word
QUOTED="two\nlines" # a comment
LITERAL='a$b#c'
URL=db://${PLAIN}/x
PORT=${HOME:-8000}
EMPTY=
LAST=a=b`

func TestParseEnvFileAsPeopleSaveIt(t *testing.T) {
	t.Setenv("HOME", "/from/the/shell")
	want := map[string]string{"PLAIN": "päss word", "QUOTED": "two\nlines", "LITERAL": "a$b#c",
		"URL": "db://päss word/x", "PORT": "8000", "EMPTY": "", "LAST": "a=b"}
	windows := "\uFEFF" + strings.ReplaceAll(savedEnvFile, "\n", "\r\n") + "\r\n"
	var little, big []byte
	for _, unit := range utf16.Encode([]rune(windows)) {
		little, big = append(little, byte(unit), byte(unit>>8)), append(big, byte(unit>>8), byte(unit))
	}
	for name, content := range map[string][]byte{"plain": []byte(savedEnvFile), "BOM and CRLF": []byte(windows),
		"UTF-16LE": little, "UTF-16BE": big} {
		if got, err := ParseEnvFile(File{"prod.env", content}); err != nil || !maps.Equal(got, want) {
			t.Errorf("%s: variables = %q, %v; want %q", name, got, err, want)
		}
	}
}

var invalidEnvLines = []string{"B=pa$hunter2", `B="${hunter2}"`, "hunter2", "export hunter2", "B hunter2", "B='hunter2",
	"B=hunter2\xe4", "B=hunter2${", "=hunter2", "B=${hunter2:?}", "B!=hunter2", "B=${A:-x}${C:-$hunter2}"}

func TestParseEnvFileNamesTheLineButNoValue(t *testing.T) {
	t.Setenv("hunter2", "from the shell")
	for _, line := range invalidEnvLines {
		for _, end := range []string{"", "\nC=1\n"} {
			got, err := ParseEnvFile(File{"prod.env", []byte("A=1\n" + line + end)})
			if err == nil || !strings.HasPrefix(err.Error(), "prod.env:2") || strings.Contains(err.Error(), "hunter2") {
				t.Errorf("%q: variables = %q, error = %v; want line 2 without its text", line+end, got, err)
			}
		}
	}
}

func FuzzParseEnvFile(f *testing.F) {
	for _, seed := range append(invalidEnvLines, savedEnvFile, exponentialEnvFile(), "\xff\xfeA\x00=\x00") {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, content []byte) {
		values, err := ParseEnvFile(File{"prod.env", content})
		if _, unnamed := values[""]; unnamed || (err == nil) == (values == nil) {
			t.Errorf("%q: variables = %q, %v; want named variables or an error", content, values, err)
		}
	})
}
