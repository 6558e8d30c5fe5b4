package agent

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"orch/agent/api"
	"orch/agent/storage/restic"
	"orch/scripts/testkit/testutil"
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
	testutil.SlowTier(t)
	t.Parallel()
	disk := t.TempDir()
	if err := syscall.Mount("tmpfs", disk, "tmpfs", 0, "size=4m"); err != nil {
		testutil.Missing(t, "needs root")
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
	// This overlaps the prune. restic 0.14 waits 100 s for a lock file that is deleted just as it reads it.
	node.timeout = 10 * testTimeout
	node.wantRestored(node.restoreVolume(api.RestoreRequest{From: newest, As: "old"}))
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
