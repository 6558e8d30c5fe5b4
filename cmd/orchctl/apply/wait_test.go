package apply_test

import (
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

// A script that repeats an apply must not be told that an unfinished rollout has succeeded.
func TestApplyWaitWaitsForRolloutInProgress(t *testing.T) {
	l := clitest.ServeActs(t)
	clitest.MustRun(t, "apply", "-f", "two.yaml", "--yes")
	clitest.WantRejected(t, "apply -f two.yaml --yes --wait 20ms", "revision 2 was not rolled out within --wait")
	clitest.WantOutput(t, "apply -f two.yaml --dry-run --wait 20ms", "nothing changes")

	// Nor that a failed one has.
	if _, err := l.ProposeHere(t.Context(), fsm.EndRollout{Service: "acts", Revision: 2, Outcome: fsm.Failed, Reason: "exit code 1"}); err != nil {
		t.Fatal(err)
	}
	clitest.WantRejected(t, "apply -f two.yaml --wait 30s", "revision 2 failed: exit code 1")
	clitest.WantOutput(t, "apply -f two.yaml", "nothing changes")
}
