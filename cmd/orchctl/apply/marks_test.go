package apply_test

import (
	"path/filepath"
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/fsm/appspec"
)

const markedFile = `name: shop
services:
  guessed: {image: plain, expose: [80]}
  written: {image: plain, expose: [80], x-orch: {health: {type: tcp, silence: 5m}}}
`

func TestComposeMarksAreRecordedAndChangeNothing(t *testing.T) {
	l := clitest.ServeImageVolumes(t, fsm.DeploymentLevel-1)
	wantMarks := func(when string, revision uint64, marked bool) {
		t.Helper()
		for name, guessed := range map[string]bool{"guessed": marked, "written": false} {
			sv, _ := l.View().Service(name)
			want := appspec.SpecMarks{Compose: marked, GuessedCheck: guessed}
			if r := sv.Newest(); r.Number != revision || r.Marks != want {
				t.Errorf("%s: %s has revision %d with %+v, want %d with %+v", when, name, r.Number, r.Marks, revision, want)
			}
		}
	}
	clitest.WriteTestFile(t, "compose.yaml", markedFile)
	clitest.MustRun(t, "apply")
	wantMarks("before the upgrade", 1, false)
	clitest.SetLevelTo(t, l, fsm.DeploymentLevel)
	clitest.WantOutput(t, "apply", "guessed: nothing changes", "written: nothing changes")
	wantMarks("after the upgrade", 1, false)

	clitest.WriteTestFile(t, "compose.yaml", strings.ReplaceAll(markedFile, "{image", "{stop_grace_period: 1m, image"))
	if out := clitest.MustRun(t, "apply", "--yes"); strings.Contains(out, "mark") {
		t.Errorf("the plan shows the marks:\n%s", out)
	}
	wantMarks("after a change", 2, true)
	clitest.WantOutput(t, "apply", "guessed: nothing changes", "written: nothing changes")

	for _, name := range []string{"guessed", "written"} {
		clitest.WriteTestFile(t, "copy.yaml", clitest.MustRun(t, "get", name))
		clitest.WantOutput(t, "apply -f copy.yaml", "nothing changes")
		clitest.MustRun(t, "apply", "-f", "copy.yaml", "--force", "--yes")
	}
	wantMarks("after applying the output of get", 3, true)

	clitest.MustRun(t, "snapshot", "save", "all.snap")
	snapshot, _ := filepath.Abs("all.snap")
	l = clitest.ServeImageVolumes(t, fsm.DeploymentLevel)
	clitest.MustRun(t, "snapshot", "restore", "--yes", snapshot)
	wantMarks("in a restored cluster", 1, true)
}
