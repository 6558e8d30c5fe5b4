package apply_test

import (
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

func TestPlanSaysThatProtectionsAwaitTheUpgrade(t *testing.T) {
	const note = "protections await 'orchctl upgrade --finish'"
	for level, want := range map[int]int{fsm.SafeDefaultsLevel - 1: 1, fsm.SafeDefaultsLevel: 0} {
		_, enter := serveForDirectories(t, level)
		enter("shop", "services: {web: {image: shop}, worker: {image: shop}}")

		if out := clitest.MustRun(t, "apply", "--dry-run"); strings.Count(out, note) != want {
			t.Errorf("level %d: want the note %d times in:\n%s", level, want, out)
		}
	}
}

func TestUnchangedFileGetsItsRestartPolicyAndRunsAgain(t *testing.T) {
	l, enter := serveForDirectories(t, fsm.SafeDefaultsLevel-1)
	enter("shop", "services: {web: {image: shop, restart: no}}")
	out := clitest.MustRun(t, "apply", "--wait", "0")
	if !strings.Contains(out, "services.web.restart: not in full effect") {
		t.Errorf("want a note on restart in:\n%s", out)
	}

	clitest.SetLevelTo(t, l, fsm.SafeDefaultsLevel)
	clitest.MustRun(t, "apply", "--wait", "0")
	if sv, _ := l.View().Service("web"); sv.Spec.Restart != "no" || sv.Newest().Build != 1 {
		t.Fatalf("restart = %q in build %d, want no in the first", sv.Spec.Restart, sv.Newest().Build)
	}

	clitest.Propose(t, l, fsm.Place{Service: "web", Number: 1, Node: "n1", Port: 8100})
	clitest.Propose(t, l, fsm.EndRollout{Service: "web", Revision: 2, Outcome: fsm.Good})
	clitest.Propose(t, l, fsm.Observe{Node: "n1", Service: "web", Number: 1, Generation: 1, Phase: fsm.Stopped,
		Reason: "exit code 3", Failed: true})

	out = clitest.MustRun(t, "apply", "--wait", "0")
	if sv, _ := l.View().Service("web"); sv.HasDownContainer() || !strings.Contains(out, "runs again") {
		t.Errorf("the container still stays down after:\n%s", out)
	}
}
