package root_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
)

var unlistedCommands = []string{"delete", "drain", "nodes", "remove", "undrain"}

func listedCommands(help string) (names []string) {
	_, help, _ = strings.Cut(help, "[command]\n")
	for _, match := range regexp.MustCompile(`(?m)^  ([a-z]+) `).FindAllStringSubmatch(help, -1) {
		names = append(names, match[1])
	}
	return names
}

func TestHelpBeginsWithEverydayCommandsAndListsEachOnce(t *testing.T) {
	help := clitest.MustRun(t, "help")
	listed := listedCommands(help)
	everyday := strings.Fields("apply describe env exec history logs ls preview rollback status")
	if !slices.Equal(listed[:len(everyday)], everyday) {
		t.Errorf("help begins with %q, want %q", listed[:len(everyday)], everyday)
	}
	var want []string
	for _, cmd := range clitest.CompleteCommandTree().Commands() {
		if !cmd.Hidden && !slices.Contains(unlistedCommands, cmd.Name()) {
			want = append(want, cmd.Name())
		}
	}
	if slices.Sort(listed); !slices.Equal(listed, want) {
		t.Errorf("help lists %q, want %q", listed, want)
	}
	if lines := strings.Count(help, "\n"); lines > 95 {
		t.Errorf("help has %d lines, want at most 95", lines)
	}
	for _, args := range [][]string{{"--help"}, {"--timeout", "1s"}} {
		if got := listedCommands(clitest.MustRun(t, args...)); !slices.Equal(got, listedCommands(help)) {
			t.Errorf("orchctl %s lists %q, want the same as help", args, got)
		}
	}
}

func TestUnlistedCommandsKeepHelpCompletionAndManPages(t *testing.T) {
	dir := t.TempDir()
	clitest.MustRun(t, "man", dir)
	for _, name := range unlistedCommands {
		clitest.WantOutput(t, name+" --help", "Usage: orchctl "+name)
		clitest.WantOutput(t, "help "+name, "Usage: orchctl "+name)
		clitest.WantOutput(t, "__complete "+name[:4], name, "same as")
		if _, err := os.Stat(filepath.Join(dir, "orchctl-"+name+".1")); err != nil {
			t.Error(err)
		}
	}
}

func TestConnectionRulesAreInTheirTopicAndTheManPage(t *testing.T) {
	dir := t.TempDir()
	clitest.MustRun(t, "man", dir)
	page, err := os.ReadFile(filepath.Join(dir, "orchctl.1"))
	if err != nil {
		t.Fatal(err)
	}
	help, topic := clitest.MustRun(t, "help"), clitest.MustRun(t, "help", "connection")
	for _, rule := range []string{"ORCH_ADDR", "ORCH_BUNDLE", "only project"} {
		if !strings.Contains(topic, rule) || !strings.Contains(string(page), rule) || strings.Contains(help, rule) {
			t.Errorf("want %q in the topic and the man page, but not in the help:\n%s\n%s\n%s", rule, topic, page, help)
		}
	}
	clitest.WantOutput(t, "help", "'orchctl help connection'")
}
