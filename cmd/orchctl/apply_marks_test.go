package main

import (
	"path/filepath"
	"strings"
	"testing"

	"orch/fsm"
)

const markedFile = `name: shop
services:
  guessed: {image: plain, expose: [80]}
  written: {image: plain, expose: [80], x-orch: {health: {type: tcp, silence: 5m}}}
`

func TestComposeMarksAreRecordedAndChangeNothing(t *testing.T) {
	l := serveImageVolumes(t, fsm.DeploymentLevel-1)
	wantMarks := func(when string, revision uint64, marked bool) {
		t.Helper()
		for name, guessed := range map[string]bool{"guessed": marked, "written": false} {
			sv, _ := l.View().Service(name)
			want := fsm.SpecMarks{Compose: marked, GuessedCheck: guessed}
			if r := sv.Newest(); r.Number != revision || r.Marks != want {
				t.Errorf("%s: %s has revision %d with %+v, want %d with %+v", when, name, r.Number, r.Marks, revision, want)
			}
		}
	}
	writeTestFile(t, "compose.yaml", markedFile)
	mustRun(t, "apply")
	wantMarks("before the upgrade", 1, false)
	setLevelTo(t, l, fsm.DeploymentLevel)
	wantOutput(t, "apply", "guessed: nothing changes", "written: nothing changes")
	wantMarks("after the upgrade", 1, false)

	writeTestFile(t, "compose.yaml", strings.ReplaceAll(markedFile, "{image", "{stop_grace_period: 1m, image"))
	if out := mustRun(t, "apply", "--yes"); strings.Contains(out, "mark") {
		t.Errorf("the plan shows the marks:\n%s", out)
	}
	wantMarks("after a change", 2, true)
	wantOutput(t, "apply", "guessed: nothing changes", "written: nothing changes")

	for _, name := range []string{"guessed", "written"} {
		writeTestFile(t, "copy.yaml", mustRun(t, "get", name))
		wantOutput(t, "apply -f copy.yaml", "nothing changes")
		mustRun(t, "apply", "-f", "copy.yaml", "--force", "--yes")
	}
	wantMarks("after applying the output of get", 3, true)

	mustRun(t, "snapshot", "save", "all.snap")
	snapshot, _ := filepath.Abs("all.snap")
	l = serveImageVolumes(t, fsm.DeploymentLevel)
	mustRun(t, "snapshot", "restore", "--yes", snapshot)
	wantMarks("in a restored cluster", 1, true)
}
