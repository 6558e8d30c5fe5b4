package volumedir

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"

	"orch/agent/lib/disk"
	"orch/fsm"
)

// A standby copy is in .standby/CLUSTER/NODE/KEY/SLOT/KEY. The two slots alternate, so that the last
// good copy is never written to. The copies of another cluster are never deleted: they may be all
// that is left of it.
const (
	standbyDir = ".standby"
	// standbyIDFile holds the ID of the copy in a slot. It exists only while that copy is complete.
	standbyIDFile = ".id"
	standbySlots  = 2
)

// ErrBusy means that a slot is being read or written.
var ErrBusy = errors.New("the standby copy is in use")

// StandbySlot is a locked slot. The lock also holds against another process, as during a handover.
type StandbySlot struct {
	path, key string
	lock      *os.File
}

// Dir is the top directory of the copy. Its last element is the volume's key.
func (s *StandbySlot) Dir() string { return filepath.Join(s.path, s.key) }

// StateDir is for volumecopy.ReceiveOptions.
func (s *StandbySlot) StateDir() string { return filepath.Join(s.path, ".state") }

// Complete records that Dir, which must have been synced, is the copy with that ID.
func (s *StandbySlot) Complete(id uint64) error {
	if err := disk.WriteAtomically(filepath.Join(s.path, standbyIDFile), strconv.AppendUint(nil, id, 10)); err != nil {
		return err
	}
	return disk.SyncDir(s.path)
}

// Release unlocks the slot. It may be called more than once.
func (s *StandbySlot) Release() {
	// A child process between fork and exec has the descriptor too, so closing is not enough.
	_ = unix.Flock(int(s.lock.Fd()), unix.LOCK_UN)
	s.lock.Close()
}

func (s Store) standbyRoot(cluster string) string {
	return filepath.Join(s.Dir, standbyDir, url.PathEscape(cluster), url.PathEscape(s.Node))
}

func (s Store) slotPath(cluster, key string, slot int) string {
	return filepath.Join(s.standbyRoot(cluster), key, strconv.Itoa(slot))
}

// lockSlot must be called within withLock, so that no slot is renamed between the open and the lock.
func lockSlot(path, key string, how int) (*StandbySlot, error) {
	lock, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(lock.Fd()), how|unix.LOCK_NB); err != nil {
		lock.Close()
		if errors.Is(err, unix.EWOULDBLOCK) {
			return nil, ErrBusy
		}
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	return &StandbySlot{path, key, lock}, nil
}

// readStandbyID returns 0 if a slot has no complete copy.
func readStandbyID(path string) (uint64, error) {
	content, err := os.ReadFile(filepath.Join(path, standbyIDFile))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	id, _ := strconv.ParseUint(string(content), 10, 64)
	return id, err
}

// HasStandby reports whether this node has a complete copy on its disk.
func (s Store) HasStandby(cluster, key string, c fsm.StandbyCopy) (bool, error) {
	path := s.slotPath(cluster, key, c.Slot)
	id, err := readStandbyID(path)
	return id == c.ID && dirExists(filepath.Join(path, key)), err
}

// ReadStandby keeps a copy from being written to or deleted until it is released. It returns ErrMissing
// if the node does not have that copy.
func (s Store) ReadStandby(cluster, key string, c fsm.StandbyCopy) (slot *StandbySlot, err error) {
	err = s.withLock(func() error {
		switch has, err := s.HasStandby(cluster, key, c); {
		case err != nil:
			return err
		case !has:
			return ErrMissing
		}
		slot, err = lockSlot(s.slotPath(cluster, key, c.Slot), key, unix.LOCK_SH)
		return err
	})
	return slot, err
}

// ReadSlot is like ReadStandby, for whichever complete copy a slot has. It returns ErrBusy while the
// slot is being written.
func (s Store) ReadSlot(cluster, key string, number int) (slot *StandbySlot, err error) {
	err = s.withLock(func() error {
		slot, err = lockSlot(s.slotPath(cluster, key, number), key, unix.LOCK_SH)
		return err
	})
	if errors.Is(err, fs.ErrNotExist) {
		return nil, ErrMissing
	}
	if err != nil {
		return nil, err
	}
	if id, err := readStandbyID(slot.path); err != nil || id == 0 || !dirExists(slot.Dir()) {
		slot.Release()
		return nil, cmp.Or(err, ErrMissing)
	}
	return slot, nil
}

// WriteStandby locks the slot of a copy in progress and marks it as incomplete. It returns ErrBusy
// while an earlier copy in that slot is being read.
func (s Store) WriteStandby(cluster, key string, run fsm.StandbyRun) (slot *StandbySlot, err error) {
	path := s.slotPath(cluster, key, run.Slot)
	err = s.withLock(func() error {
		if err := os.MkdirAll(path, 0o700); err != nil {
			return err
		}
		slot, err = lockSlot(path, key, unix.LOCK_EX)
		return err
	})
	if err != nil {
		return nil, err
	}
	if err := s.invalidate(path, run.ID); err != nil {
		slot.Release()
		return nil, err
	}
	return slot, nil
}

// invalidate removes the ID of a slot for the copy with the given ID, and syncs the slot's path.
func (s Store) invalidate(path string, id uint64) error {
	switch present, err := readStandbyID(path); {
	case err != nil:
		return err
	case present >= id: // the caller's state is old, so the copy may be the last good one
		return fmt.Errorf("%w: %s already has copy %d", fsm.ErrVolumeConflict, path, present)
	}

	// A process that was killed in Complete has left a temporary file.
	leftovers, _ := fs.Glob(os.DirFS(path), ".*.tmp") // the pattern is valid
	for _, name := range append(leftovers, standbyIDFile) {
		if err := os.Remove(filepath.Join(path, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}

	for dir := path; ; dir = filepath.Dir(dir) {
		if err := disk.SyncDir(dir); err != nil || dir == filepath.Clean(s.Dir) {
			return err
		}
	}
}

// sweepStandby sets aside the copies that the state no longer assigns to this node.
func (s Store) sweepStandby(v *fsm.State) error {
	entries, err := os.ReadDir(s.standbyRoot(v.ClusterID))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		if v.HoldsCheckpoint(s.Node, e.Name()) {
			continue
		}

		b, _ := v.BackupRecord(e.Name())
		if keepErr := s.KeepStandby(v.ClusterID, b); keepErr != nil {
			if !errors.Is(keepErr, ErrBusy) {
				err = errors.Join(err, keepErr)
			}
			continue
		}

		_, _, declared := v.BackupOwner(e.Name())
		// The next attempt continues with what a failed one has copied.
		if b.Standby.Node != s.Node && b.Run.To != s.Node && (b.FailedOn != s.Node || !declared) {
			err = errors.Join(err, s.withLock(func() error { return s.discardStandby(v, e.Name()) }))
		}
	}
	return err
}

func (s Store) discardStandby(v *fsm.State, key string) error {
	for i := range standbySlots {
		slot, err := lockSlot(s.slotPath(v.ClusterID, key, i), key, unix.LOCK_EX)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			continue
		case errors.Is(err, ErrBusy):
			return nil
		case err != nil:
			return err
		}
		id, err := readStandbyID(slot.path)
		slot.Release()
		if err != nil || id > v.Applied { // it was made after this state was read
			return err
		}
	}
	return s.setPathAside(filepath.Join(s.standbyRoot(v.ClusterID), key), key, deleteNow)
}
