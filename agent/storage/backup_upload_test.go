package storage

import (
	"slices"
	"testing"
	"time"

	"orch/agent/storage/volumedir"
	"orch/fsm"
	"orch/fsm/appspec"
)

// uploadNames returns "db" for an ordinary backup, and "db@cp-7" for a checkpoint.
func uploadNames(ids []uploadID) (names []string) {
	for _, id := range ids {
		if id.checkpoint != 0 {
			id.key += "@" + fsm.CheckpointName(id.checkpoint)
		}
		names = append(names, id.key)
	}
	return names
}

func TestUploadsYieldToStandbyCopies(t *testing.T) {
	repository := fsm.BackupRepository{ID: "r1"}
	record := func(key, node string, copyID, stored uint64) fsm.BackupRecord {
		return fsm.BackupRecord{
			Key: key, Standby: fsm.StandbyCopy{ID: copyID, Node: node}, History: fsm.BackupHistory{Newest: fsm.StoredBackup{Copy: stored, At: int64(stored)}},
		}
	}
	v := &fsm.State{BackupRepository: &repository, Backups: []fsm.BackupRecord{
		record("a", "n1", 9, 8), record("b", "n1", 9, 2), record("c", "n1", 9, 0), record("elsewhere", "n2", 9, 0), record("stored", "n1", 1, 1),
	}}
	u := &backupUploader{Volumes: &Volumes{Store: volumedir.Store{Node: "n1"}}, uploads: map[uploadID]*upload{}}
	var cause error
	start := time.Unix(1e9, 0)
	expect := func(after time.Duration, wantCause error, want ...string) {
		t.Helper()
		if got := uploadNames(u.plan(v, start.Add(after))); !slices.Equal(got, want) || cause != wantCause {
			t.Fatalf("after %s: starts %v and interrupts with %v, want %v and %v", after, got, cause, want, wantCause)
		}
	}
	expect(0, nil, "c", "b")

	u.uploads[uploadID{key: "c"}] = &upload{repository: repository, held: 9, interruptions: 1,
		cancel: func(err error) { cause = err }}
	u.uploads[uploadID{key: "b"}] = &upload{repository: repository, retryAt: start.Add(100 * time.Hour)}
	expect(10*time.Hour, nil, "a") // no standby copy waits for it
	v.Backups[2].Standby.ID = 10
	expect(11*time.Hour, nil, "a")
	expect(11*time.Hour+firstUploadGrace, nil, "a")
	expect(11*time.Hour+2*firstUploadGrace, errUploadTooSlow, "a")

	v.BackupRepository = &fsm.BackupRepository{ID: "r1", Credentials: "new"}
	expect(12*time.Hour, errUploadObsolete, "b")
}

func TestOnlyARequestedCopyEndsTheRetryDelay(t *testing.T) {
	repository, now := fsm.BackupRepository{ID: "r1"}, time.Unix(1e9, 0)
	for name, c := range map[string]struct {
		copyID, requestedAt uint64
		requested           string
		starts              bool
	}{
		"a scheduled copy":            {copyID: 20, requestedAt: 5, requested: "db"},
		"a request without its copy":  {copyID: 20, requestedAt: 21, requested: "db"},
		"a request of another volume": {copyID: 20, requestedAt: 15, requested: "web"},
		"a requested copy":            {copyID: 20, requestedAt: 15, requested: "db", starts: true},
	} {
		v := &fsm.State{BackupRepository: &repository, Backups: []fsm.BackupRecord{{Key: "db", Standby: fsm.StandbyCopy{ID: c.copyID, Node: "n1"}}},
			Events: []fsm.Event{{Index: c.requestedAt, Kind: "backup-requested", Reason: c.requested}}}
		u := &backupUploader{Volumes: &Volumes{Store: volumedir.Store{Node: "n1"}},
			uploads: map[uploadID]*upload{
				{key: "db"}: {repository: repository, began: 10, retryAt: now.Add(maxUploadRetry)},
			}}
		if keys := u.plan(v, now); (len(keys) > 0) != c.starts {
			t.Errorf("%s: starts %v, want a start: %t", name, keys, c.starts)
		}
	}
}

func TestBackupsCarryTheProjectAndTheNameInItsFile(t *testing.T) {
	v := &fsm.State{
		Volumes:   []fsm.VolumeRecord{{Key: "loose"}, {Key: "media", Project: "shop"}, {Key: "shop-db.1", Project: "shop"}},
		Separated: []fsm.SeparatedProject{{Project: "shop", Names: appspec.Separated{Volumes: map[string]string{"db": "shop-db"}}}},
	}
	for key, want := range map[string]string{"loose": "/", "media": "shop/media", "shop-db.1": "shop/db", "shop-db": "shop/db"} {
		if project, name := volumeOrigin(v, key); project+"/"+name != want {
			t.Errorf("origin of %s = %s/%s, want %s", key, project, name, want)
		}
	}
}

func TestNothingIsUploadedFromADamagedSlot(t *testing.T) {
	v := &fsm.State{BackupRepository: &fsm.BackupRepository{ID: "r1"}, Backups: []fsm.BackupRecord{
		{Key: "damaged", Standby: fsm.StandbyCopy{ID: 9, Node: "n1"}, Damage: [2]fsm.SlotDamage{{Index: 10}}},
		{Key: "other-slot", Standby: fsm.StandbyCopy{ID: 9, Node: "n1"}, Damage: [2]fsm.SlotDamage{1: {Index: 10}}},
	}}
	u := &backupUploader{Volumes: &Volumes{Store: volumedir.Store{Node: "n1"}}, uploads: map[uploadID]*upload{}}
	if got := uploadNames(u.plan(v, time.Time{})); !slices.Equal(got, []string{"other-slot"}) {
		t.Errorf("starts %v, want only other-slot", got)
	}
	v.Histories = []fsm.ProjectHistory{{Checkpoints: []fsm.Checkpoint{{ID: 7}}}}
	for _, id := range []uploadID{{key: "damaged"}, {key: "damaged", checkpoint: 7}} {
		var cause error
		u.uploads[id] = &upload{repository: *v.BackupRepository, held: 9, cancel: func(err error) { cause = err }}
		u.plan(v, time.Time{})
		if cause != errUploadDamaged {
			t.Errorf("the running upload %+v is interrupted with %v, want errUploadDamaged", id, cause)
		}
	}
}
