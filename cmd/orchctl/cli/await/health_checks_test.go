package await_test

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

const checkOutput = "health.command exited with code 1: no queue"

// serveUnpassedCheck returns a cluster whose service worker serves with such a mark.
func serveUnpassedCheck(t *testing.T, code fsm.CauseCode) *clitest.VolumeCluster {
	c := clitest.ServeRelease(t, "")
	c.Key = make([]byte, 32)
	c.Start("worker", 1, "n1")
	c.Commit(fsm.SetStatus{Row: c.Row("worker", 1).Row(), Status: true, Code: code, Reason: checkOutput})
	clitest.WriteTestFile(t, "worker.yaml", "{name: worker, project: shop, image: 'app:2', private: true}")
	return c
}

func endRolloutsWhenPolled(t *testing.T, c *clitest.VolumeCluster) {
	clitest.InterceptRequests(t, func(_ http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path == "/v1/overview" && clitest.NewestOf(c.FakeLeader, "worker").Outcome == fsm.Rolling {
			c.EndRollouts(fsm.Good, "worker")
		}
		return false
	})
}

func TestApplyWaitsForACheckThatMayStillPass(t *testing.T) {
	c := serveUnpassedCheck(t, fsm.CauseCheckPending)
	clitest.WantOutput(t, "ps worker", "starting", "still has time")

	var polls atomic.Int32
	clitest.InterceptRequests(t, func(_ http.ResponseWriter, r *http.Request) bool {
		newest := clitest.NewestOf(c.FakeLeader, "worker")
		isRolledOut := newest.Number == 2 && newest.Outcome == fsm.Good
		if r.URL.Path == "/v1/overview" && isRolledOut && polls.Add(1) == 4 {
			c.Commit(fsm.SetStatus{Row: c.Row("worker", 1).Row(), Status: true})
		}
		return false
	})
	result := c.RunInBackground("apply -f worker.yaml --yes --wait 1m")
	c.WaitForRevision("worker", 2)
	c.EndRollouts(fsm.Good, "worker")

	out, err := result()
	if err != nil || polls.Load() < 4 || strings.Count(out, "service worker is live") != 1 {
		t.Errorf("error = %v after %d polls, want worker to be live once it has passed:\n%s", err, polls.Load(), out)
	}
}

func TestCommandsFailForACheckThatNeverPassed(t *testing.T) {
	for _, command := range []string{
		"apply -f worker.yaml --yes", "apply -f worker.yaml --yes --atomic", "restart worker", "env set A=b --service worker",
	} {
		t.Run(command, func(t *testing.T) {
			c := serveUnpassedCheck(t, fsm.CauseCheckNeverPassed)
			endRolloutsWhenPolled(t, c)

			out, err := clitest.Run(t, strings.Fields(command+" --wait 1m")...)
			clitest.WantError(t, err, "service worker is serving, but has not passed", checkOutput, "start_period")
			if strings.Contains(err.Error(), "\n") || strings.Contains(out, "is live") {
				t.Errorf("error = %q, want one line, and no claim that it is live:\n%s", err, out)
			}
			if r := clitest.NewestOf(c.FakeLeader, "worker"); r.Number != 2 || c.LatestDeployment().To != 0 {
				t.Errorf("revision = %d, deployment = %+v, want no rollback", r.Number, c.LatestDeployment())
			}
		})
	}
}

func TestRollbackFailsForACheckThatNeverPassed(t *testing.T) {
	for _, command := range []string{"rollback worker", "rollback -p shop"} {
		t.Run(command, func(t *testing.T) {
			c := serveUnpassedCheck(t, fsm.CauseCheckNeverPassed)
			c.Commit(fsm.SetStatus{Row: c.Row("db", 1).Row(), Status: true})
			endRolloutsWhenPolled(t, c)
			clitest.WantRejected(t, "apply -f worker.yaml --yes --wait 1m", checkOutput)
			clitest.WantRejected(t, command+" --yes --wait 1m", "worker is serving, but has not passed", checkOutput)
		})
	}
}

func TestCheckThatNeverPassedIsShownUntilItPasses(t *testing.T) {
	c := serveUnpassedCheck(t, fsm.CauseCheckNeverPassed)
	for _, command := range []string{"ps worker", "ls", "describe worker"} {
		clitest.WantOutput(t, command, "unhealthy", "serving, but has not passed its health check: "+checkOutput)
	}

	c.Commit(fsm.SetStatus{Row: c.Row("worker", 1).Row(), Status: true})
	if out := clitest.MustRun(t, "ps", "worker"); strings.Contains(out, "unhealthy") || strings.Contains(out, "queue") {
		t.Errorf("ps still reports a check that has passed:\n%s", out)
	}
}
