package main

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"orch/fsm"
)

func TestPlanWarnsThatACheckpointMayNotBeStored(t *testing.T) {
	c := serveRelease(t, ", backup: {}")
	c.commit(fsm.RequestStandby{Key: "data"},
		fsm.ReportBackup{Key: "data", Node: "n2", Repository: "r1", Error: "no such bucket", Failures: 1})
	wantOutput(t, "apply -f shop.yaml --dry-run", "it may not reach the repository: no such bucket")
}

func TestRequiredCheckpointNeedsAProject(t *testing.T) {
	c := serveRelease(t, "")
	writeTestFile(t, "cache.yaml", `{name: cache, image: x, private: true,
  volumes: [{name: cache, target: /data, scope: cluster, backup: {checkpoint: required}}]}`)
	wantRejectedWithoutChange(t, c.fakeLeader, "apply -f cache.yaml --yes", "service cache needs a project")
	mustRun(t, "apply", "-f", "cache.yaml", "--yes", "--no-checkpoint")
}

func TestAtomicRollsNothingBackAfterLosingItsLock(t *testing.T) {
	c := serveRelease(t, "")
	result := c.runInBackground("apply -f shop.yaml --yes --atomic --wait 1m")
	c.waitForRevision("web", 2)
	c.commit(fsm.UnlockProject{Project: "shop", ID: c.View().ApplyLocks[0].ID},
		fsm.LockProject{Project: "shop", ID: "other"})
	c.endRollouts(fsm.Failed, "web")
	if _, err := result(); err == nil || c.latestDeployment().To != 0 {
		t.Errorf("error = %v, deployment = %+v, want a failure without a rollback", err, c.latestDeployment())
	}
}

func TestFailedWaitAsksAnOlderNodeForAdviceOnlyOnce(t *testing.T) {
	c := serveRelease(t, "")
	var requests atomic.Int32
	interceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		if !strings.HasSuffix(r.URL.Path, "/deployments") {
			return false
		}
		requests.Add(1)
		http.NotFound(w, r)
		return true
	})
	result := c.runInBackground("apply -f shop.yaml --yes --wait 1m")
	c.waitForRevision("web", 2)
	requests.Store(0) // the plan has asked which notes were shown
	c.endRollouts(fsm.Failed, "web")
	_, err := result()
	wantError(t, err, "revision 2 failed")
	if requests.Load() != 1 {
		t.Errorf("%d requests for the deployments, want 1", requests.Load())
	}
}
