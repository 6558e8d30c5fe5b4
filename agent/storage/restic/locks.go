package restic

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"orch/agent/lib/disk"
)

const (
	// lockLifetime is the age at which restic takes a lock for stale. A running restic renews its
	// lock every five minutes.
	lockLifetime = 30 * time.Minute
	// startedDir has a file for each restic that this node started and that may have left a lock.
	startedDir = "started"
	// lockAttempts limits how often a command is tried while the repository is locked. The waits
	// between the attempts double, and add up to about a minute.
	lockAttempts  = 7
	firstLockWait = time.Second
)

type lock struct {
	Time     time.Time `json:"time"`
	Hostname string    `json:"hostname"`
	PID      int       `json:"pid"`
}

func (r Repository) startedFile(pid int) string {
	return filepath.Join(r.StateDir, startedDir, strconv.Itoa(pid))
}

// recordStart notes that the process is this node's, until forget is called. Without the note, a
// lock that it leaves merely takes longer to remove.
func (r Repository) recordStart(pid int, args []string) (forget func()) {
	if slices.Contains(args, "--no-lock") {
		return func() {}
	}
	entries, _ := os.ReadDir(filepath.Join(r.StateDir, startedDir))
	for _, entry := range entries {
		old, _ := strconv.Atoi(entry.Name())
		if info, err := entry.Info(); err == nil && time.Since(info.ModTime()) > lockLifetime && !processExists(old) {
			_ = os.Remove(r.startedFile(old))
		}
	}
	_ = os.WriteFile(r.startedFile(pid), nil, 0o600)
	_ = disk.SyncDir(filepath.Join(r.StateDir, startedDir)) // the lock survives a power cut
	return func() { _ = os.Remove(r.startedFile(pid)) }
}

// removeOwnStaleLocks removes the locks of restics that were killed on this node. No other node can
// tell that they are stale, so none could delete backups until they expire.
func (r Repository) removeOwnStaleLocks(ctx context.Context) {
	entries, _ := os.ReadDir(filepath.Join(r.StateDir, startedDir))
	hasEnded := func(entry os.DirEntry) bool {
		pid, _ := strconv.Atoi(entry.Name())
		return !processExists(pid)
	}
	if slices.ContainsFunc(entries, hasEnded) {
		_ = r.removeStaleLocks(ctx) // otherwise they expire
	}
}

func processExists(pid int) bool { return pid <= 0 || syscall.Kill(pid, 0) != syscall.ESRCH }

// runLocking runs a command that locks the repository. It removes stale locks, and waits a limited
// time for live ones.
func (r Repository) runLocking(ctx context.Context, in invocation) error {
	for attempt, wait := 1, firstLockWait; ; attempt, wait = attempt+1, 2*wait {
		err := r.run(ctx, in)
		if !errors.Is(err, ErrLocked) || attempt == lockAttempts {
			return err
		}
		if unlockErr := r.removeStaleLocks(ctx); unlockErr != nil {
			return fmt.Errorf("%w; %w", err, unlockErr)
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(wait/2 + rand.N(wait)):
		}
	}
}

// removeStaleLocks runs `restic unlock` if that would remove a lock and is safe.
//
// That command judges a recent lock with this machine's host name by sending SIGHUP to its PID. It
// would remove the live lock of another machine with the same name, and signal an unrelated process
// that has the PID by now. So each such lock must be from a restic that this node started, and
// that is gone.
func (r Repository) removeStaleLocks(ctx context.Context) error {
	hostname, err := os.Hostname()
	if err != nil {
		return err
	}

	ids, err := r.query(ctx, "list", "locks", "--no-lock", "--quiet")
	if err != nil {
		return err
	}

	stale := false
	for id := range strings.FieldsSeq(string(ids)) {
		var l lock
		text, err := r.query(ctx, "cat", "lock", id, "--no-lock", "--quiet")
		if err != nil || json.Unmarshal(text, &l) != nil {
			return nil // it was removed or renewed meanwhile, so its owner is running
		}

		_, notStartedHere := os.Stat(r.startedFile(l.PID))
		switch {
		case time.Since(l.Time) > lockLifetime:
			stale = true
		case l.Hostname != hostname:
		case notStartedHere != nil || processExists(l.PID):
			return nil
		default:
			stale = true
		}
	}

	if !stale {
		return nil
	}

	return r.run(ctx, invocation{args: []string{"unlock"}})
}
