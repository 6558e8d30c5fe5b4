package fsm

import (
	"fmt"
	"slices"
	"testing"

	"orch/fsm/appspec"
)

func TestOneApplyIsOneDeployment(t *testing.T) {
	c := newShop(t, shopService("worker", 1))
	c.apply(DeploymentRequest{Commit: "4f1c", Why: "release 2"}, shopWeb(2), shopService("worker", 2),
		shopStore("db", 1))
	c.wantResults(Good, Rolling)
	c.rollOut()
	c.wantResults(Good, Good)
	want := []DeployedService{{Name: "db", Revision: 1},
		{Name: "web", Revision: 2, Rollout: 2, Changed: true, Outcome: Good},
		{Name: "worker", Revision: 2, Rollout: 2, Changed: true, Outcome: Good}}
	d := c.latest()
	if !slices.Equal(d.Services, want) || !d.Migrated || d.NewImage || d.Request.Commit != "4f1c" ||
		d.Request.Why == "" {
		t.Errorf("deployment = %+v, want a migration, the request and %+v", d, want)
	}
	c.wantNoChange(PutService{Spec: shopWeb(2), Deployment: &DeploymentRequest{ID: "again", Command: CommandApply}})
	c.deploy(DeploymentRequest{}, shopStore("db", 2))
	if d := c.latest(); d.Migrated || !d.NewImage {
		t.Errorf("deployment = %+v, want a new image on a volume and no migration", d)
	}
}

func TestInterruptedApplyIsContinued(t *testing.T) {
	for commit, want := range map[string][]Outcome{"4f1c": {Good, Good}, "another": {Good, Incomplete, Good}} {
		c := newShop(t, shopService("worker", 1))
		first := c.checkpoint("db")
		first.ID, first.Command, first.Commit, first.Remaining = "killed", CommandApply, "4f1c", []string{"worker"}
		c.do(PutService{Spec: shopWeb(2), Deployment: &first})
		c.rollOut()
		c.wantResults(Good, Incomplete)
		c.deploy(DeploymentRequest{Commit: commit}, shopWeb(2), shopService("worker", 2))
		c.wantResults(want...)
		if got := c.history().Deployments[1].Request.Checkpoint; got != first.Checkpoint {
			t.Errorf("checkpoint = %d, want that of the first attempt, %d", got, first.Checkpoint)
		}
	}
}

func TestChangesOfOlderClients(t *testing.T) {
	lock := LockProject{Project: "shop", ID: "l1", By: "alice"}
	for name, tt := range map[string]struct {
		locks   []Command
		by      string
		want    uint64
		dropped []string
	}{
		"without the lock":    {nil, "alice", 3, nil},
		"with the lock":       {[]Command{lock}, "alice", 2, []string{"cache"}},
		"with another's lock": {[]Command{lock}, "bob", 3, nil},
	} {
		c := newShop(t, shopService("cache", 1))
		c.do(tt.locks...)
		c.do(PutService{Spec: shopWeb(2), By: tt.by}, PutService{Spec: shopService("worker", 1), By: tt.by},
			RemoveService{Name: "cache", By: tt.by})
		d := c.latest()
		if d.Number != tt.want || d.By != tt.by || d.Request.Command != CommandApply ||
			!slices.Equal(d.Dropped, tt.dropped) {
			t.Errorf("%s: latest = %+v, want apply %d, which drops %v", name, d, tt.want, tt.dropped)
		}
		c.do(RollBack{Service: "web", Left: 2, To: 1, By: tt.by, Reason: "slow"})
		if d := c.latest(); d.Number != tt.want+1 || d.Request.Command != CommandRollback || d.Request.Why != "slow" {
			t.Errorf("%s: latest = %+v, want a rollback of its own", name, d)
		}
	}
}

func TestRaisingTheLevelRecordsWhatRuns(t *testing.T) {
	c := &shopCluster{State: threeNodes(t, ProjectLevel), t: t}
	c.do(PutService{Spec: shopWeb(1)}, PutService{Spec: privateSpec("", "alone")},
		PutProject{Name: "empty", Isolated: true})
	c.rollOut()
	if len(c.Histories) > 0 {
		t.Fatalf("histories below level 19: %+v", c.Histories)
	}
	c.do(SetLevel{Level: DeploymentLevel, Seen: c.Applied}, PutService{Spec: privateSpec("", "other")})
	if len(c.Histories) != 1 || c.latest().Request.Command != CommandUpgrade {
		t.Fatalf("histories = %+v, want only the upgrade of shop", c.Histories)
	}
	c.deploy(DeploymentRequest{}, shopWeb(2))
	if c.do(c.rollBackTo(1)); c.service("web").Spec.Image != "web:1" {
		t.Errorf("web = %+v, want version 1", c.service("web").Spec)
	}
}

