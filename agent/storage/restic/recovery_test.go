package restic

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"orch/scripts/testkit/testutil"
)

func nthCopy(n uint64) Snapshot {
	s := sample
	s.Copy, s.At = sample.Copy+n, sample.At.Add(time.Duration(n)*time.Hour)
	return s
}

func snapshotFile(t *testing.T, r Repository, id string) string {
	t.Helper()
	paths, _ := filepath.Glob(filepath.Join(r.Location.Address, "snapshots", id+"*"))
	if len(paths) != 1 {
		t.Fatalf("snapshot %s has the files %v, want one", id, paths)
	}
	return paths[0]
}

func TestDamagedSnapshotsAreNamedAndBlockNoBackup(t *testing.T) {
	t.Parallel()
	r, volume := newRepository(t), newVolume(t)
	var ids []string
	for n, size := range []int64{50, 0, 200} {
		ids = append(ids, backUp(t, r, volume, nthCopy(uint64(n))).ID)
		path := snapshotFile(t, r, ids[n])
		must(t, errors.Join(os.Chmod(path, 0o600), os.Truncate(path, size)))
	}
	// The node that stored them has good copies in its cache.
	if inventory, err := r.Inventory(t.Context(), "db"); err != nil || len(inventory.Backups) > 0 || inventory.Damage == nil {
		t.Fatalf("inventory = %+v, %v; want damage and no backup", inventory, err)
	}
	if r.CheckSnapshot(t.Context(), ids[0]) == nil {
		t.Error("CheckSnapshot accepted a damaged snapshot")
	}
	r.StateDir = t.TempDir()
	good := backUp(t, r, volume, nthCopy(3))
	must(t, r.CheckSnapshot(t.Context(), good.ID))
	for _, id := range slices.Sorted(slices.Values(ids)) {
		inventory, err := r.Inventory(t.Context(), "db")
		what, command, _ := strings.Cut(fmt.Sprint(inventory.Damage), "delete it with: ")
		if err != nil || len(inventory.Backups) != 1 || !strings.Contains(what, id) {
			t.Fatalf("inventory = %+v, %v; want the good backup, and damage to %s", inventory, err, id)
		}
		must(t, exec.CommandContext(t.Context(), "sh", "-c", command).Run())
	}
	must(t, r.Prune(t.Context()))
	expectRestore(t, r, good, volume)
}

func TestOnlyADamagedSnapshotIsToBeDeleted(t *testing.T) {
	const long = "bb1c4eb46be58ad76a1c7cdaf53966a7edf74cd67bbc775c21a8eaadd52710ab"
	for _, c := range []struct {
		warning        string
		damaged, other bool
	}{
		{"could not load snapshot bb1c4eb4: load <snapshot/bb1c4eb46b>: invalid data returned", true, false},
		{`Ignoring "` + long + `": failed to load snapshot bb1c4eb4: LoadRaw(<snapshot/bb1c4eb46b>): invalid data returned`, true, false},
		{`Ignoring "` + long + `": failed to load snapshot bb1c4eb4: open /r/snapshots/bb: permission denied`, false, true},
		{"could not load snapshot bb1c4eb4: open /r/snapshots/bb: no such file or directory", false, false},
	} {
		damaged, other := skippedSnapshots(c.warning + "\n")
		if slices.Equal(damaged, []string{"bb1c4eb4"}) != c.damaged || (other != nil) != c.other {
			t.Errorf("%s: damaged = %v, other = %v", c.warning, damaged, other)
		}
	}
	bucket := Repository{Location: Location{Address: "s3:https://s3.example.com/backups/orch"}}
	if err := bucket.damageError([]string{long}); !strings.HasSuffix(err.Error(), "aws s3 rm s3://backups/orch/snapshots/"+long+" --endpoint-url https://s3.example.com") {
		t.Errorf("advice for a bucket: %v", err)
	}
}

func FuzzRepositoryReports(f *testing.F) {
	f.Add(`[{"id":"0123456789","tags":["incomplete=db","snapshot=01234567"]},{"id":"01234567ab","tags":["volume=db","cluster=c","series=1","copy=1"]}]`)
	f.Add("could not load snapshot bb1c4eb4: invalid data returned")
	f.Fuzz(func(t *testing.T, text string) {
		damaged, _ := skippedSnapshots(text)
		if slices.ContainsFunc(damaged, func(id string) bool { return len(id) != ShortID }) {
			t.Errorf("damaged = %q, want short IDs", damaged)
		}
		if inventory, _ := parseInventory([]byte(text), "db"); len(inventory.Leftovers) > 0 && !strings.Contains(text, "ncomplete") && !strings.Contains(text, `\u`) {
			t.Errorf("leftovers = %q without a marker", inventory.Leftovers)
		}
	})
}

func TestForgetFailsIfTheSnapshotStays(t *testing.T) {
	t.Parallel()
	r, volume := newRepository(t), newVolume(t)
	s := backUp(t, r, volume, sample)
	path := snapshotFile(t, r, s.ID)
	must(t, errors.Join(os.Chmod(path, 0o600), os.Truncate(path, 50)))
	r.StateDir = t.TempDir()
	// restic skips this one, and exits with 0.
	if err := r.Forget(t.Context(), []string{s.ID}); err == nil || !exists(path) {
		t.Errorf("Forget = %v, want an error about the snapshot that stays", err)
	}
}

