package fsm

import "testing"

func TestWaysForARollbackWithDataToEnd(t *testing.T) {
	replaceOneVolume := func(c *shopCluster) { c.do(c.runUntil(isCommand[FinishRestore])) }
	giveUp := func(c *shopCluster) {
		c.do(AdvanceDataRollback{Project: "shop", Index: c.history().Rollback.Index, Failure: "no space"})
	}
	for name, tc := range map[string]struct {
		interfere func(*shopCluster)
		state     dataRollbackState
		result    Outcome
	}{
		"finished": {func(*shopCluster) {}, dataRollbackFinished, Good},
		"canceled": {func(c *shopCluster) { c.do(c.withDataTo(3)) }, dataRollbackAborted, Failed},
		"given up": {giveUp, dataRollbackAborted, Failed},
		"reversed": {func(c *shopCluster) {
			replaceOneVolume(c)
			c.do(c.withDataTo(3))
		}, dataRollbackReversed, Replaced},
		"half restored": {func(c *shopCluster) {
			replaceOneVolume(c)
			other := BackupRepository{ID: "6aa2", Location: "/other", Password: "sealed:01"}
			c.do(SetBackupRepository{Repository: other, Replaces: *c.BackupRepository})
			giveUp(c)
		}, dataRollbackHalfRestored, Failed},
	} {
		t.Run(name, func(t *testing.T) {
			c := failedTwice(t)
			c.do(c.withDataTo(1))
			if got := c.latest().dataRollbackState(); got != dataRollbackRunning {
				t.Fatalf("state at first = %d, want %d", got, dataRollbackRunning)
			}
			tc.interfere(c)
			c.settle()
			c.rollOut()
			d, _ := c.history().Deployment(4)
			if d.dataRollbackState() != tc.state || d.Result() != tc.result {
				t.Errorf("state = %d, %s; want %d, %s", d.dataRollbackState(), d.Result(), tc.state, tc.result)
			}
			if finished := tc.state == dataRollbackFinished; d.RestoresData() != finished || d.EndedEarly() == finished {
				t.Errorf("RestoresData = %t, EndedEarly = %t", d.RestoresData(), d.EndedEarly())
			}
			if want := tc.state != dataRollbackHalfRestored; d.HasUndo() != want {
				t.Errorf("HasUndo = %t, want %t", d.HasUndo(), want)
			}
		})
	}
}

func TestRollbackTypes(t *testing.T) {
	c := newShop(t)
	c.deploy(c.checkpoint("db"), shopWeb(2))
	c.do(c.rollBackTo(1))
	c.rollOut()
	c.apply(DeploymentRequest{Atomic: true}, shopService("worker", 1))
	c.do(RollBackProject{Project: "shop", To: 3, Base: 4, Atomic: true, Why: "it timed out"})
	c.do(c.withDataTo(1))
	for i, want := range []RollbackType{NoRollback, NoRollback, RollbackOfCode, RollbackAfterFailure, RollbackOfData} {
		if d := c.history().Deployments[i]; d.RollbackType() != want || d.EndedEarly() {
			t.Errorf("deployment %d: type = %d, EndedEarly = %t; want type %d", d.Number, d.RollbackType(), d.EndedEarly(), want)
		}
	}
}