func TestFailedAttemptsPushOutNothingThatUndoesThem(t *testing.T) {
	c := newShop(t, shopService("worker", 1))
	first := c.Applied + 1
	for version := 2; version <= 16; version++ {
		c.apply(c.checkpoint("db"), shopWeb(version), shopService("worker", version))
		c.fail("web")
	}
	h := c.history()
	if len(h.Deployments) != maxDeployments || len(h.Checkpoints) != maxCheckpoints || h.LastSuccessful().Number != 1 {
		t.Fatalf("history = %+v, want a full one that has deployment 1", h)
	}
	c.do(c.withDataTo(1))
	c.settle()
	c.wantData(first, "db")
	c.wantRunning("db:1", "web:1", "worker:1")
}

func TestRestartIsNotWhatARollbackReturnsTo(t *testing.T) {
	c := newShop(t, shopService("worker", 1))
	restart := func() {
		c.do(PutService{Spec: c.service("worker").Spec, Restart: fmt.Sprint(c.Applied)})
		c.rollOut()
	}
	restart()
	if d, err := c.DefaultRollback("shop"); err == nil {
		t.Errorf("after only a restart, a rollback returns to %+v", d)
	}
	c.apply(DeploymentRequest{}, shopWeb(2), shopService("worker", 2))
	c.fail("web")
	restart()
	restart()
	c.wantResults(Good, Good, Failed, Good, Good)
	d, err := c.DefaultRollback("shop")
	if successful := c.history().LastSuccessful(); err != nil || d.Number != 1 || successful.Number != 2 {
		t.Errorf("default = %d, %v, last successful = %d; want 1 and 2", d.Number, err, successful.Number)
	}
}

func TestProjectRollbackRunsNoMigration(t *testing.T) {
	c := newShop(t, shopSeed(1))
	c.deploy(DeploymentRequest{}, shopSeed(2), shopWeb(2), shopService("worker", 1))
	c.wantRefused(RollBackProject{Project: "shop", To: 1, Base: 1}, ErrStale, "is at deployment 2")
	c.wantRefused(c.rollBackTo(7), ErrOutOfRange, "no deployment 7")
	c.wantNoChange(c.rollBackTo(2))
	c.do(c.rollBackTo(1))
	c.wantRunning("db:1", "seed:1", "web:1")
	if c.migrates("web") || c.migrates("seed") || !slices.Equal(c.latest().Dropped, []string{"worker"}) {
		t.Fatalf("want no migration and a stopped worker, got %+v after %+v", c.Services, c.latest())
	}
	c.wantRefused(BeginTask{Service: "web", Build: 1, Node: "n1"}, ErrStale, "rolled back")
	if d, _ := c.DefaultRollback("shop"); d.Number != 1 {
		t.Errorf("a repeat during the rollout returns to deployment %d, want 1", d.Number)
	}
	c.rollOut()
	c.wantNoChange(c.rollBackTo(1))
	c.wantData(0, "db")

	undone := *c
	undone.do(undone.rollBackTo(2))
	undone.wantRunning("db:1", "seed:2", "web:2", "worker:1")
	c.apply(DeploymentRequest{}, shopSeed(2), shopWeb(2), shopService("worker", 1))
	c.wantRunning("db:1", "seed:2", "web:2", "worker:1")
	for _, name := range []string{"web", "seed"} {
		if undone.migrates(name) || !c.migrates(name) {
			t.Errorf("%s migrates in a rollback: %t, in an apply: %t", name, undone.migrates(name), c.migrates(name))
		}
	}
	c.rollOut()
	c.wantResults(Good, Good, Good, Good)
}

func TestProjectRollbackStartsAServerThatOnceCompleted(t *testing.T) {
	server := func(version int) appspec.Spec {
		spec := shopService("api", version)
		spec.Restart = appspec.RestartOnFailure
		return spec
	}
	c := newShop(t)
	c.apply(DeploymentRequest{}, server(1))
	c.do(Place{Service: "api", Number: 1, Node: "n1", Port: 8900})
	c.do(Observe{Service: "api", Number: 1, Node: "n1", Generation: 1, Phase: Stopped, Completed: true})
	for version := 2; version <= 3; version++ {
		c.apply(DeploymentRequest{}, server(version))
		c.do(EndRollout{Service: "api", Revision: uint64(version), Outcome: Good})
	}
	c.do(c.rollBackTo(3))
	if sv, _ := c.Service("api"); sv.Spec.Image != "api:2" || sv.Completed() {
		t.Errorf("api has image %s and completed = %t, want api:2 to run", sv.Spec.Image, sv.Completed())
	}
}

