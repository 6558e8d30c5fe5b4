package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"

	"orch/agent/api"
	"orch/fsm"
)

// writeRelease writes shop.yaml, in which web migrates the volume of db.
func writeRelease(t *testing.T, version int, backup, more string) {
	writeTestFile(t, "shop.yaml", fmt.Sprintf(`{name: db, project: shop, image: 'db:1', private: true,
  volumes: [{name: data, target: /data, scope: cluster%s}]}
---
{name: worker, project: shop, image: 'app:%d', private: true}
---
{name: web, project: shop, image: 'app:%[2]d', before: [migrate]}
%s`, backup, version, more))
}

// serveRelease returns a cluster whose deployment 1 has succeeded, and writes the next release.
func serveRelease(t *testing.T, backup string) *volumeCluster {
	c := newVolumeCluster(t)
	c.commit(fsm.SetBackupRepository{Repository: fsm.BackupRepository{ID: "r1", Location: "/r", Password: "sealed"}})
	writeRelease(t, 1, backup, "")
	if out := mustRun(t, "apply", "-f", "shop.yaml"); strings.Contains(out, "checkpoint:") {
		t.Errorf("the plan of a new project has a checkpoint:\n%s", out)
	}
	c.start("db", 1, "n1")
	c.endRollouts(fsm.Good, "db", "worker", "web")
	writeRelease(t, 2, backup, "")
	return c
}

func (c *volumeCluster) endRollouts(outcome fsm.Outcome, services ...string) {
	c.t.Helper()
	for _, name := range services {
		revision := newestOf(c.fakeLeader, name).Number
		c.commit(fsm.EndRollout{Service: name, Revision: revision, Outcome: outcome, Reason: "exit code 1"})
	}
}

func (c *volumeCluster) waitForRevision(service string, revision uint64) {
	c.waitForState(func(v *fsm.State) bool {
		sv, ok := v.Service(service)
		return ok && sv.Newest().Number >= revision
	})
}

func (c *volumeCluster) waitForCheckpoint() (checkpoint fsm.Checkpoint) {
	c.waitForState(func(v *fsm.State) (ok bool) { checkpoint, ok = v.History("shop").Copying(); return ok })
	return checkpoint
}

func (c *volumeCluster) copyForCheckpoint() {
	c.t.Helper()
	c.commit(fsm.BeginStandby{Key: "data", Seen: c.View().Applied, To: "n2", ForCheckpoint: true})
	b, _ := c.View().BackupRecord("data")
	c.commit(fsm.ReportStandby{ID: b.Run.ID, Node: "n2", Copied: true},
		fsm.FreezeStandby{ID: b.Run.ID, Deadline: c.View().Stamp + 60_000},
		fsm.ConfirmStandby{ID: b.Run.ID, Node: "n1"}, fsm.FinishStandby{ID: b.Run.ID, Node: "n2", Bytes: []int64{1}})
}

func (c *volumeCluster) latestDeployment() fsm.Deployment { return c.View().History("shop").Latest() }

func TestApplyIsOneDeploymentWithItsCommit(t *testing.T) {
	c := serveRelease(t, "")
	git := func(args string) string {
		out, err := exec.Command("git", strings.Fields("-c user.name=t -c user.email=t@example.com "+args)...).Output()
		if err != nil {
			t.Skipf("git %s: %v", args, err)
		}
		return strings.TrimSpace(string(out))
	}
	git("init")
	git("add shop.yaml")
	git("commit -m release")
	head := git("rev-parse --short HEAD")
	wantOutput(t, "apply -f shop.yaml -y --why fix", "checkpoint: none for data before the migration (it needs a backup")
	if d := c.latestDeployment(); d.Number != 2 || d.Request.Commit != head || d.Request.Why != "fix" ||
		d.Result() != fsm.Rolling {
		t.Errorf("deployment = %+v, want number 2 of commit %s, with all its changes", d, head)
	}
	writeTestFile(t, "shop.yaml", "{name: web, project: shop, image: 'app:3'}")
	mustRun(t, "apply", "-f", "shop.yaml", "--yes", "--prune")
	if d := c.latestDeployment(); d.Number != 3 || d.Request.Commit != head+"-dirty" || len(d.Dropped) != 2 {
		t.Errorf("deployment = %+v, want number 3 of a modified commit, with two removals", d)
	}
}

