package apply_test

import (
	"context"
	"io"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/fsm/appspec"
)

// interruptAt returns a function that runs orchctl, and presses Ctrl-C at its nth request for a path.
func interruptAt(t *testing.T, path string, n int32) func(line string) error {
	var left atomic.Int32
	var interrupt atomic.Pointer[context.CancelFunc]
	clitest.InterceptRequests(t, func(_ http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path != path || left.Add(-1) != 0 {
			return false
		}
		io.Copy(io.Discard, r.Body)
		(*interrupt.Load())()
		<-r.Context().Done()
		return true
	})
	return func(line string) error {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		interrupt.Store(&cancel)
		left.Store(n)
		return clitest.Execute(ctx, strings.Fields(line), io.Discard, io.Discard)
	}
}

func TestInterruptedAtomicIsLeftToTheClusterAndRenewed(t *testing.T) {
	c := clitest.ServeRelease(t, "")
	run := interruptAt(t, "/v1/services/web/revisions", 3)
	var last int64
	for _, wait := range []string{"5m", "1h"} {
		clitest.WantError(t, run("apply -f shop.yaml -y --atomic --wait "+wait), "it rolls deployment 2 back if")
		d := c.LatestDeployment()
		if d.Deadline < last+300_000 {
			t.Fatalf("deployment = %+v, want the deadline of --wait %s", d, wait)
		}
		last = d.Deadline
	}
	clitest.WantOutput(t, "apply -f shop.yaml", "note: the cluster finishes --atomic")
	if d := c.LatestDeployment(); d.Deadline <= last {
		t.Errorf("deployment = %+v, want a deadline after %d", d, last)
	}
}

func TestInterruptedAtomicBelowLevel20(t *testing.T) {
	clitest.SetLevelTo(t, clitest.ServeFakeLeader(t), fsm.DeploymentLevel)
	if err := os.Symlink(os.Getenv("ORCH_ADDR"), "n1.sock"); err != nil { // for InterceptRequests
		t.Fatal(err)
	}
	clitest.WriteRelease(t, 1, "", "")
	clitest.MustRun(t, "apply", "-f", "shop.yaml")
	clitest.WriteRelease(t, 2, "", "")
	run := interruptAt(t, "/v1/services/web/revisions", 3)
	clitest.WantError(t, run("apply -f shop.yaml -y --atomic"), "--atomic ends with orchctl")
	clitest.WantRejected(t, "apply -f shop.yaml -y --atomic --wait 50ms", "rollback of project shop to deployment 1")
}

func TestInterruptSaysWhatDoesNotGoOn(t *testing.T) {
	for line, tt := range map[string]struct {
		path string
		nth  int32
		want string
	}{
		"apply -f shop.yaml -y": {"/v1/services", 2, "repeat the command for web"},
		"down -p shop -y -v":    {"/v1/services/web", 1, "only the removals that have begun go on"},
		"scale web 1":           {"/v1/services/web/scale", 1, "may still take effect"},
	} {
		t.Run(strings.Fields(line)[0], func(t *testing.T) {
			clitest.ServeRelease(t, "")
			clitest.WantError(t, interruptAt(t, tt.path, tt.nth)(line), tt.want)
		})
	}
}

func TestAtomicFollowsARollbackThatTheLeaderHasBegun(t *testing.T) {
	c := clitest.ServeRelease(t, "")
	var changes atomic.Int32
	clitest.InterceptRequests(t, func(_ http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodPost && r.URL.Path == "/v1/services" && changes.Add(1) == 2 {
			c.EndRollouts(fsm.Failed, "worker")
			c.Commit(fsm.UnlockProject{Project: "shop", ID: c.View().ApplyLocks[0].ID},
				fsm.FinishAtomic{Project: "shop", Base: 2})
			c.EndRollouts(fsm.Good, "worker")
		}
		return false
	})
	clitest.WantRejected(t, "apply -f shop.yaml -y --atomic", "because the update of worker failed",
		"project shop was rolled back to deployment 1")
	if d, web := c.LatestDeployment(), clitest.NewestOf(c.FakeLeader, "web"); d.Number != 2 || web.Number != 1 {
		t.Errorf("web has revision %d after deployment %+v, want no change after the rollback", web.Number, d)
	}
}

func TestSuccessfulAtomicLeavesNoDeadline(t *testing.T) {
	c := clitest.ServeRelease(t, "")
	c.Commit(fsm.PutService{Spec: appspec.Spec{Name: "slow", Project: "shop", Image: "x",
		Private: true}.WithDefaults()})
	result := c.RunInBackground("apply -f shop.yaml -y --atomic")
	c.WaitForRevision("web", 2)
	c.EndRollouts(fsm.Good, "worker", "web")
	if _, err := result(); err != nil || c.LatestDeployment().AwaitsDeadline() {
		t.Errorf("error = %v, deployment = %+v, want a success without a deadline", err, c.LatestDeployment())
	}
}

func TestOnlyAKnownCommitReusesTheCheckpoint(t *testing.T) {
	for variable, commit := range map[string]string{"GITHUB_SHA": "4f1c4f1", "CI_COMMIT_SHA": "4f1c4f1", "OTHER": ""} {
		t.Run(variable, func(t *testing.T) {
			t.Setenv("GITHUB_SHA", "")
			t.Setenv("CI_COMMIT_SHA", "")
			t.Setenv(variable, strings.Repeat("4f1c", 10))
			c := clitest.ServeRelease(t, ", backup: {}")
			run, ended := interruptAt(t, "/v1/services", 2), make(chan error)
			go func() { ended <- run("apply -f shop.yaml -y") }()
			c.WaitForCheckpoint()
			c.CopyForCheckpoint()
			<-ended
			out := clitest.MustRun(t, "apply", "-f", "shop.yaml", "--dry-run")
			got := c.LatestDeployment().Request.Commit
			if got != commit || strings.Contains(out, "checkpoint: data") != (commit == "") {
				t.Errorf("commit = %q, want %q, and a new checkpoint only without one:\n%s", got, commit, out)
			}
		})
	}
}

func TestAtomicRollsNothingBackAfterLosingItsLock(t *testing.T) {
	c := clitest.ServeRelease(t, "")
	result := c.RunInBackground("apply -f shop.yaml --yes --atomic --wait 1m")
	c.WaitForRevision("web", 2)
	c.Commit(fsm.UnlockProject{Project: "shop", ID: c.View().ApplyLocks[0].ID},
		fsm.LockProject{Project: "shop", ID: "other"})
	c.EndRollouts(fsm.Failed, "web")
	if _, err := result(); err == nil || c.LatestDeployment().To != 0 {
		t.Errorf("error = %v, deployment = %+v, want a failure without a rollback", err, c.LatestDeployment())
	}
}
