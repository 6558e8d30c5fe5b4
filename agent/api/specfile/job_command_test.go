package specfile

import (
	"slices"
	"strconv"
	"strings"
	"testing"
)

func parseJobCommand(command string) ([]string, error) {
	file := "name: web\nimage: web\njobs:\n  a:\n    schedule: '@daily'\n    command: " + strconv.Quote(command)
	specs, err := Parse("web.yaml", []byte(file))
	if err != nil {
		return nil, err
	}
	return specs[0].Jobs["a"].Command, nil
}

func TestJobCommandMayBeAString(t *testing.T) {
	for command, want := range map[string][]string{
		"report --days 7":           {"report", "--days", "7"},
		`sh -c 'a && b >"$OUT"' ""`: {"sh", "-c", `a && b >"$OUT"`, ""},
		"echo $HOME null\n":         {"echo", "$HOME", "null"},
	} {
		if got, err := parseJobCommand(command); err != nil || !slices.Equal(got, want) {
			t.Errorf("%q = %q, %v; want %q", command, got, err, want)
		}
	}
}

func TestJobCommandIsNeverCutShort(t *testing.T) {
	for command, want := range map[string]string{
		"dump hunter2 && upload": "sh -c",
		"dump hunter2 >file":     "sh -c",
		"dump 'hunter2":          "unclosed quote",
		" ":                      "required",
	} {
		_, err := parseJobCommand(command)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: err = %v, want %q and no argument", command, err, want)
		}
	}
}

func FuzzJobCommand(f *testing.F) {
	f.Add(`sh -c 'a && b' "c d" $(e) \; 2>f`)
	f.Fuzz(func(t *testing.T, command string) {
		if words, err := parseJobCommand(command); err == nil && (len(words) == 0 || words[0] == "") {
			t.Errorf("%q = %q, want a program or an error", command, words)
		}
	})
}