func TestCheckpointPrecedesTheFirstChange(t *testing.T) {
	c := serveRelease(t, ", backup: {}")
	wantOutput(t, "apply -f shop.yaml --dry-run", "checkpoint: data, before the first change")
	var polls atomic.Int32
	interceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		if strings.Contains(r.URL.Path, "/checkpoints/") && polls.Add(1) == 1 { // as from a node that lags
			return json.NewEncoder(w).Encode(api.CheckpointInfo{Status: fsm.CheckpointExpired}) == nil
		}
		return false
	})
	result := c.runInBackground("apply -f shop.yaml --yes -o json")
	checkpoint := c.waitForCheckpoint()
	c.copyForCheckpoint()
	out, err := result()
	if d := c.latestDeployment(); err != nil || !json.Valid([]byte(out)) || d.Request.Checkpoint != checkpoint.ID {
		t.Errorf("error = %v, deployment = %+v, want checkpoint %d and only JSON:\n%s", err, d, checkpoint.ID, out)
	}
}

func TestCheckpointThatIsNotMade(t *testing.T) {
	for _, mode := range []string{"auto", "required"} {
		t.Run(mode, func(t *testing.T) {
			c := serveRelease(t, ", backup: {checkpoint: "+mode+"}")
			result := c.runInBackground("apply -f shop.yaml --yes")
			c.commit(fsm.CancelCheckpoint{Project: "shop", ID: c.waitForCheckpoint().ID, Reason: "the disk is full"})
			if out, err := result(); mode == "auto" {
				wantText(t, out, "warning: project shop is updated without a checkpoint: the disk is full")
			} else if wantError(t, err, "the disk is full", "--no-checkpoint"); c.latestDeployment().Number != 1 {
				t.Fatal("a service has changed without its required checkpoint")
			} else {
				wantOutput(t, "apply -f shop.yaml --yes --no-checkpoint", "checkpoint: none for data (--no-checkpoint)")
			}
			if d := c.latestDeployment(); d.Number != 2 || !d.Request.NoCheckpoint {
				t.Errorf("deployment = %+v, want number 2 without a checkpoint", d)
			}
		})
	}
}

func TestApplyRefusesBeforeAnyChange(t *testing.T) {
	c := serveRelease(t, "")
	writeRelease(t, 2, ", backup: {checkpoint: required}", "")
	writeTestFile(t, "none.yaml", "{name: a, image: x}")
	writeTestFile(t, "two.yaml", "{name: a, image: x, project: a}\n---\n{name: b, image: x, project: b}")
	for args, want := range map[string]string{
		"shop.yaml":                        "volume data can have no checkpoint",
		"shop.yaml --checkpoint-timeout 0": "expected a duration",
		"shop.yaml --atomic --wait 0":      "--atomic needs a duration",
		"shop.yaml --atomic --prune":       "--prune removes",
		"none.yaml --atomic":               "set project, or pass -p",
		"two.yaml --atomic":                "rolls back one project",
	} {
		wantRejectedWithoutChange(t, c.fakeLeader, "apply --yes -f "+args, want)
	}
}

func TestOlderClusterHasNoCheckpointsAndNoAtomic(t *testing.T) {
	l := serveFakeLeader(t)
	setLevelTo(t, l, fsm.DeploymentLevel-1)
	writeRelease(t, 1, "", "")
	mustRun(t, "apply", "-f", "shop.yaml")
	writeRelease(t, 2, "", "")
	wantRejectedWithoutChange(t, l, "apply -f shop.yaml --yes --atomic", "--atomic needs a cluster at level 19")
	if out := mustRun(t, "apply", "-f", "shop.yaml", "--yes"); strings.Contains(out, "checkpoint") {
		t.Errorf("the plan has a checkpoint:\n%s", out)
	}
}

