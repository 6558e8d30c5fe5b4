package fsm

import (
	"strings"
	"testing"
	"time"

	"orch/fsm/appspec"
)

func (c *shopCluster) wantStatus(id uint64, want CheckpointStatus) {
	c.t.Helper()
	if got := c.status(id); got != want {
		c.t.Fatalf("checkpoint %d is %s, want %s", id, got, want)
	}
}

// pass lets time pass.
func (c *shopCluster) pass(d time.Duration) {
	later := *c.State
	later.Stamp += d.Milliseconds()
	c.State = &later
}

func TestCheckpointIsCopiedStoredAndExpires(t *testing.T) {
	c := newShop(t)
	id := c.beginCheckpoint("db")
	c.wantStatus(id, CheckpointCopying)
	c.runUntil(isCommand[ReportCheckpoint])
	c.wantStatus(id, CheckpointUploading)
	c.wantRefused(CancelCheckpoint{Project: "shop", ID: id}, ErrStale, "not being copied")
	c.wantRefused(ReportCheckpoint{Project: "shop", ID: id, Key: "db", Node: "n3"}, ErrStale, "no copy")
	c.apply(DeploymentRequest{Checkpoint: id}, shopWeb(2))
	c.wantRefused(c.withDataTo(1), ErrStale, "not in the repository yet")
	c.do(ReportCheckpoint{Project: "shop", ID: id, Key: "db", Node: "n2", Error: "timeout", Failures: 1})
	c.rollOut()
	c.wantStatus(id, CheckpointStored)
	c.pass(7*24*time.Hour - time.Minute)
	c.wantStatus(id, CheckpointStored)
	c.pass(time.Minute)
	c.wantRefused(c.withDataTo(1), ErrVolumeConflict, "is expired")
}

func TestCanceledCheckpointEndsItsCopy(t *testing.T) {
	for name, cancel := range map[string]func(id uint64) Command{
		"timeout":      func(id uint64) Command { return CancelCheckpoint{Project: "shop", ID: id, Reason: "slow"} },
		"first change": func(id uint64) Command { return PutService{Spec: shopWeb(2)} },
	} {
		c := newShop(t)
		id := c.beginCheckpoint("db")
		freeze := c.runUntil(isCommand[FreezeStandby])
		c.do(cancel(id))
		c.wantStatus(id, CheckpointCanceled)
		c.wantRefused(freeze, ErrStale, "has ended")
		c.wantRefused(BeginStandby{Key: "db", Seen: c.Applied, To: "n2", ForCheckpoint: true}, ErrStale,
			"no checkpoint")
		c.apply(DeploymentRequest{Checkpoint: id}, shopWeb(3))
		b, _ := c.BackupRecord("db")
		if r := c.latest().Request; r.Checkpoint != 0 || !r.NoCheckpoint || b.CopyFailure.Count > 0 {
			t.Errorf("%s: request = %+v, backup = %+v; want no checkpoint and no failed backup", name, r, b)
		}
	}
}

func TestCheckpointTakesNoCopyThatBeganBeforeIt(t *testing.T) {
	c := newShop(t)
	c.do(BeginStandby{Key: "db", Seen: c.Applied, To: "n2"})
	id := c.beginCheckpoint("db")
	c.do(c.runUntil(isCommand[FinishStandby]))
	c.wantStatus(id, CheckpointCopying)
}

func TestCheckpointFromBeforeAnotherDeploymentIsNotUsed(t *testing.T) {
	c := newShop(t)
	early := c.checkpoint("db")
	c.deploy(DeploymentRequest{}, shopWeb(2))
	c.deploy(early, shopWeb(3))
	c.wantRefused(c.withDataTo(2), ErrVolumeConflict, "a migration ran")
}

func TestLostCheckpoint(t *testing.T) {
	for name, lose := range map[string]func(c *shopCluster, id uint64) Command{
		"copy": func(_ *shopCluster, id uint64) Command {
			return ReportCheckpoint{Project: "shop", ID: id, Key: "db", Node: "n2", Error: "no copy", Lost: true}
		},
		"node": func(*shopCluster, uint64) Command { return RemoveNode{ID: "n2"} },
		"repository": func(c *shopCluster, _ uint64) Command {
			other := BackupRepository{ID: "b194", Location: "/other", Password: "sealed:02"}
			return SetBackupRepository{Repository: other, Replaces: *c.BackupRepository}
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newShop(t)
			id := c.beginCheckpoint("db")
			c.runUntil(isCommand[ReportCheckpoint])
			c.apply(DeploymentRequest{Checkpoint: id}, shopWeb(2))
			c.do(lose(c, id))
			c.wantRefused(c.withDataTo(1), ErrVolumeConflict, "is lost")
		})
	}
}

