package agent

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/api"
	"orch/agent/restic"
	"orch/agent/volumes"
	"orch/fsm"
	"orch/scripts/testutil"
)

// backUpNow does what `orchctl volume backup db` does.
func (tn *testNode) backUpNow() api.BackupProgress {
	tn.t.Helper()
	request, err := tn.BackUpVolume(tn.t.Context(), "db")
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(10 * testTimeout); err == nil && time.Now().Before(deadline); <-tick.C {
		var list []api.BackupProgress
		if list, err = tn.BackupProgress(tn.t.Context(), "db", request.After); err == nil && list[0].Pending == "" {
			return list[0]
		}
	}
	tn.t.Fatalf("the backup has not ended: %v", err)
	return api.BackupProgress{}
}

func TestFullRepositoryLosesOnlyExpiredBackups(t *testing.T) {
	t.Parallel()
	disk := t.TempDir()
	if err := syscall.Mount("tmpfs", disk, "tmpfs", 0, "size=4m"); err != nil {
		t.Skip("needs root")
	}
	t.Cleanup(func() { syscall.Unmount(disk, syscall.MNT_DETACH) })
	request := api.BackupInitRequest{Repository: testutil.ResticRepository(t, filepath.Join(disk, "r")), Password: testutil.ResticPassword}
	node := startCluster(t, "n1")[0]
	node.initBackups(request, "")
	node.importOneFile("db")
	node.declareBackup("db", "50")
	node.waitForBackups(1, "")
	backUpNewData := func() api.BackupProgress {
		data := make([]byte, 1100<<10)
		rand.Read(data)
		if err := os.WriteFile(filepath.Join(node.cfg.VolumeDir, "db", "file"), data, 0o600); err != nil {
			t.Fatal(err)
		}
		return node.backUpNow()
	}
	var newest string
	for range 3 {
		newest = backUpNewData().Backup
	}
	if p := backUpNewData(); !strings.Contains(p.Error, "is full") || !strings.Contains(p.Error, "backup.keep") {
		t.Fatalf("backup into a full repository = %+v, want an error with the remedy", p)
	}
	if list := node.waitForBackups(4, ""); list[0].ID != newest {
		t.Fatalf("backups = %+v, want all four up to %s", list, newest)
	}

	// Now there is not even room for a lock.
	if err := os.WriteFile(filepath.Join(disk, "other"), make([]byte, 4<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("fill the disk: %v", err)
	}
	node.declareBackup("db", "2")
	p := node.backUpNow()
	if p.Error != "" {
		t.Fatalf("backup after keep was lowered: %s", p.Error)
	}
	list := node.waitForBackups(2, newest)
	if list[0].ID != p.Backup || list[1].ID != newest {
		t.Errorf("backups = %+v, want %s and %s", list, p.Backup, newest)
	}
	node.wantRestored(node.restoreVolume(api.RestoreRequest{From: newest, As: "old"}))
}

func TestExpiryCountsFromTheNewestGoodBackup(t *testing.T) {
	backup := func(id string, series, copyID uint64) restic.Snapshot {
		return restic.Snapshot{ID: id, Key: "db", Cluster: "c1", Series: series, Copy: copyID, At: time.Unix(int64(copyID), 0)}
	}
	all := []restic.Snapshot{backup("unreported", 1, 5), backup("twin", 1, 4), backup("d", 1, 4), backup("c", 1, 3), backup("foreign", 9, 3), backup("b", 1, 2), backup("a", 1, 1)}
	for name, c := range map[string]struct {
		list      []restic.Snapshot
		restoring string
		want      []string
	}{
		"all are readable":      {list: all, want: []string{"twin", "b", "a"}},
		"the newest is damaged": {list: slices.Delete(slices.Clone(all), 2, 3), want: []string{"a"}},
		"none is known as good": {list: all[:2]},
		"one is being restored": {list: all, restoring: "b", want: []string{"twin", "a"}},
	} {
		v := &fsm.State{
			ClusterID: "c1",
			Services:  []fsm.Service{{Name: "db", Spec: fsm.Spec{Volumes: []fsm.Volume{{Name: "db", Backup: &fsm.Backup{Keep: "2"}}}}}},
			Backups:   []fsm.BackupRecord{{Key: "db", History: fsm.BackupHistory{Series: 1, Newest: fsm.StoredBackup{ID: "d", Copy: 4}}}},
			Restores:  []fsm.VolumeRestore{{ID: 1, Phase: fsm.RestoreStaging, Volumes: []fsm.RestoredVolume{{Key: "old", From: fsm.RestoreSource{Backup: c.restoring}}}}},
		}
		if got := expiredBackups(v, "db", restic.Inventory{Backups: c.list}, newestGoodBackup(v, "db", c.list)); !slices.Equal(got, c.want) {
			t.Errorf("%s: expired = %v, want %v", name, got, c.want)
		}
	}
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
		u := &backupUploader{nodeVolumes: &nodeVolumes{store: volumes.Store{Node: "n1"}},
			uploads: map[string]*upload{"db": {repository: repository, began: 10, retryAt: now.Add(maxUploadRetry)}}}
		if keys := u.plan(v, now); (len(keys) > 0) != c.starts {
			t.Errorf("%s: starts %v, want a start: %t", name, keys, c.starts)
		}
	}
}

