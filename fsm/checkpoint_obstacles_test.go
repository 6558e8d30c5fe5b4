package fsm

import (
	"strings"
	"testing"

	"orch/fsm/appspec"
)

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
