package fsm

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"orch/fsm/appspec"
)

func (c *shopCluster) atNewestLevel() *shopCluster {
	c.do(SetLevel{Level: NewestLevel, Seen: c.Applied})
	return c
}

func (c *shopCluster) wayBack(number uint64) WayBack {
	c.t.Helper()
	to, err := c.history().Deployment(number)
	if err != nil {
		c.t.Fatal(err)
	}
	return c.WayBack("shop", to, c.Stamp)
}

func (c *shopCluster) wantTarget(want uint64) {
	c.t.Helper()
	if d, err := c.DefaultRollback("shop"); d.Number != want {
		c.t.Fatalf("the rollback chooses deployment %d (%v), want %d", d.Number, err, want)
	}
}

func (c *shopCluster) changeVariable(service string) {
	c.t.Helper()
	id := fmt.Sprint(c.Applied)
	c.do(SetEnv{Request: id, Services: []ServiceEnv{
		{Service: service, Base: c.service(service).Newest().Number, Values: map[string]string{"A": id}}}})
}

func TestSmallChangesKeepTheTargetOfARollback(t *testing.T) {
	for name, change := range map[string]func(*shopCluster){
		"env":        func(c *shopCluster) { c.changeVariable("web") },
		"failed env": func(c *shopCluster) { c.changeVariable("web"); c.fail("web") },
		"restart":    func(c *shopCluster) { c.do(PutService{Spec: c.service("web").Spec, Restart: fmt.Sprint(c.Applied)}) },
		"temporary service": func(c *shopCluster) {
			if c.service("tool").Name != "" {
				c.do(RemoveService{Name: "tool"})
			} else if c.latest().Number < 7 {
				c.deploy(DeploymentRequest{}, shopService("tool", 1))
			} else {
				c.changeVariable("web")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newShop(t).atNewestLevel()
			c.deploy(c.checkpoint("db"), shopWeb(2))
			for range 2 * maxDeployments {
				change(c)
				c.rollOut()
			}
			c.wantTarget(1)
			if w := c.wayBack(1); w.DataErr != nil {
				t.Errorf("with data: %v", w.DataErr)
			}
			c.do(c.rollBackTo(1))
			c.wantRunning("db:1", "web:1")
		})
	}
}

func TestRemovalIsALineButNoTarget(t *testing.T) {
	c := newShop(t, shopService("worker", 1))
	c.do(RemoveService{Name: "worker"})
	c.wantResults(Good) // as released

	c = newShop(t).atNewestLevel()
	c.deploy(DeploymentRequest{}, shopWeb(2))
	c.deploy(DeploymentRequest{}, shopService("tool", 1))
	c.do(RemoveService{Name: "tool"})
	if d := c.latest(); !d.IsRemoval() || d.Number != 4 || !slices.Equal(d.Dropped, []string{"tool"}) {
		t.Fatalf("latest = %+v, want the removal of tool as line 4", d)
	}
	c.wantTarget(1)
	c.wantRefused(c.rollBackTo(4), ErrOutOfRange, "it is a 'service rm'")
	c.wantRefused(c.withDataTo(4), ErrOutOfRange, "it is a 'service rm'")
	c.wantRefused(c.rollBackTo(3), ErrOutOfRange, "service tool was removed since")
}

func TestRollbackWithDataLeavesARemovedServiceAbsent(t *testing.T) {
	c := failedTwice(t).atNewestLevel()
	c.do(RemoveService{Name: "worker"})
	if w := c.wayBack(1); w.CodeErr == nil || w.DataErr != nil || !slices.Equal(w.Absent, []string{"worker"}) {
		t.Fatalf("way back = %+v, want one only with data, and without worker", w)
	}
	c.do(c.withDataTo(1))
	c.settle()
	c.wantData(c.checkpointOf(2), "db", "files")
	c.wantRunning("db:1", "files:1", "web:1")

	c.do(c.withDataTo(c.latest().Undo))
	c.settle()
	c.wantData(c.checkpointOf(5), "db", "files")
}

func TestRollbackWithDataStopsAServiceThatWasAddedAgain(t *testing.T) {
	c := failedTwice(t)
	c.do(RemoveService{Name: "worker"})
	c.deploy(DeploymentRequest{}, shopService("worker", 3))
	c.wantRefused(c.withDataTo(1), ErrOutOfRange, "service worker was removed since") // as released

	c.atNewestLevel().do(c.withDataTo(1))
	c.settle()
	c.wantRunning("db:1", "files:1", "web:1")
	c.do(c.withDataTo(4))
	c.wantSide(5, "worker:3")
}

func TestRestoredServiceDoesNotWaitForARemovedOne(t *testing.T) {
	worker := shopService("worker", 1)
	worker.DependsOn = map[string]string{"cache": appspec.ConditionStarted}
	c := newShop(t, shopService("cache", 1), worker).atNewestLevel()
	c.deploy(c.checkpoint("db"), shopService("worker", 2))
	c.do(RemoveService{Name: "cache"})
	c.changeVariable("worker") // so the rollback makes a build that has never run
	c.do(c.withDataTo(1))
	c.settle()
	if c.AwaitsDependency(c.service("worker")) {
		t.Error("worker waits for cache, which stays absent")
	}
}

