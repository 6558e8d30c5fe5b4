package apply_test

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"

	"orch/agent/api"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/scripts/testkit/testutil"
)

func TestApplyIsOneDeploymentWithItsCommit(t *testing.T) {
	c := clitest.ServeRelease(t, "")
	git := func(args string) string {
		out, err := exec.Command("git", strings.Fields("-c user.name=t -c user.email=t@example.com "+args)...).Output()
		if err != nil {
			testutil.Missing(t, "git %s: %v", args, err)
		}
		return strings.TrimSpace(string(out))
	}
	git("init")
	git("add shop.yaml")
	git("commit -m release")
	head := git("rev-parse --short HEAD")
	clitest.WantOutput(t, "apply -f shop.yaml -y --why fix", "checkpoint: none for data before the migration (it needs a backup")
	if d := c.LatestDeployment(); d.Number != 2 || d.Request.Commit != head || d.Request.Why != "fix" ||
		d.Result() != fsm.Rolling || d.Request.Subject != "release" {
		t.Errorf("deployment = %+v, want number 2 of commit %s, with all its changes", d, head)
	}
	clitest.WriteTestFile(t, "shop.yaml", "{name: web, project: shop, image: 'app:3'}")
	clitest.MustRun(t, "apply", "-f", "shop.yaml", "--yes", "--prune")
	if d := c.LatestDeployment(); d.Number != 3 || d.Request.Commit != head+"-dirty" || len(d.Dropped) != 2 {
		t.Errorf("deployment = %+v, want number 3 of a modified commit, with two removals", d)
	}
	git("commit -am " + strings.Repeat("long", 20_000))
	clitest.WriteTestFile(t, "untracked", "")
	clitest.MustRun(t, "apply", "-f", "shop.yaml", "--yes", "--force")
	if r := c.LatestDeployment().Request; !strings.HasSuffix(r.Commit, "-dirty") || len(r.Subject) != fsm.MaxReason {
		t.Errorf("request = %+v, want a modified commit with a shortened subject", r)
	}
}

func TestCheckpointPrecedesTheFirstChange(t *testing.T) {
	c := clitest.ServeRelease(t, ", backup: {}")
	clitest.WantOutput(t, "apply -f shop.yaml --dry-run", "checkpoint: data, before the first change")
	var polls atomic.Int32
	clitest.InterceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		if strings.Contains(r.URL.Path, "/checkpoints/") && polls.Add(1) == 1 { // as from a node that lags
			return json.NewEncoder(w).Encode(api.CheckpointInfo{Status: fsm.CheckpointExpired}) == nil
		}
		return false
	})
	result := c.RunInBackground("apply -f shop.yaml --yes -o json")
	checkpoint := c.WaitForCheckpoint()
	c.CopyForCheckpoint()
	out, err := result()
	if d := c.LatestDeployment(); err != nil || !json.Valid([]byte(out)) || d.Request.Checkpoint != checkpoint.ID {
		t.Errorf("error = %v, deployment = %+v, want checkpoint %d and only JSON:\n%s", err, d, checkpoint.ID, out)
	}
}

func TestCheckpointThatIsNotMade(t *testing.T) {
	for _, mode := range []string{"auto", "required"} {
		t.Run(mode, func(t *testing.T) {
			c := clitest.ServeRelease(t, ", backup: {checkpoint: "+mode+"}")
			result := c.RunInBackground("apply -f shop.yaml --yes")
			c.Commit(fsm.CancelCheckpoint{Project: "shop", ID: c.WaitForCheckpoint().ID, Reason: "the disk is full"})
			_, err := result()
			clitest.WantError(t, err, "the disk is full", "--no-checkpoint")
			if c.LatestDeployment().Number != 1 {
				t.Fatal("a service has changed without its checkpoint")
			}

			clitest.WantOutput(t, "apply -f shop.yaml --yes --no-checkpoint --wait 0",
				"checkpoint: none for data (--no-checkpoint)")
			if d := c.LatestDeployment(); d.Number != 2 || !d.Request.NoCheckpoint {
				t.Errorf("deployment = %+v, want number 2 without a checkpoint", d)
			}
		})
	}
}

func TestApplyRefusesBeforeAnyChange(t *testing.T) {
	c := clitest.ServeRelease(t, "")
	clitest.WriteRelease(t, 2, ", backup: {checkpoint: required, quiesce: stop}", "")
	clitest.WriteTestFile(t, "none.yaml", "{name: a, image: x}")
	clitest.WriteTestFile(t, "two.yaml", "{name: a, image: x, project: a}\n---\n{name: b, image: x, project: b}")
	for args, want := range map[string]string{
		"shop.yaml":                        "volume data can have no checkpoint",
		"shop.yaml --checkpoint-timeout 0": "expected a duration",
		"shop.yaml --atomic --wait 0":      "--atomic needs a duration",
		"shop.yaml --atomic --prune":       "--prune removes",
		"none.yaml --atomic":               "set project, or pass -p",
		"two.yaml --atomic":                "rolls back one project",
	} {
		clitest.WantRejectedWithoutChange(t, c.FakeLeader, "apply --yes -f "+args, want)
	}
}

