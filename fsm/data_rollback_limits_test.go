package fsm

import (
	"strings"
	"testing"
)

// rolledBackWithData returns a cluster in which deployment 2 has migrated, and deployment 3 has undone that.
func rolledBackWithData(t *testing.T) *shopCluster {
	c := newShop(t)
	c.deploy(c.checkpoint("db"), shopWeb(2))
	c.do(c.withDataTo(1))
	c.settle()
	return c
}

func TestRollbackWithoutDataDoesNotReturnToCodeWhoseDataWereSetAside(t *testing.T) {
	c := rolledBackWithData(t)
	c.rollOut()
	c.wantRefused(c.rollBackTo(2), ErrOutOfRange, "has set aside the data of deployment 2")
	if d, err := c.DefaultRollback("shop"); err == nil {
		t.Errorf("the project would return to deployment %d, want none", d.Number)
	}
	if r, ok := c.service("web").RollbackTarget(); ok {
		t.Errorf("web would return to revision %d, want none", r.Number)
	}
	c.do(c.withDataTo(2))
	c.settle()
	c.deploy(DeploymentRequest{}, shopWeb(3))
	c.do(c.rollBackTo(2))
	c.wantRunning("db:1", "web:2")
}

func TestRollbackWithDataAlsoHidesTheRevisionsOfAServiceThatItLeaves(t *testing.T) {
	c := newShop(t)
	c.deploy(c.checkpoint("db"), shopWeb(2))
	c.do(c.rollBackTo(1))
	c.rollOut()
	c.do(c.withDataTo(1))
	c.settle()
	if r, ok := c.service("web").RollbackTarget(); ok {
		t.Errorf("web would return to revision %d, want none", r.Number)
	}
}

func TestServiceThatARollbackHasStoppedStartsWithADeployment(t *testing.T) {
	c := newShop(t)
	c.deploy(DeploymentRequest{}, shopSeed(1))
	c.do(c.rollBackTo(1))
	c.apply(DeploymentRequest{}, shopSeed(1))
	if entry, _ := c.latest().Service("seed"); c.latest().Number != 4 || !entry.Changed {
		t.Errorf("latest = %+v, want deployment 4, which changes seed", c.latest())
	}
}

func TestUpdateRightAfterARollbackWithDataFallsBackToThatRollback(t *testing.T) {
	c := rolledBackWithData(t)
	if r, ok := c.service("web").LastGood(); ok {
		t.Errorf("last good revision = %s, want none", r.Spec.Image)
	}
	c.apply(DeploymentRequest{}, shopWeb(3))
	if r, _ := c.service("web").LastGood(); r.Spec.Image != "web:1" || c.history().LastSuccessful().Number != 3 {
		t.Errorf("last good revision = %s of deployment %d, want web:1 of 3", r.Spec.Image,
			c.history().LastSuccessful().Number)
	}
}

func TestCheckpointDuringAMigrationFitsNoDeployment(t *testing.T) {
	c := newShop(t)
	c.apply(c.checkpoint("db"), shopWeb(2))
	task := c.service("web").Newest().TaskID()
	c.do(BeginTask{Service: "web", Build: task, Node: "n1"})
	during := c.checkpoint("db")
	c.do(EndTask{Service: "web", Build: task, Attempt: 1, Node: "n1", Good: true})
	c.deploy(during, shopStore("db", 2))
	c.wantRefused(c.withDataTo(2), ErrVolumeConflict, "migration")
	c.do(c.withDataTo(1))
}

func TestRollbackWithoutDataKeepsTheWayBackToTheData(t *testing.T) {
	c := newShop(t, shopService("worker", 1))
	c.apply(c.checkpoint("db"), shopWeb(2), shopService("worker", 2))
	c.fail("web")
	c.do(c.rollBackTo(1))
	c.rollOut()
	if d := c.history().LastSuccessful(); d.Number != 1 {
		t.Errorf("a failed retry would advise deployment %d, want 1", d.Number)
	}
}

func TestApplyWithACheckpointOfItsOwnContinuesNoDeployment(t *testing.T) {
	c := newShop(t, shopService("worker", 1))
	interrupted := &DeploymentRequest{ID: "first", Command: CommandApply, Remaining: []string{"web"}}
	c.do(PutService{Spec: shopService("worker", 2), Deployment: interrupted})
	c.deploy(c.checkpoint("db"), shopWeb(2))
	if d := c.latest(); d.Number != 3 || d.Request.Checkpoint == 0 {
		t.Errorf("latest = %+v, want deployment 3 with a checkpoint", d)
	}
}

func TestHalfRestoredProjectIsReleasedWhenTheRepositoryIsReplaced(t *testing.T) {
	c := failedTwice(t)
	c.do(c.withDataTo(1))
	c.do(c.runUntil(isCommand[FinishRestore]))
	giveUp := AdvanceDataRollback{Project: "shop", Index: c.history().Rollback.Index, Failure: "no repository"}
	c.wantRefused(giveUp, ErrStale, "rollback")
	other := BackupRepository{ID: "6aa2", Location: "/other", Password: "sealed:01"}
	c.do(SetBackupRepository{Repository: other, Replaces: *c.BackupRepository}, giveUp)
	c.settle()
	c.wantRunning()
	if d := c.latest(); d.Result() != Failed || !strings.HasSuffix(d.Reason, "not restored with the others: files") {
		t.Errorf("latest = %+v, want a failure that names the volume files", d)
	}
	c.do(StopService{Service: "db"})
}
