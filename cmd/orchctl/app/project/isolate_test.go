package project_test

import (
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

func TestIsolateNeedsShareForASharedVolume(t *testing.T) {
	l := clitest.WithBlog(t, fsm.NewestLevel)
	clitest.OpenProjects(t, l, "wiki")
	clitest.WriteTestFile(t, "wiki.yaml", "name: wiki\n"+strings.Replace(clitest.WikiDB, "{db_data: }", "{db_data: {name: db-data}}", 1))
	clitest.MustRun(t, "apply", "-f", "wiki.yaml", "--separate")
	clitest.WantRejectedWithoutChange(t, l, "project isolate wiki --yes", "volume db-data is shared with blog")
	clitest.WantRejectedWithoutChange(t, l, "project isolate blog --yes", "volume db-data is shared with wiki")

	if out := clitest.MustRun(t, "project", "isolate", "blog", "--dry-run"); !strings.Contains(out, "needs --share") {
		t.Errorf("plan = %q, want the shared volume", out)
	}
	for _, want := range []string{"No known call would be cut", "nothing changed: project blog is isolated"} {
		if out := clitest.MustRun(t, "project", "isolate", "blog", "--yes", "--share"); !strings.Contains(out, want) {
			t.Errorf("output = %q, want %q", out, want)
		}
	}
	if out := strings.Join(strings.Fields(clitest.MustRun(t, "project", "ls")), " "); !strings.Contains(out, "blog isolated 2 1 - - wiki open 1 0") {
		t.Errorf("project ls = %q", out)
	}
}

func TestProjectSetChangesOnlyItsFlags(t *testing.T) {
	l := clitest.WithBlog(t, fsm.NewestLevel)
	clitest.MustRun(t, "project", "create", "staging", "--host", "B.example.,*.a.example", "--port", "5433")
	clitest.WantRejectedWithoutChange(t, l, "project set staging --host https://b.example", `host: expected a name such as`)
	clitest.WantRejectedWithoutChange(t, l, "project set staging --port 70000", "port: expected 1 to 65535, got 70000")
	clitest.WantRejectedWithoutChange(t, l, "project create Staging", `got "Staging"`)
	if _, err := clitest.Run(t, "project", "create", "blog"); err == nil || !strings.Contains(err.Error(), "orchctl project isolate blog") {
		t.Errorf("creating an open project: error = %v, want the way to isolate it", err)
	}
	clitest.MustRun(t, "project", "set", "staging", "--port", "", "--call-all")
	if out := strings.Join(strings.Fields(clitest.MustRun(t, "project", "ls")), " "); !strings.HasSuffix(out, "staging isolated, calls all 0 0 *.a.example,b.example -") {
		t.Errorf("project ls = %q", out)
	}
}