func TestProjectRollbackSkipsABeforeCommandThatNeverRan(t *testing.T) {
	c := newShop(t)
	c.apply(DeploymentRequest{}, shopWeb(2))
	c.do(EndRollout{Service: "web", Revision: 2, Outcome: Failed})
	c.deploy(DeploymentRequest{}, shopWeb(3))
	if c.do(c.rollBackTo(2)); c.migrates("web") {
		t.Error("the rollback runs the before command")
	}
}

func TestProjectRollbackKeepsTheBackup(t *testing.T) {
	c := newShop(t)
	db := shopStore("db", 2)
	db.Volumes[0].Backup.Keep = "50"
	c.deploy(DeploymentRequest{}, db)
	c.do(c.rollBackTo(1))
	if spec := c.service("db").Spec; spec.Image != "db:1" || spec.Volumes[0].Backup.Keep != "50" {
		t.Errorf("db = %+v, want version 1 with the current backup", spec)
	}
}

func TestProjectRollbackRefusesWhatIsGone(t *testing.T) {
	c := newShop(t, shopService("worker", 1))
	c.deploy(DeploymentRequest{}, shopWeb(2))
	old := *c
	c.do(RemoveService{Name: "worker"})
	const removed = "service worker was removed since: apply the earlier file"
	c.wantRefused(c.rollBackTo(1), ErrOutOfRange, removed)
	c.deploy(DeploymentRequest{}, shopService("worker", 7)) // its revision is 1 again
	c.wantRefused(c.rollBackTo(1), ErrOutOfRange, "removed since, and added again: apply the earlier file")

	for version := range MaxRevisions { // one deployment, so that only revisions are dropped
		old.do(PutService{Spec: shopWeb(3 + version), Deployment: &DeploymentRequest{ID: "r1", Command: CommandApply}})
	}
	old.wantRefused(old.rollBackTo(1), ErrOutOfRange, "revision 1 of service web is no longer kept")
}

func TestProjectRollbackRefusesALostImage(t *testing.T) {
	c := newShop(t)
	c.do(PutService{Spec: shopWeb(2), Fingerprint: "1:a"}, HaveImage{Node: "n1", Key: "1:a", Has: true})
	c.rollOut()
	c.deploy(DeploymentRequest{}, shopWeb(3))
	c.do(HaveImage{Node: "n1", Key: "1:a", Failed: true, Reason: "no such image"})
	c.wantRefused(c.rollBackTo(2), ErrOutOfRange, "no node has image web:2")
}

func TestAtomicRollbackLeavesAnUpgradedWriter(t *testing.T) {
	for dbSucceeds, image := range map[bool]string{true: "db:2", false: "db:1"} {
		c := newShop(t, shopService("worker", 1))
		c.apply(DeploymentRequest{Atomic: true}, shopService("worker", 2), shopWeb(2)) // its client was killed
		c.fail("web")
		c.apply(DeploymentRequest{Atomic: true}, shopStore("db", 2), shopWeb(2), shopService("cache", 1))
		c.do(EndRollout{Service: "cache", Revision: 1, Outcome: Good},
			EndRollout{Service: "web", Revision: 4, Outcome: Failed})
		if dbSucceeds {
			c.do(EndRollout{Service: "db", Revision: 2, Outcome: Good})
		}
		to, err := c.history().AtomicRollback()
		steps, _ := c.RollbackSteps("shop", to)
		if err != nil || to.Number != 1 || slices.Equal(steps.Upgraded, []string{"db"}) != dbSucceeds {
			t.Fatalf("target = %d, %v with %+v; want 1, with db upgraded: %t", to.Number, err, steps, dbSucceeds)
		}
		c.do(RollBackProject{Project: "shop", To: 1, Base: 3, Atomic: true, Request: "r1"})
		c.rollOut()
		c.wantRunning(image, "web:1", "worker:1")
		c.wantResults(Good, Failed, Failed)
		if outcome := c.service("worker").Revisions[1].Outcome; outcome != Good {
			t.Errorf("the revision of worker that had been rolled out is now %s", outcome)
		}
	}
	if _, err := newShop(t).history().AtomicRollback(); err == nil {
		t.Error("a successful deployment would be undone")
	}
}

func TestHistoryEndsWithItsProject(t *testing.T) {
	c := &shopCluster{State: threeNodes(t, DeploymentLevel), t: t}
	c.do(PutService{Spec: shopWeb(1)}, RemoveService{Name: "web"}, RemoveProject{Name: "shop"})
	if len(c.Histories) > 0 {
		t.Errorf("histories = %+v, want none", c.Histories)
	}
}
