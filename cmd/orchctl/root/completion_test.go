package root_test

import (
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
)

// TestCompletion requests completions the way the shell scripts do.
func TestCompletion(t *testing.T) {
	clitest.ServeActs(t)
	for _, c := range []struct {
		args []string
		want string
	}{
		{[]string{"delete", ""}, "acts"},
		{[]string{"logs", "a"}, "acts"},
		{[]string{"logs", "b"}, ""},
		{[]string{"scale", "acts", ""}, "auto"},
		{[]string{"drain", ""}, "n1"},
		{[]string{"grant", "bob", "--role", ""}, "read deploy admin"},
		{[]string{"ps", "-o", ""}, "table wide json"},
	} {
		out := clitest.MustRun(t, append([]string{"__completeNoDesc"}, c.args...)...)
		offered, _, _ := strings.Cut(out, ":") // the list ends with a directive for the shell
		if got := strings.Join(strings.Fields(offered), " "); got != c.want {
			t.Errorf("%v: %q, want %q", c.args, got, c.want)
		}
	}
	if out := clitest.MustRun(t, "--version"); !strings.Contains(out, "orchctl version ") {
		t.Errorf("--version: %s", out)
	}
	if _, err := clitest.Run(t, "rm", "acts"); err == nil || !strings.Contains(err.Error(), "delete") {
		t.Errorf("rm: %v", err)
	}
}
