package restic

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

func countLocks(r Repository) int {
	names, _ := filepath.Glob(filepath.Join(r.Location.Address, "locks", "????????????????????????????????????????????????????????????????"))
	return len(names)
}

// holdLock starts a restic as if r had, which keeps a lock until kill is called.
func holdLock(t *testing.T, r Repository) (kill func()) {
	t.Helper()
	before := countLocks(r)
	cmd := exec.Command(program, "backup", "--stdin")
	cmd.Env = r.environment(os.Environ(), t.TempDir())
	_, err := cmd.StdinPipe()
	must(t, err)
	wait, err := testutil.Start(cmd)
	must(t, err)
	must(t, os.MkdirAll(filepath.Join(r.StateDir, startedDir), 0o700))
	r.recordStart(cmd.Process.Pid, nil)
	killed := false
	kill = func() {
		if !killed {
			killed = true
			cmd.Process.Kill()
			wait()
		}
	}
	t.Cleanup(kill)
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(2 * time.Minute); countLocks(r) == before; <-tick.C {
		if time.Now().After(deadline) {
			t.Fatal("restic created no lock")
		}
	}
	return kill
}

func TestOnlyStaleLocksAreRemoved(t *testing.T) {
	t.Parallel()
	r := newRepository(t)
	expectLocks := func(by Repository, when string, want int) {
		t.Helper()
		if must(t, by.removeStaleLocks(t.Context())); countLocks(r) != want {
			t.Fatalf("%s: %d locks, want %d", when, countLocks(r), want)
		}
	}
	kill := holdLock(t, r)
	if err := r.run(t.Context(), invocation{args: []string{"prune"}}); !errors.Is(err, ErrLocked) {
		t.Fatalf("prune during a backup: %v, want ErrLocked", err)
	}
	expectLocks(r, "while restic runs", 1)

	kill()
	// To a machine with the same host name, a live lock looks just like this one.
	sameName := r
	sameName.StateDir = t.TempDir()
	expectLocks(sameName, "on another node", 1)
	if must(t, r.Prune(t.Context())); countLocks(r) != 0 {
		t.Errorf("%d locks after a prune, want none", countLocks(r))
	}
}

func TestBackupAndRestoreRemoveLockOfKilledRestic(t *testing.T) {
	t.Parallel()
	r, volume := newRepository(t), newVolume(t)
	holdLock(t, r)()
	stored := backUp(t, r, volume, sample)
	if countLocks(r) != 0 {
		t.Errorf("%d locks after the backup, want none", countLocks(r))
	}
	holdLock(t, r)()
	if expectRestore(t, r, stored, volume); countLocks(r) != 0 {
		t.Errorf("%d locks after the restore, want none", countLocks(r))
	}
}

func TestRestoreNeedsNoLock(t *testing.T) {
	t.Parallel()
	r, volume := newRepository(t), newVolume(t)
	stored := backUp(t, r, volume, sample)
	// This holds an exclusive lock while it reads the new password.
	fifo := filepath.Join(volume, "fifo")
	cmd := exec.Command(program, "key", "passwd", "--new-password-file", fifo)
	cmd.Env = r.environment(os.Environ(), t.TempDir())
	wait, err := testutil.Start(cmd)
	must(t, err)
	writer, err := os.OpenFile(fifo, os.O_WRONLY, 0) // returns when restic reads
	must(t, err)
	defer writer.Close()
	cmd.Process.Kill()
	wait()
	if err := r.run(t.Context(), invocation{args: []string{"backup", volume}}); !errors.Is(err, ErrLocked) {
		t.Fatalf("backup with an exclusive lock: %v, want ErrLocked", err)
	}
	expectRestore(t, r, stored, volume)
}
