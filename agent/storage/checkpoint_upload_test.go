package storage

import (
	"slices"
	"testing"
	"time"

	"orch/agent/storage/restic"
	"orch/agent/storage/volumedir"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestUploadPlanWithCheckpoints(t *testing.T) {
	repository, now := fsm.BackupRepository{ID: "r1"}, time.Unix(1e9, 0)
	backup, checkpoint := uploadID{key: "db"}, uploadID{"db", 7}
	type world struct {
		*fsm.State
		c       *fsm.Checkpoint
		db      *fsm.BackupRecord
		uploads map[uploadID]*upload
		run     func(uploadID) *upload
	}
	supersede := func(w world) {
		up := w.run(checkpoint)
		up.held, up.supersededAt, w.db.Standby.ID = 8, now.Add(-firstUploadGrace), 9
	}
	for name, c := range map[string]struct {
		change func(world)
		want   []string
		cause  error
	}{
		"it goes first and takes a turn": {change: func(world) {}, want: []string{"db@cp-7", "a"}},
		"other uploads do not delay it": {want: []string{"db@cp-7"},
			change: func(w world) { w.run(uploadID{key: "a"}); w.run(backup) }},
		"the first upload chooses the series": {want: []string{"a"},
			change: func(w world) { w.run(backup); w.db.History.Series = 0 }},
		"it waits for its retry": {want: []string{"a", "b"},
			change: func(w world) {
				w.uploads[checkpoint] = &upload{repository: repository, retryAt: now.Add(time.Second)}
			}},
		"canceled": {want: []string{"a"}, cause: errUploadObsolete,
			change: func(w world) { w.run(checkpoint); w.c.Canceled = true }},
		"stored":             {want: []string{"a", "b"}, change: func(w world) { w.c.Volumes[0].Backup = "x" }},
		"lost":               {want: []string{"a", "b"}, change: func(w world) { w.c.Volumes[0].Lost = true }},
		"on another node":    {want: []string{"a", "b"}, change: func(w world) { w.c.Volumes[0].Copy.Node = "n2" }},
		"another repository": {want: []string{"a", "b"}, change: func(w world) { w.c.Repository = "r0" }},
		"its copy is no ordinary backup": {
			change: func(w world) { w.c.Volumes[0].Backup, w.Backups = "x", w.Backups[2:] }},
		"its copy replaced one that was not stored": {want: []string{"db"},
			change: func(w world) {
				w.c.Volumes[0].Backup, w.Backups, w.db.Standby.ScheduledID = "x", w.Backups[2:], 6
			}},
		"no copy waits for its slot": {want: []string{"a"}, change: supersede},
		"a copy waits for its slot": {want: []string{"a"}, cause: errUploadTooSlow,
			change: func(w world) { supersede(w); w.db.Run.ID = 10 }},
		"other checkpoints do": {change: func(w world) { w.run(uploadID{"a", 7}); w.run(uploadID{"b", 7}) }},
	} {
		standby := fsm.StandbyCopy{ID: 8, Node: "n1", ScheduledID: 5}
		v := &fsm.State{BackupRepository: &repository, Nodes: []fsm.Node{{ID: "n1"}},
			Histories: []fsm.ProjectHistory{{Project: "shop", Checkpoints: []fsm.Checkpoint{{
				ID: 7, At: now.UnixMilli(), Repository: "r1",
				Volumes: []fsm.CheckpointVolume{{Key: "db", Copy: standby}},
			}}}},
			Backups: []fsm.BackupRecord{{Key: "a", Standby: standby}, {Key: "b", Standby: standby},
				{Key: "db", Standby: standby, History: fsm.BackupHistory{Series: 1, Newest: fsm.StoredBackup{Copy: 5}}}},
		}
		u := &backupUploader{Volumes: &Volumes{Store: volumedir.Store{Node: "n1"}}, uploads: map[uploadID]*upload{}}
		var cause error
		c.change(world{v, &v.Histories[0].Checkpoints[0], &v.Backups[2], u.uploads, func(id uploadID) *upload {
			u.uploads[id] = &upload{repository: repository, cancel: func(err error) { cause = err }}
			return u.uploads[id]
		}})
		if got := uploadNames(u.plan(v, now)); !slices.Equal(got, c.want) || cause != c.cause {
			t.Errorf("%s: starts %v and interrupts with %v, want %v and %v", name, got, cause, c.want, c.cause)
		}
	}
}

func TestCheckpointRetention(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Unix(1e9, 0)
	for name, c := range map[string]struct {
		age                                                  time.Duration
		beforeRestore, dropped, canceled, needed, restoring  bool
		newest, laterCheckpoint, otherCluster, removedVolume bool
		deleted                                              bool
	}{
		"young":                      {age: 6 * day},
		"old":                        {age: 7 * day, deleted: true},
		"dropped":                    {dropped: true, deleted: true},
		"canceled":                   {canceled: true, deleted: true},
		"before a restore":           {age: 29 * day, beforeRestore: true},
		"before a restore, dropped":  {age: 29 * day, beforeRestore: true, dropped: true},
		"before a restore, canceled": {age: 29 * day, beforeRestore: true, canceled: true},
		"before a restore, old":      {age: 30 * day, beforeRestore: true, deleted: true},
		"a rollback needs it":        {age: 40 * day, needed: true},
		"a restore reads it":         {age: 40 * day, restoring: true},
		"the newest stored copy":     {age: 40 * day, newest: true},
		"only a checkpoint is newer": {age: 40 * day, newest: true, laterCheckpoint: true, deleted: true},
		"of another cluster":         {age: 40 * day, laterCheckpoint: true, otherCluster: true},
		"of a removed volume":        {age: 40 * day, laterCheckpoint: true, removedVolume: true},
	} {
		backup := restic.Snapshot{ID: "backup", Key: "db", Cluster: "c1", Series: 1, Copy: 8, At: now}
		s := restic.Snapshot{ID: "0123456789", Key: "db", Cluster: "c1", Series: 1, Copy: 8, At: now.Add(-c.age),
			Checkpoint: 7, BeforeRestore: c.beforeRestore}
		h := fsm.ProjectHistory{Project: "shop"}
		v := &fsm.State{
			ClusterID: "c1", Stamp: now.UnixMilli(),
			Services: []fsm.Service{{Name: "db", Spec: appspec.Spec{
				Volumes: []appspec.Volume{{Name: "db", Backup: &appspec.Backup{Keep: "1"}}},
			}}},
			Backups: []fsm.BackupRecord{{Key: "db", History: fsm.BackupHistory{Series: 1}}},
		}
		if !c.dropped {
			h.Checkpoints = []fsm.Checkpoint{{ID: 7, At: s.At.UnixMilli(), Canceled: c.canceled}}
		}
		if c.needed {
			h.Rollback = fsm.DataRollback{Phase: fsm.RollbackStopping, Source: 7}
		}
		if c.restoring { // the state has short IDs
			v.Restores = []fsm.VolumeRestore{{ID: 1, Phase: fsm.RestoreStaging,
				Volumes: []fsm.RestoredVolume{{From: fsm.RestoreSource{Backup: s.ID[:restic.ShortID]}}}}}
		}
		if c.newest {
			backup.Copy = 5
		}
		if c.otherCluster {
			s.Cluster = "c0"
		}
		if c.removedVolume {
			s.Series = 9
		}
		inventory := restic.Inventory{Backups: []restic.Snapshot{backup}, Checkpoints: []restic.Snapshot{s}}
		if c.laterCheckpoint {
			s.ID, s.Copy, s.Checkpoint = "later", 11, 10
			inventory.Checkpoints = append(inventory.Checkpoints, s)
		}
		v.Histories = []fsm.ProjectHistory{h}
		var want []string
		if c.deleted {
			want = []string{"0123456789"}
		}
		if got := expiredBackups(v, "db", inventory, "backup"); !slices.Equal(got, want) {
			t.Errorf("%s: expired = %v, want %v", name, got, want)
		}
	}
}

func TestCheckpointIsFoundByName(t *testing.T) {
	all := []restic.Snapshot{
		{ID: "foreign", Cluster: "c0", Checkpoint: 7}, {ID: "unreported", Cluster: "c1", Checkpoint: 7},
		{ID: "reported", Cluster: "c1", Checkpoint: 7}, {ID: "dropped", Cluster: "c1", Checkpoint: 70},
		{ID: "only foreign", Cluster: "c0", Checkpoint: 9},
	}
	v := &fsm.State{ClusterID: "c1", Histories: []fsm.ProjectHistory{{Checkpoints: []fsm.Checkpoint{
		{ID: 7, Volumes: []fsm.CheckpointVolume{{Key: "db", Backup: "rep"}}},
	}}}}
	for name, want := range map[string]string{"cp-7": "reported", "cp-70": "dropped", "cp-9": "", "cp-": ""} {
		got, err := namedCheckpoints(v, all, "db", name)
		if (err != nil) != (want == "") || err == nil && (len(got) != 1 || got[0].ID != want) {
			t.Errorf("%s = %+v, %v; want %q", name, got, err, want)
		}
	}
}