func TestCheckpointLeavesTheScheduleOfBackups(t *testing.T) {
	c := newShop(t)
	c.do(BeginStandby{Key: "db", Seen: c.Applied, To: "n2"})
	c.settle()
	ordinary, _ := c.BackupRecord("db")
	c.checkpoint("db")
	c.checkpoint("db")
	b, _ := c.BackupRecord("db")
	if id, at := b.Standby.scheduled(); id != ordinary.Standby.ID || at != ordinary.Standby.At || !b.AwaitsUpload() {
		t.Errorf("backup = %+v, want the schedule and the pending upload of %+v", b, ordinary.Standby)
	}
	stored := StoredBackup{ID: "4f1c", Copy: b.Standby.ID}
	c.do(ReportBackup{Key: "db", Node: "n2", Repository: "5fe1", Stored: stored, Series: 1})
	c.checkpoint("db")
	if b, _ := c.BackupRecord("db"); b.AwaitsUpload() || b.History.Newest != stored {
		t.Errorf("backup = %+v, want no ordinary backup of the checkpoint", b)
	}
}

func TestVolumesThatCanHaveNoCheckpoint(t *testing.T) {
	dump, replicated, shared := shopStore("dump", 1), shopStore("replicated", 1), shopStore("shared", 1)
	dump.Volumes[0].Backup.Dump = []string{"dump"}
	replicated.Volumes[0].Scope = appspec.ScopeReplica
	c := newShop(t, dump, replicated, shared, mounting(shopService("plain", 1), "plain"))
	c.do(PutService{Spec: mounting(privateSpec("", "reader"), "shared")})
	for volume, want := range map[string]string{
		"dump": "without dump", "replicated.1": "scope: cluster", "replicated": "scope: cluster",
		"none":  "scope: cluster",
		"plain": "needs a backup", "shared": "another project",
	} {
		c.wantRefused(BeginCheckpoint{Project: "shop", Request: "r1", Volumes: []string{"db", volume}, Timeout: 1},
			ErrVolumeConflict, want)
	}
	c.wantRefused(BeginCheckpoint{Project: "shop", Request: "r1", Timeout: 1}, ErrOutOfRange, "a volume")
	noRepository := *c.State
	noRepository.BackupRepository = nil
	if got := noRepository.CheckpointObstacle("shop", "db"); !strings.Contains(got, "orchctl backup init") {
		t.Errorf("without a repository: %q", got)
	}
	for _, spec := range []appspec.Spec{dump, replicated} {
		backup := *spec.Volumes[0].Backup
		backup.Checkpoint = appspec.CheckpointRequired
		spec.Volumes = []appspec.Volume{{Name: "a", Target: "/a", Scope: spec.Volumes[0].Scope, Backup: &backup}}
		if err := spec.Validate(); err == nil || !strings.Contains(err.Error(), "backup.checkpoint") {
			t.Errorf("%s with a required checkpoint: %v", spec.Name, err)
		}
	}
}

func TestCheckpointOfThePresentIsNotPushedOut(t *testing.T) {
	c := failedTwice(t)
	c.do(c.withDataTo(1))
	c.settle()
	present := c.latest().Request.Checkpoint
	oldest := c.checkpoint("db").Checkpoint
	for range maxCheckpoints {
		c.checkpoint("db")
	}
	c.wantStatus(oldest, CheckpointExpired)
	c.pass(29 * 24 * time.Hour)
	c.do(c.withDataTo(3))
	c.pass(24 * time.Hour)
	c.wantStatus(present, CheckpointStored) // an unfinished rollback needs it
	c.settle()
	c.wantData(present, "db")
	c.wantStatus(present, CheckpointExpired)
}

// checkpointSamples all need IntegrityLevel.
func checkpointSamples() map[string]Command {
	return map[string]Command{
		"137-lose-checkpoint": LoseCheckpoint{Project: "shop", ID: 7, Key: "db", Node: "n2"},
		"145-begin-checkpoint-level-20": BeginCheckpoint{Project: "shop", Request: "r1", Volumes: []string{"db"},
			Timeout: 120e9, NewBackups: []string{"db"}},
	}
}

func shopWithLevel(t *testing.T, level int, more ...appspec.Spec) *shopCluster {
	c := newShop(t, more...)
	state := *c.State
	state.Level = level
	c.State = &state
	return c
}