func TestForgetGivesUpOnAFileThatCannotBeDeleted(t *testing.T) {
	t.Parallel()
	r := newRepository(t)
	s := backUp(t, r, newVolume(t), sample)
	path := snapshotFile(t, r, s.ID)
	if err := unix.Mount(path, path, "", unix.MS_BIND, ""); err != nil {
		testutil.Missing(t, "needs root")
	}
	defer unix.Unmount(path, unix.MNT_DETACH)
	if err := r.Forget(t.Context(), []string{s.ID}); !errors.Is(err, errRetries) || countLocks(r) != 0 {
		t.Errorf("Forget = %v with %d locks left, want errRetries and none", err, countLocks(r))
	}
}

func TestMarkedSnapshotIsNoBackup(t *testing.T) {
	t.Parallel()
	r, volume := newRepository(t), newVolume(t)
	good, incomplete := backUp(t, r, volume, nthCopy(0)), backUp(t, r, volume, nthCopy(1))
	must(t, r.markIncomplete(t.Context(), "db", incomplete.ID))
	// The marker stays until the snapshot is gone.
	for round, want := range []int{1, 1, 0} {
		inventory, err := r.Inventory(t.Context(), "db")
		if err != nil || len(inventory.Backups) != 1 || !strings.HasPrefix(inventory.Backups[0].ID, good.ID) || len(inventory.Leftovers) != want ||
			round == 0 && !strings.HasPrefix(inventory.Leftovers[0], incomplete.ID) {
			t.Fatalf("round %d: inventory = %+v, %v; want backup %s, and %d leftovers", round, inventory, err, good.ID, want)
		}
		must(t, r.Forget(t.Context(), inventory.Leftovers))
	}
}

func TestMarkerOutlivesAnUnreadableSnapshot(t *testing.T) {
	t.Parallel()
	r := newRepository(t)
	incomplete := backUp(t, r, newVolume(t), sample)
	must(t, r.markIncomplete(t.Context(), "db", incomplete.ID))
	path := snapshotFile(t, r, incomplete.ID)
	must(t, errors.Join(os.Chmod(path, 0o600), os.Truncate(path, 50)))
	if inventory, err := r.Inventory(t.Context(), "db"); err != nil || inventory.Damage == nil || len(inventory.Leftovers) > 0 {
		t.Errorf("inventory = %+v, %v; want the damage, and nothing to delete", inventory, err)
	}
}

func TestSnapshotFileIsRemovedByItsShortID(t *testing.T) {
	t.Parallel()
	r, volume := newRepository(t), newVolume(t)
	kept, expired := snapshotFile(t, r, backUp(t, r, volume, nthCopy(0)).ID), snapshotFile(t, r, backUp(t, r, volume, nthCopy(1)).ID)
	if err := r.removeSnapshotFiles(t.Context(), []string{filepath.Base(expired)[:ShortID]}); err != nil || exists(expired) || !exists(kept) {
		t.Errorf("error = %v; want only %s removed", err, expired)
	}
}

func TestOnlyTheRepositoryCountsAsFull(t *testing.T) {
	directory, bucket := Repository{Location: Location{Address: "/mnt/r"}}, Repository{Location: Location{Address: "s3:https://s3.example.com/b"}}
	for _, c := range []struct {
		r    Repository
		line string
		full bool
	}{
		{directory, "Fatal: unable to save snapshot: write /mnt/r/data/3f/3f7a-tmp-1: disk quota exceeded", true},
		{directory, "Fatal: unable to save snapshot: write /tmp/restic-temp-pack-1: no space left on device", false},
		{bucket, "Save(<data/3f7a>) returned error, retrying after 1s: client.PutObject: Storage backend has reached its minimum free drive threshold.", true},
		{bucket, "Fatal: client.PutObject: Access Denied.", false},
	} {
		if got := c.r.fullReason(c.line); (got != "") != c.full {
			t.Errorf("%s: reason = %q, want full = %t", c.line, got, c.full)
		}
	}
}

// The warning is compared with what the installed restic does.
func TestRestoreWarningNamesWhatChanges(t *testing.T) {
	t.Parallel()
	r, volume, restored := newRepository(t), newVolume(t), filepath.Join(t.TempDir(), "new")
	if warning := RestoreWarning(t.Context(), volume); warning != "" {
		t.Errorf("warning = %q for ordinary files", warning)
	}
	const size, target, attribute = 32 << 20, "caf\xe9", "user.caf\xe9"
	must(t, errors.Join(os.WriteFile(volume+"/holes", nil, 0o600), os.Truncate(volume+"/holes", size), os.Symlink(target, volume+"/latin1"),
		os.WriteFile(volume+"/tagged", nil, 0o600)))
	hasAttribute := unix.Setxattr(volume+"/tagged", attribute, []byte("x"), 0) == nil
	must(t, r.Restore(t.Context(), backUp(t, r, volume, sample), restored, 0))
	var st unix.Stat_t
	must(t, unix.Stat(restored+"/holes", &st))
	link, _ := os.Readlink(restored + "/latin1")
	_, attributeErr := unix.Getxattr(restored+"/tagged", attribute, nil)
	warning := RestoreWarning(t.Context(), volume)
	for name, changed := range map[string]bool{"holes": st.Blocks*512 >= size, "latin1": link != target, "tagged": hasAttribute && attributeErr != nil} {
		if strings.Contains(warning, name) != changed {
			t.Errorf("%s has changed: %t, but the warning is %q", name, changed, warning)
		}
	}
}