func TestOlderClusterHasNoCheckpointsAndNoAtomic(t *testing.T) {
	l := clitest.ServeFakeLeader(t)
	clitest.SetLevelTo(t, l, fsm.DeploymentLevel-1)
	clitest.WriteRelease(t, 1, "", "")
	clitest.MustRun(t, "apply", "-f", "shop.yaml")
	clitest.WriteRelease(t, 2, "", "")
	clitest.WantRejectedWithoutChange(t, l, "apply -f shop.yaml --yes --atomic", "--atomic needs a cluster at level 19")
	if out := clitest.MustRun(t, "apply", "-f", "shop.yaml", "--yes"); strings.Contains(out, "checkpoint") {
		t.Errorf("the plan has a checkpoint:\n%s", out)
	}
}

func TestAtomicRollsBackAndSaysWhatStayed(t *testing.T) {
	c := clitest.ServeRelease(t, ", backup: {}")
	clitest.WriteRelease(t, 2, ", backup: {}", "---\n{name: seed, project: shop, image: x, private: true, run_once: true}")
	result := c.RunInBackground("apply -f shop.yaml --yes --atomic")
	c.WaitForCheckpoint()
	c.CopyForCheckpoint()
	c.WaitForRevision("seed", 1)
	c.Start("seed", 1, "n1")
	c.EndRollouts(fsm.Good, "worker")
	c.EndRollouts(fsm.Failed, "web")
	c.WaitForRevision("worker", 3)
	c.Commit(fsm.Observe{Node: "n1", Service: "seed", Number: 1, Generation: 1, Phase: fsm.Stopped, Completed: true})
	c.EndRollouts(fsm.Good, "worker", "web")
	_, err := result()
	clitest.WantError(t, err, "service web: revision 2 failed", "project shop was rolled back to deployment 1", "them: seed")
	lines := strings.Split(err.Error(), "\n")
	clitest.WantText(t, lines[len(lines)-1], "deployment 2 ran a migration", "--with-data", "returns to the checkpoint from")
	d, image := c.LatestDeployment(), clitest.NewestOf(c.FakeLeader, "worker").Spec.Image
	if d.Number != 2 || image != "app:1" {
		t.Errorf("worker has %s after deployment %+v, want app:1 after number 2", image, d)
	}
}

func TestFailedApplyNamesTheServicesThatKeepTheirNewVersion(t *testing.T) {
	c := clitest.ServeRelease(t, "")
	result := c.RunInBackground("apply -f shop.yaml --yes --wait 1m")
	c.WaitForRevision("worker", 2)
	c.WaitForRevision("web", 2)
	c.EndRollouts(fsm.Good, "worker")
	c.EndRollouts(fsm.Failed, "web")

	_, err := result()
	clitest.WantError(t, err, "service web: revision 2 failed",
		"that has not rolled back worker; 'orchctl rollback -p shop' returns the whole project")

	clitest.MustRun(t, "rollback", "-p", "shop", "--yes")
	if image := clitest.NewestOf(c.FakeLeader, "worker").Spec.Image; image != "app:1" {
		t.Errorf("worker has %s after the advised rollback, want app:1", image)
	}
}

func TestAtomicRollsBackOnlyItsOwnDeployment(t *testing.T) {
	c := clitest.ServeRelease(t, "")
	var refused atomic.Int32 // counts down to the change that fails
	clitest.InterceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		isChange := r.Method == http.MethodPost && r.URL.Path == "/v1/services"
		return isChange && refused.Add(-1) == 0 && clitest.RespondWithTimeout(w, r)
	})
	wantDeployment := func(number, to uint64) {
		t.Helper()
		if d := c.LatestDeployment(); d.Number != number || d.To != to {
			t.Fatalf("deployment = %+v, want number %d with to = %d", d, number, to)
		}
	}
	const atomicApply = "apply -f shop.yaml --yes --atomic --wait 50ms"
	refused.Store(2)
	clitest.WantRejected(t, atomicApply, "service web", "the rollback of project shop to deployment 1 has not succeeded")
	wantDeployment(2, 1)

	interrupted := make(chan struct{})
	ctx, interrupt := context.WithCancel(t.Context())
	go func() {
		defer close(interrupted)
		clitest.Execute(ctx, strings.Fields("apply -f shop.yaml --yes --atomic"), io.Discard, io.Discard)
	}()
	c.WaitForRevision("web", 2)
	interrupt()
	<-interrupted
	wantDeployment(3, 0)

	clitest.WriteRelease(t, 2, "", "---\n{name: other, project: shop, image: x, private: true}")
	refused.Store(1)
	clitest.WantRejected(t, atomicApply, "service other")
	wantDeployment(3, 0)

	clitest.WriteRelease(t, 2, "", "")
	clitest.WantRejected(t, atomicApply, "was not rolled out within --wait")
	wantDeployment(3, 1)
}

func TestFailedWaitSaysThatThereIsNoCheckpoint(t *testing.T) {
	c := clitest.ServeRelease(t, ", backup: {}")
	clitest.WriteRelease(t, 2, ", backup: {}", "---\n{name: seed, project: shop, image: x, private: true, run_once: true}")
	// No leader cancels this checkpoint.
	clitest.WantRejected(t, "apply -f shop.yaml --yes --checkpoint-timeout 1ms --timeout 2s",
		"it was not copied within --checkpoint-timeout 1ms", "--no-checkpoint")

	result := c.RunInBackground("apply -f shop.yaml --yes --wait 1m --no-checkpoint")
	c.WaitForRevision("seed", 1)
	c.Start("seed", 1, "n1")
	c.EndRollouts(fsm.Failed, "web")
	_, err := result()
	clitest.WantError(t, err, "revision 2 failed", "the data were not rolled back; there is no checkpoint from before")
}