func TestRollbackToBeforeABackupEnded(t *testing.T) {
	for name, change := range map[string]func(*appspec.Volume){
		"renamed":   func(v *appspec.Volume) { v.Name = "store" },
		"no backup": func(v *appspec.Volume) { v.Backup = nil },
		"dump":      func(v *appspec.Volume) { v.Backup.Dump = []string{"dump"} },
	} {
		t.Run(name, func(t *testing.T) {
			db := shopStore("db", 2)
			change(&db.Volumes[0])
			released := shopWithLevel(t, DeploymentLevel)
			released.deploy(released.checkpoint("db"), db)
			released.wantRefused(released.withDataTo(1), ErrVolumeConflict, "it needs a backup")

			c := shopWithLevel(t, IntegrityLevel)
			id := c.beginCheckpoint("db")
			c.runUntil(isCommand[ReportCheckpoint])
			c.apply(DeploymentRequest{Checkpoint: id}, db)
			b, _ := c.BackupRecord("db")
			c.wantRefused(DropStandby{Key: "db", ID: b.Standby.ID}, ErrStale, "standby copy")
			c.rollOut()
			c.do(c.withDataTo(1))
			c.rollOut()
			c.wantData(id, "db")
			c.wantRunning("db:1", "web:1")

			present := c.latest().Request.Checkpoint
			c.do(c.withDataTo(2, "db"))
			c.settle()
			c.wantData(present, "db")
			c.wantRunning("db:2", "web:1")
		})
	}
}

func TestSavingThePresentDoesNotResumeABackup(t *testing.T) {
	c := shopWithLevel(t, IntegrityLevel)
	c.deploy(c.checkpoint("db"), mounting(shopService("db", 2), "db"))
	b, _ := c.BackupRecord("db")
	stored := StoredBackup{ID: "4f1c", Copy: b.Standby.ID}
	c.do(ReportBackup{Key: "db", Node: "n2", Repository: "5fe1", Stored: stored, Series: 1},
		DropStandby{Key: "db", ID: b.Standby.ID}, c.withDataTo(1))
	c.settle()
	if b, _ := c.BackupRecord("db"); b.Standby.ID == 0 || b.AwaitsUpload() {
		t.Errorf("backup = %+v, want a copy that becomes no ordinary backup", b)
	}
}

func TestRollbackToARemovedVolumeSaysSo(t *testing.T) {
	c := shopWithLevel(t, IntegrityLevel)
	c.deploy(c.checkpoint("db"), mounting(shopService("db", 2), "store"))
	c.do(RemoveVolume{Key: "db"})
	c.wantRefused(c.withDataTo(1), ErrVolumeConflict, "volume db was removed since")
}

func TestCheckpointBeforeTheBackupIsApplied(t *testing.T) {
	c := shopWithLevel(t, IntegrityLevel, mounting(shopService("plain", 1), "plain"))
	begin := BeginCheckpoint{Project: "shop", Request: "r1", Volumes: []string{"plain"}, Timeout: 120e9}
	c.wantRefused(begin, ErrVolumeConflict, "needs a backup")
	begin.NewBackups = begin.Volumes
	c.do(begin)
	id := c.Applied
	c.settle()
	c.wantStatus(id, CheckpointStored)
	c.wantRefused(RequestStandby{Key: "plain"}, ErrVolumeConflict, "has no backup")
}

func TestSharedVolumeHindersOnlyThoseCopiedWithIt(t *testing.T) {
	for _, backup := range []*appspec.Backup{nil, {}} {
		app := shopStore("app", 1)
		app.Volumes = append(app.Volumes, appspec.Volume{Name: "shared", Target: "/s", Scope: appspec.ScopeCluster,
			Backup: backup})
		c := shopWithLevel(t, IntegrityLevel, app)
		c.do(PutService{Spec: mounting(privateSpec("", "reader"), "shared")})
		if got := c.CheckpointObstacle("shop", "app"); (got == "") != (backup == nil) {
			t.Errorf("obstacle = %q beside a shared volume with backup %v", got, backup)
		}
		if got := c.CheckpointCopyObstacle("shop", "shared"); !strings.Contains(got, "mounts it") {
			t.Errorf("obstacle of the shared volume = %q", got)
		}
	}
}

func TestCheckpointThatWasDeletedFromTheRepository(t *testing.T) {
	c := shopWithLevel(t, IntegrityLevel)
	id := c.beginCheckpoint("db")
	lose := LoseCheckpoint{Project: "shop", ID: id, Key: "db", Node: "n1"}
	c.wantRefused(lose, ErrStale, "not stored")
	c.settle()
	c.deploy(DeploymentRequest{Checkpoint: id}, shopWeb(2))
	restoring := *c
	restoring.do(c.withDataTo(1))
	restoring.wantRefused(lose, ErrStale, "being restored")
	c.do(lose)
	c.wantRefused(c.withDataTo(1), ErrVolumeConflict, "is lost")
}