func TestWayBackNamesWhatACheckpointLacks(t *testing.T) {
	cache := shopStore("cache", 1)
	cache.Volumes[0].Backup.Checkpoint = appspec.CheckpointOff
	c := newShop(t, shopStore("files", 1), cache).atNewestLevel()
	c.deploy(c.checkpoint("files"), shopWeb(2))
	c.deploy(c.checkpoint("db", "files"), shopWeb(3))

	if w := c.wayBack(1); w.DataErr != nil || w.Data.Lacks() != "volume db" {
		t.Errorf("way back to 1 = %+v, want one that lacks db", w)
	}
	c.wantRefused(c.withDataTo(1), ErrVolumeConflict, "lacks volume db;")
	if w := c.wayBack(2); w.DataErr != nil || !w.Data.IsWhole() || !slices.Equal(w.Data.Excluded, []string{"cache"}) {
		t.Errorf("way back to 2 = %+v, want a whole one that names cache", w)
	}
	second, _ := c.history().Deployment(2)
	if w := c.WayBack("shop", second, c.Stamp+(8*24*time.Hour).Milliseconds()); w.DataErr == nil {
		t.Error("an expired checkpoint is offered")
	}
	c.do(c.withDataTo(2))
	c.settle()
	c.wantData(c.checkpointOf(3), "db", "files")
	c.wantData(0, "cache")
}

func TestCheckpointStaysPartialWithoutTheServiceOfItsMissingVolume(t *testing.T) {
	c := newShop(t, shopStore("files", 1)).atNewestLevel()
	c.deploy(c.checkpoint("files"), shopWeb(2))
	c.do(RemoveService{Name: "db"})
	c.settle()
	if w := c.wayBack(1); w.Data.Lacks() != "volume db" {
		t.Errorf("way back = %+v, want one that lacks db", w)
	}
	c.do(RemoveService{Name: "web"}, StopService{Service: "files", Stopped: true})
	c.wantRefused(c.withDataTo(1, "files"), ErrOutOfRange, "no service would run")
}

func TestRemovingAnotherServiceDoesNotEndAtomic(t *testing.T) {
	c := newShop(t, shopService("worker", 1), shopService("tool", 1)).atNewestLevel()
	c.apply(DeploymentRequest{Atomic: true, Wait: appspec.Duration(time.Hour)}, shopService("worker", 2), shopWeb(2))
	c.do(RemoveService{Name: "tool"})
	c.fail("web")
	c.do(FinishAtomic{Project: "shop", Base: 2})
	c.wantRunning("db:1", "web:1", "worker:1")
}

func TestHalfOfARestoreIsNotCalledAMigration(t *testing.T) {
	c := failedTwice(t)
	c.do(c.withDataTo(1))
	c.do(c.runUntil(isCommand[FinishRestore]), c.withDataTo(3))
	c.settle()
	c.wantRefused(c.withDataTo(4), ErrVolumeConflict, "restored only some of its volumes")
}

func TestWayBackIsOpenExactlyIfTheRollbackIsAccepted(t *testing.T) {
	start := failedTwice(t).atNewestLevel()
	rapid.Check(t, func(t *rapid.T) {
		s := start.State
		for range 40 {
			next := nextShopCommand(s)
			if version := 1 + drawUniform(t, 2); next == nil || drawUniform(t, 8) == 0 {
				next = drawDeploymentCommand(t, s, oneOf(t, shopWeb(version), shopSeed(version), shopStore("db", version)))
			}
			s, _, _ = Apply(s, s.Applied+1, 1, s.Stamp+1000, next)
			c := &shopCluster{State: s, t: t}
			d := oneOf(t, c.history().Deployments...)
			w := c.wayBack(d.Number)
			if err := applyError(s, c.rollBackTo(d.Number)); (err == nil) != (w.CodeErr == nil) {
				t.Fatalf("the rollback to %d returns %v, but its way back %v", d.Number, err, w.CodeErr)
			}
			after, _, err := Apply(s, s.Applied+1, 1, s.Stamp, c.withDataTo(d.Number, w.Data.Volumes...))
			begins := after.Changed != s.Changed
			if begins != (w.DataErr == nil) && c.status(d.NextCheckpoint) != CheckpointUploading {
				t.Fatalf("the rollback with data to %d returns %v, but its way back %v", d.Number, err, w.DataErr)
			}
		}
	})
}

func TestUndoneApplyKeepsNoServiceThatItHadYetToStart(t *testing.T) {
	c := newShop(t).atNewestLevel()
	request := &DeploymentRequest{ID: "a", Command: CommandApply, Atomic: true, Remaining: []string{"web"}}
	c.do(PutService{Spec: shopService("worker", 1), Stopped: true, StartPending: true, Deployment: request})
	undo := c.rollBackTo(1)
	undo.Atomic = true
	c.do(undo)
	c.deploy(DeploymentRequest{}, shopWeb(2))
	c.do(c.rollBackTo(2))
	c.wantRunning("db:1", "web:1")
}
