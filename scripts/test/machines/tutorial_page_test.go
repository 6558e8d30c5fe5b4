package machines_test

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

const (
	tutorialPage     = "../../../docs/tutorial.md"
	tutorialDir      = "../../../deploy/tutorial"
	maxTutorialWords = 1500
)

// tutorialStep is one command in a console block of the page.
type tutorialStep struct {
	command string
	output  []string
	// directive comes from a comment "<!-- test: DIRECTIVE -->" on the line before the block.
	directive string
}

var consoleBlockRE = regexp.MustCompile("(?s)(?:<!-- test: ([a-z ]+) -->\n)?```console\n(.*?)\n```")

func readTutorial(t *testing.T) (page string, steps []tutorialStep) {
	t.Helper()
	data, err := os.ReadFile(tutorialPage)
	if err != nil {
		t.Fatal(err)
	}
	page = string(data)
	for _, block := range consoleBlockRE.FindAllStringSubmatch(page, -1) {
		commands := strings.Split("\n"+block[2], "\n$ ")
		if commands[0] != "" {
			t.Fatalf("a console block begins with %q, want a command after '$ '", commands[0])
		}
		for _, text := range commands[1:] {
			lines := strings.Split(text, "\n")
			steps = append(steps, tutorialStep{lines[0], lines[1:], block[1]})
		}
	}
	return page, steps
}

// varyingValues are what differs between two runs. Counts do not, so they must be those of the page.
var varyingValues = []struct {
	re   *regexp.Regexp
	mask string
}{
	{regexp.MustCompile(`\b\d+(\.\d+){3}\b`), "ADDRESS"},
	{regexp.MustCompile(`\b\d{4}-\d\d-\d\d\b|\b\d\d/\w{3}/\d{4}\b`), "DATE"},
	{regexp.MustCompile(`\b\d\d:\d\d(:\d\d)?\b`), "TIME"},
	{regexp.MustCompile(`\b(\d+(\.\d+)?(ms|s|m|h|d))+\b`), "DURATION"},
	{regexp.MustCompile(`\b\d+(\.\d+)? ?([kKMG]i?)?B\b`), "SIZE"},
	{regexp.MustCompile(`\b[0-9a-f]{8,}\b`), "ID"},
	{regexp.MustCompile(`\bn[123]\b`), "NODE"},
	{regexp.MustCompile(`[ \t]+`), " "},
}

// maskLines also drops empty lines, and the spaces that align columns.
func maskLines(lines []string) (masked []string) {
	for _, line := range lines {
		for _, v := range varyingValues {
			line = v.re.ReplaceAllString(line, v.mask)
		}
		if line = strings.TrimSpace(line); line != "" {
			masked = append(masked, line)
		}
	}
	return masked
}

// showsOutput reports whether shown is the whole output. "…" stands for any text in a line, or on a
// line of its own for any lines.
func showsOutput(shown []string, output string) bool {
	pattern := ""
	for _, line := range maskLines(shown) {
		if line == "…" {
			pattern += `(.*\n)*`
		} else {
			pattern += strings.ReplaceAll(regexp.QuoteMeta(line), "…", ".*") + `\n`
		}
	}
	lines := append(maskLines(strings.Split(output, "\n")), "")
	return regexp.MustCompile("^" + pattern + "$").MatchString(strings.Join(lines, "\n"))
}

func TestShowsOutput(t *testing.T) {
	for _, c := range []struct {
		shown, output string
		want          bool
	}{
		{"web 2/2 n1 4s", "web   2/2   n3   1m10s\n", true},
		{"web 2/2", "web 1/2\n", false},
		{"…\ndone: …", "one\n\ntwo\ndone: web\n", true},
		{"…\ndone", "done\nwarning\n", false},
		{"Guestbook", "Guestbook\n- entry\n", false},
		{"a …", "a b\nc\n", false},
		{"", "", true},
		{"", "warning\n", false},
	} {
		if got := showsOutput(strings.Split(c.shown, "\n"), c.output); got != c.want {
			t.Errorf("showsOutput(%q, %q) = %v, want %v", c.shown, c.output, got, c.want)
		}
	}
}

func TestTutorialIsShortAndShowsItsFile(t *testing.T) {
	page, steps := readTutorial(t)
	if words := len(strings.Fields(page)); words > maxTutorialWords {
		t.Errorf("the tutorial has %d words, want at most %d", words, maxTutorialWords)
	}
	if prompts := strings.Count(page, "\n$ "); len(steps) == 0 || len(steps) != prompts {
		t.Errorf("%d of the page's %d commands are in console blocks, want all", len(steps), prompts)
	}
	file, err := os.ReadFile(tutorialDir + "/compose.yaml")
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(page, "```yaml\n"+string(file)+"```") {
		t.Error("the tutorial does not show deploy/tutorial/compose.yaml as it is")
	}
}
