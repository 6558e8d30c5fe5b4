package project_test

import (
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

func TestShareAndPriorityAreSetShownAndRestored(t *testing.T) {
	l := clitest.WithBlog(t, fsm.NewestLevel)
	for _, value := range []string{"50", "0%", "101%", "12.5%"} {
		clitest.WantRejectedWithoutChange(t, l, "project set blog --max-share "+value, "expected a whole percentage")
	}
	clitest.MustRun(t, "project", "set", "blog", "--max-share", "50%", "--low-priority")
	clitest.MustRun(t, "project", "set", "blog", "--port", "5433")
	snapshot := t.TempDir() + "/all.snap"
	clitest.MustRun(t, "snapshot", "save", snapshot)

	clitest.MustRun(t, "project", "set", "blog", "--max-share", "10%", "--low-priority=false")
	if out := clitest.MustRun(t, "project", "ls", "-o", "wide"); !strings.Contains(out, "2/100 ") || strings.Contains(out, "low") {
		t.Errorf("project ls = %q, want 2 of 100 addresses and the normal priority", out)
	}
	clitest.MustRun(t, "snapshot", "restore", snapshot, "--yes")
	out := clitest.MustRun(t, "project", "ls", "-o", "wide")
	if !strings.Contains(out, "2/500 ") || !strings.Contains(out, "low priority") {
		t.Errorf("project ls after the restore = %q, want 2 of 500 addresses and the low priority", out)
	}
}