func TestAtomicRollsBackAndSaysWhatStayed(t *testing.T) {
	c := serveRelease(t, ", backup: {}")
	writeRelease(t, 2, ", backup: {}", "---\n{name: seed, project: shop, image: x, private: true, run_once: true}")
	result := c.runInBackground("apply -f shop.yaml --yes --atomic")
	c.waitForCheckpoint()
	c.copyForCheckpoint()
	c.waitForRevision("seed", 1)
	c.start("seed", 1, "n1")
	c.endRollouts(fsm.Good, "worker")
	c.endRollouts(fsm.Failed, "web")
	c.waitForRevision("worker", 3)
	c.commit(fsm.Observe{Node: "n1", Service: "seed", Number: 1, Generation: 1, Phase: fsm.Stopped, Completed: true})
	c.endRollouts(fsm.Good, "worker", "web")
	_, err := result()
	wantError(t, err, "service web: revision 2 failed", "project shop was rolled back to deployment 1", "them: seed")
	lines := strings.Split(err.Error(), "\n")
	wantText(t, lines[len(lines)-2], "deployment 2 ran a migration")
	wantText(t, lines[len(lines)-1], "--with-data", "returns to the checkpoint from")
	d, image := c.latestDeployment(), newestOf(c.fakeLeader, "worker").Spec.Image
	if d.Number != 2 || image != "app:1" {
		t.Errorf("worker has %s after deployment %+v, want app:1 after number 2", image, d)
	}
}

func TestAtomicRollsBackOnlyItsOwnDeployment(t *testing.T) {
	c := serveRelease(t, "")
	var refused atomic.Int32 // counts down to the change that fails
	interceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		isChange := r.Method == http.MethodPost && r.URL.Path == "/v1/services"
		return isChange && refused.Add(-1) == 0 && respondWithTimeout(w, r)
	})
	wantDeployment := func(number, to uint64) {
		t.Helper()
		if d := c.latestDeployment(); d.Number != number || d.To != to {
			t.Fatalf("deployment = %+v, want number %d with to = %d", d, number, to)
		}
	}
	const atomicApply = "apply -f shop.yaml --yes --atomic --wait 50ms"
	refused.Store(2)
	wantRejected(t, atomicApply, "service web", "the rollback of project shop to deployment 1 has not succeeded")
	wantDeployment(2, 1)

	interrupted := make(chan struct{})
	ctx, interrupt := context.WithCancel(t.Context())
	go func() {
		defer close(interrupted)
		run(ctx, strings.Fields("apply -f shop.yaml --yes --atomic"), io.Discard, io.Discard)
	}()
	c.waitForRevision("web", 2)
	interrupt()
	<-interrupted
	wantDeployment(3, 0)

	writeRelease(t, 2, "", "---\n{name: other, project: shop, image: x, private: true}")
	refused.Store(1)
	wantRejected(t, atomicApply, "service other")
	wantDeployment(3, 0)

	writeRelease(t, 2, "", "")
	wantRejected(t, atomicApply, "was not rolled out within --wait")
	wantDeployment(3, 1)
}

func TestFailedWaitSaysThatThereIsNoCheckpoint(t *testing.T) {
	c := serveRelease(t, ", backup: {}")
	writeRelease(t, 2, ", backup: {}", "---\n{name: seed, project: shop, image: x, private: true, run_once: true}")
	// No leader cancels this checkpoint.
	result := c.runInBackground("apply -f shop.yaml --yes --wait 1m --checkpoint-timeout 1ms --timeout 2s")
	c.waitForRevision("seed", 1)
	c.start("seed", 1, "n1")
	c.endRollouts(fsm.Failed, "web")
	out, err := result()
	wantText(t, out, "without a checkpoint: it was not copied within --checkpoint-timeout 1ms")
	wantError(t, err, "revision 2 failed", "the data were not rolled back; there is no checkpoint from before")
}
