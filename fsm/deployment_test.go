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

func shopWithApp(t *testing.T, level int) *shopCluster {
	c := newShop(t, shopService("app", 1))
	c.do(SetLevel{Level: level, Seen: c.Applied})
	return c
}

func TestOtherImageIsRecordedOnceItStarts(t *testing.T) {
	for _, level := range []int{IntegrityLevel, ResilienceLevel} {
		c := shopWithApp(t, level)
		c.apply(DeploymentRequest{}, shopService("app", 2))
		if !c.BringsOtherImage(c.service("app")) || c.latest().OtherImage {
			t.Fatalf("level %d: deployment = %+v, want an image that has yet to start", level, c.latest())
		}

		c.startContainer("app")
		if d := c.latest(); d.OtherImage != (level == ResilienceLevel) || d.NewImage {
			t.Errorf("level %d: deployment = %+v, want only OtherImage, from level 21", level, d)
		}
	}
}

func TestWhatBringsAnotherImage(t *testing.T) {
	c := shopWithApp(t, ResilienceLevel)
	check := func(what, service string, want bool) {
		t.Helper()
		if got := c.BringsOtherImage(c.service(service)); got != want {
			t.Errorf("%s: BringsOtherImage = %t, want %t", what, got, want)
		}
	}

	spec := shopService("app", 1)
	spec.Env = map[string]string{"DEBUG": "1"}
	c.apply(DeploymentRequest{}, spec, shopService("worker", 1))
	check("a variable", "app", false)
	check("an added service", "worker", true)

	c.deploy(DeploymentRequest{}, shopService("app", 2))
	c.do(c.rollBackTo(1))
	check("a rollback", "app", false)

	c.apply(DeploymentRequest{}, shopService("app", 2))
	check("the image that an unfinished rollback has left", "app", true)
}

func TestWayBackKnowsOfAnImageBeforeItsCheckpoint(t *testing.T) {
	c := shopWithApp(t, ResilienceLevel)
	spec := shopService("app", 2)
	c.deploy(DeploymentRequest{NoCheckpoint: true}, spec)
	spec.Env = map[string]string{"DEBUG": "1"}
	c.deploy(DeploymentRequest{}, spec)
	c.deploy(c.checkpoint("db"), shopService("app", 3))

	for _, d := range c.history().Deployments[:3] {
		if w := c.WayBack("shop", d, c.Stamp); w.DataErr != nil || w.AfterNewImage != (d.Number == 1) {
			t.Errorf("way back to %d = %+v, want data, which are late only for deployment 1", d.Number, w)
		}
	}
}

func TestNewImagesDoNotPushOutRarerCheckpoints(t *testing.T) {
	for level, want := range map[int]CheckpointStatus{IntegrityLevel: CheckpointExpired, ResilienceLevel: CheckpointStored} {
		c := shopWithApp(t, level)
		deploy := func(spec appspec.Spec) uint64 {
			request := c.checkpoint("db")
			c.deploy(request, spec)
			return request.Checkpoint
		}

		olderMigration := deploy(shopWeb(2))
		migration := deploy(shopWeb(3))
		database := deploy(shopStore("db", 2))
		for i := range maxDeployments + 1 {
			deploy(shopService("app", 2+i))
		}

		if c.status(migration) != want || c.status(database) != want {
			t.Errorf("level %d: the checkpoints are %s and %s, want %s", level, c.status(migration), c.status(database), want)
		}
		if n := len(c.history().Checkpoints); n != maxCheckpoints || c.status(olderMigration) != CheckpointExpired {
			t.Errorf("level %d: %d checkpoints, want %d without the older migration's", level, n, maxCheckpoints)
		}
	}
}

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

func sampleDeploymentRequest() *DeploymentRequest {
	return &DeploymentRequest{ID: "r1", Command: CommandApply, Commit: "4f1c", Why: "release 2",
		Remaining: []string{"worker"}, Checkpoint: 7, NoCheckpoint: true, Atomic: true,
		ImagesFrom: "staging", ImagesCommit: "9e2d", Notes: []uint32{7}}
}

func sampleEnvSet() map[string]appspec.SetVariable {
	return map[string]appspec.SetVariable{"TOKEN": {Value: "sealed:01", By: "alice", At: 3000,
		Attachment: sampleAttachment}}
}

var sampleAttachment = appspec.Attachment{Database: "shop", Driver: "node",
	RestoreHint: "orchctl postgres restore --database shop --at {time}"}

