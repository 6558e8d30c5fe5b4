package apply_test

import (
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

func TestPlanWarnsThatACheckpointMayNotBeStored(t *testing.T) {
	c := clitest.ServeRelease(t, ", backup: {}")
	c.Commit(fsm.RequestStandby{Key: "data"},
		fsm.ReportBackup{Key: "data", Node: "n2", Repository: "r1", Error: "no such bucket", Failures: 1})
	clitest.WantOutput(t, "apply -f shop.yaml --dry-run", "it may not reach the repository: no such bucket")
}

func TestRequiredCheckpointNeedsAProject(t *testing.T) {
	c := clitest.ServeRelease(t, "")
	clitest.WriteTestFile(t, "cache.yaml", `{name: cache, image: x, private: true,
  volumes: [{name: cache, target: /data, scope: cluster, backup: {checkpoint: required}}]}`)
	clitest.WantRejectedWithoutChange(t, c.FakeLeader, "apply -f cache.yaml --yes", "service cache needs a project")
	clitest.MustRun(t, "apply", "-f", "cache.yaml", "--yes", "--no-checkpoint")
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