func TestDamageAndChangedFilesAreReported(t *testing.T) {
	t.Parallel()
	request, node := existingRepository(t), startCluster(t, "n1")[0]
	mistyped := api.BackupInitRequest{Repository: request.Repository + "/typo", Password: request.Password, NoCreate: true}
	result := node.initBackups(mistyped, "")
	status, err := node.RepositoryStatus(t.Context())
	if _, statErr := os.Stat(mistyped.Repository); !result.Missing || statErr == nil || err != nil || status.Repository != "" {
		t.Fatalf("result = %+v, status = %+v, %v; want no repository and no directory", result, status, err)
	}
	request.NoCreate = true
	node.initBackups(request, "")
	node.addBackedUpVolume()
	old := node.waitForBackups(1, "")[0].ID
	files, _ := filepath.Glob(filepath.Join(request.Repository, "snapshots", old+"*"))
	dir := filepath.Join(node.cfg.VolumeDir, "db")
	if err := errors.Join(os.Chmod(files[0], 0o600), os.Truncate(files[0], 50), os.Symlink("caf\xe9", filepath.Join(dir, "latin1"))); err != nil {
		t.Fatal(err)
	}
	if p, want := node.backUpNow(), restic.RestoreWarning(t.Context(), dir); p.Backup == "" || p.Warning != want {
		t.Errorf("backup = %+v, want it stored with the warning %q", p, want)
	}
	if list, err := node.VolumeBackups(t.Context(), "db"); err != nil || len(list.Backups) != 1 || !strings.Contains(list.Warning, old+" is damaged") {
		t.Errorf("list = %+v, %v; want one backup and a warning about %s", list, err, old)
	}
	if _, err := node.RestoreVolume(t.Context(), "db", api.RestoreRequest{From: old}); !strings.Contains(fmt.Sprint(err), "is damaged") {
		t.Errorf("restore of the damaged backup: %v", err)
	}
	node.waitFor("the status names the damage", func(ctx context.Context) error {
		status, err := node.RepositoryStatus(ctx)
		if err == nil && !strings.Contains(status.Volumes[0].PruneError, "delete it with: rm") {
			err = fmt.Errorf("volumes = %+v", status.Volumes)
		}
		return err
	})
}

func TestRestoreIsImpairedWhileItWritesNothing(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		var progress restoreProgress
		go progress.watch(t.Context(), 7, dir)
		v := &fsm.State{Restores: []fsm.VolumeRestore{{ID: 7, Node: "n1", Phase: fsm.RestoreStaging, Volumes: []fsm.RestoredVolume{{Key: "db"}}}}}
		expect := func(after time.Duration, want int) {
			t.Helper()
			<-time.NewTimer(after).C
			if got := progress.impairments(v); len(got) != want {
				t.Fatalf("impairments = %+v, want %d", got, want)
			}
		}
		expect(restoreStallTimeout-time.Second, 0)
		expect(2*time.Second, 1)
		for before := newestChange(t.Context(), dir); newestChange(t.Context(), dir) == before; { // file times are coarse
			if err := os.WriteFile(filepath.Join(dir, "file"), []byte("x"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		expect(restoreCheckInterval, 0)
		expect(restoreStallTimeout, 1)
		v.Restores[0].Phase = fsm.RestoreFailed
		expect(0, 0)
	})
}