// deploymentSamples all need DeploymentLevel.
func deploymentSamples() map[string]Command {
	spec := databaseSpec(appspec.Volume{Name: "a", Backup: &appspec.Backup{Checkpoint: appspec.CheckpointOff}})
	request := sampleDeploymentRequest()
	restored := []RestoredVolume{{Key: "db", From: RestoreSource{Key: "db", Backup: "4f1c"}}}
	withEnv := databaseSpec()
	withEnv.EnvSet = sampleEnvSet()
	return map[string]Command{
		"05-put-service-level-19-env-set":       PutService{Spec: withEnv},
		"05-put-service-level-19-checkpoint":    PutService{Spec: spec},
		"05-put-service-level-19-deployment":    PutService{Spec: databaseSpec(), Deployment: request},
		"06-remove-service-level-19-deployment": RemoveService{Name: "web", Deployment: request},
		"21-roll-back-level-19-deployment":      RollBack{Service: "web", Left: 2, To: 1, Deployment: request},
		"27-stop-service-level-19-rollback":     StopService{Service: "web", Stopped: true, Rollback: 8},
		"101-begin-standby-level-19-checkpoint": BeginStandby{Key: "db", Seen: 7, To: "n2", ForCheckpoint: true},
		"120-begin-restore-level-19-rollback": BeginRestore{Request: "r1", Node: "n1", Volumes: restored,
			Rollback: 8},

		"180-put-project-level-19-share": PutProject{Name: "shop",
			Settings: ProjectSettings{MaxShare: 50, LowPriority: true}},

		"145-begin-checkpoint": BeginCheckpoint{Project: "shop", Request: "r1", Volumes: []string{"db"}, Timeout: 120e9,
			By: "alice"},
		"146-cancel-checkpoint": CancelCheckpoint{Project: "shop", ID: 7, Reason: "not copied in time"},
		"147-report-checkpoint": ReportCheckpoint{Project: "shop", ID: 7, Key: "db", Node: "n2", Backup: "4f1c",
			Series: 5},
		"147-report-checkpoint-lost": ReportCheckpoint{Project: "shop", ID: 7, Key: "db", Node: "n2", Error: "no copy",
			Failures: 1, Lost: true},
		"148-roll-back-project": RollBackProject{Project: "shop", To: 1, Base: 2, Atomic: true, Request: "r1",
			By: "alice", Why: "web failed"},
		"149-begin-data-rollback": BeginDataRollback{Project: "shop", To: 1, Base: 2, Volumes: []string{"db"},
			By: "alice", Why: "bad migration"},
		"150-advance-data-rollback": AdvanceDataRollback{Project: "shop", Index: 8, Failure: "node n1 is down"},
		"151-set-env": SetEnv{Request: "r1", By: "alice", Why: "rotation",
			Services: []ServiceEnv{{Service: "web", Base: 2, Values: map[string]string{"TOKEN": "sealed:01"},
				Attachments: map[string]appspec.Attachment{"TOKEN": sampleAttachment}}}},
	}
}

func deploymentSnapshot() *State {
	spec := databaseSpec(appspec.Volume{Name: "a", Backup: &appspec.Backup{Checkpoint: appspec.CheckpointRequired}})
	spec.EnvSet = sampleEnvSet()
	standby := StandbyCopy{ID: 7, Node: "n2", At: 2000, ScheduledID: 3, ScheduledAt: 1000}
	history := ProjectHistory{
		Project: "shop",
		Deployments: []Deployment{{
			Number: 2, Index: 8, At: 3000, By: "alice", Request: *sampleDeploymentRequest(),
			Services: []DeployedService{{Name: "db", Revision: 3, Rollout: 2, Changed: true, Outcome: Failed,
				Stopped: true}},
			Dropped: []string{"cache"}, Outcome: Rolling, Reason: "it was canceled", AfterFailure: true,
			To: 1, Volumes: []string{"a"}, Undo: 1, Migrated: true, NewImage: true, NextCheckpoint: 6,
			MigratedNext: true, NextMigration: 3500,
		}},
		Checkpoints: []Checkpoint{{
			ID: 6, Request: "r1", At: 1500, Deadline: 121_500, Repository: "5fe1", BeforeRestore: true, Canceled: true,
			Volumes: []CheckpointVolume{{Key: "a", Copy: standby, Backup: "4f1c", Lost: true}},
			Failure: BackupFailure{At: 2500, Count: 1, Reason: "no space"},
		}},
		Rollback: DataRollback{Phase: RollbackRestoring, Since: 3000, Index: 8, Source: 6, Pending: []string{"a"},
			Replaced: true, Running: []string{"db"}},
	}
	revision := Revision{Number: 1, Build: 1, Spec: spec, SkipsBefore: true, DataRestored: true}
	run := StandbyRun{ID: 9, From: "n1", To: "n3", Method: appspec.QuiescePause, Phase: StandbyCopying,
		ForCheckpoint: true}
	return &State{Level: DeploymentLevel, Applied: 9,
		Projects:  []Project{{Name: "shop", Settings: ProjectSettings{MaxShare: 50, LowPriority: true}}},
		Services:  []Service{{Name: "db", Spec: spec, Revisions: []Revision{revision}, Size: ServiceSize{900, 80_000}}},
		Backups:   []BackupRecord{{Key: "a", Standby: standby, Run: run}},
		Events:    []Event{{Index: 9, Kind: "volume-removed", Reason: "b", Share: "shop"}},
		Histories: []ProjectHistory{history}}
}

func migrationSnapshot() *State {
	migration := Deployment{Number: 1, Migrated: true, MigratedBy: []string{"web"}, MigratedAt: 3500,
		RemovedVolumes: []string{"data"}}
	return &State{Level: IntegrityLevel, Applied: 9, Projects: []Project{{Name: "shop"}},
		Histories: []ProjectHistory{{Project: "shop", Deployments: []Deployment{migration}}}}
}
