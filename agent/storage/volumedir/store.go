// Package volumedir owns a node's volume directory: the volumes in it, their markers, the copies
// that are staged for a move or an import, and the directories that were set aside.
//
// It guarantees that a container mounts a recorded volume only if the marker has the record's
// epoch and count, that a volume with data is never created again, and that nothing is deleted unless the
// replicated state says that it was removed or replaced. Every step may be interrupted and
// repeated, also by another node that shares the directory. It never reads the files in a volume.
package volumedir

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"orch/agent/lib/disk"
	"orch/fsm"
	"orch/fsm/appspec"
)

// Directories next to the volumes. No volume's name starts with a dot.
const (
	markersDir  = ".markers"
	incomingDir = ".incoming"
	previousDir = ".previous"
	probeDir    = ".probe"
	// bindLinksDir has the symbolic links through which the engine mounts volumes under SELinux.
	bindLinksDir = ".binds"
)

var (
	// ErrMissing means that the data of a volume are not on this node. An operator must investigate.
	ErrMissing = errors.New("its data are missing")
	// ErrNotYet means that a volume cannot be mounted until the state or the disk has caught up.
	ErrNotYet = errors.New("volume is not ready")
)

// Store is the volume directory of one node.
type Store struct {
	Dir  string
	Node string
}

// Path is the directory of the volume with that key.
func (s Store) Path(key string) string { return filepath.Join(s.Dir, key) }

// Staging is the directory of everything that is staged under a name; see fsm.VolumeRecord.Incoming.
func (s Store) Staging(incoming string) string { return filepath.Join(s.Dir, incomingDir, incoming) }

// Staged is where the copy of one volume is staged.
func (s Store) Staged(incoming, key string) string { return filepath.Join(s.Staging(incoming), key) }

// Stage creates the staging directory and makes sure that it survives a power failure.
func (s Store) Stage(incoming string) error {
	if err := os.MkdirAll(s.Staging(incoming), 0o700); err != nil {
		return err
	}
	return errors.Join(disk.SyncDir(filepath.Join(s.Dir, incomingDir)), disk.SyncDir(s.Dir))
}

// Sync makes sure that the names of the staged copies survive a power failure.
func (s Store) Sync(incoming string) error { return disk.SyncDir(s.Staging(incoming)) }

// Bounds of the space that a copy leaves free, in bytes: the Raft log is on the same disk by default.
const (
	minReserve = 64 << 20
	maxReserve = 1 << 30
)

// Reserve is the space that a copy has to leave free: a twentieth of the disk, within bounds.
func (s Store) Reserve() int64 {
	fs, err := disk.Stat(s.Dir)
	if err != nil {
		return maxReserve
	}
	return min(max(fs.Total/20, minReserve), maxReserve)
}

// Room is the space that copies may take: what is free beyond Reserve, and none without inodes.
func (s Store) Room() (int64, error) {
	createErr := os.MkdirAll(s.Dir, 0o700) // a new node may lack it
	fs, statErr := disk.Stat(s.Dir)
	if err := cmp.Or(createErr, statErr); err != nil {
		return 0, fmt.Errorf("measure the free space of %s: %w", s.Dir, err)
	}
	if disk.CheckInodes(s.Dir) != nil {
		return 0, nil
	}
	return max(0, fs.Available-s.Reserve()), nil
}

// Prepare returns nil if a container of that spec and number may mount its volumes on this node.
func (s Store) Prepare(v *fsm.State, spec appspec.Spec, number int) error {
	for _, volume := range spec.Volumes {
		key := volume.Key(number)
		record, recorded := v.Volume(key)
		switch {
		case s.removalPending(v, key):
			return fmt.Errorf("%w: the previous data of %s are being removed", ErrNotYet, key)
		case !recorded:
		case record.Frozen():
			return fmt.Errorf("%w: %s is %s", ErrNotYet, key, record.FrozenReason())
		default:
			if err := s.Open(v, record); err != nil {
				return err
			}
		}
	}
	return nil
}

// Open returns nil if Path is the directory of the record's epoch, or may be created for that
// epoch. It first installs a staged copy, or adopts an existing directory, if the record allows it.
func (s Store) Open(v *fsm.State, r fsm.VolumeRecord) error {
	if r.Node == "" || !v.SameLocation(r.Node, s.Node) {
		return fmt.Errorf("%w: %s is not on node %s", ErrNotYet, r.Key, s.Node)
	}
	if s.removalPending(v, r.Key) {
		return fmt.Errorf("%w: the previous data of %s are being removed", ErrNotYet, r.Key)
	}
	err := s.withLock(func() error {
		if err := s.open(v, r); err != nil {
			return err
		}
		return s.CheckCount(v.ClusterID, r)
	})
	if err != nil {
		return fmt.Errorf("volume %s: %w", r.Key, err)
	}
	return nil
}

func (s Store) open(v *fsm.State, r fsm.VolumeRecord) error {
	epoch, err := s.readEpoch(v.ClusterID, r.Key)
	switch {
	case err != nil:
		return err
	case epoch > v.Applied: // written by a node that shares the directory and knows more
		return fmt.Errorf("%w: its directory has epoch %d, newer than this node's state", ErrNotYet, epoch)
	case r.Incoming != "" && dirExists(s.Staged(r.Incoming, r.Key)):
		return s.install(v.ClusterID, r, epoch)
	case r.State != fsm.VolumeNew && !dirExists(s.Path(r.Key)):
		return fmt.Errorf("%w: %s does not exist", ErrMissing, s.Path(r.Key))
	case epoch == r.Epoch:
		return nil
	case r.State == fsm.VolumeReady || r.Incoming != "":
		return fmt.Errorf("%w: %s has epoch %d, not %d", ErrMissing, s.Path(r.Key), epoch, r.Epoch)
	}
	return s.writeMarker(v.ClusterID, r.Key, r.Epoch)
}

// install puts a staged copy in place. The rename comes last, so that an interrupted install is
// repeated, and the marker never describes the old directory.
func (s Store) install(cluster string, r fsm.VolumeRecord, oldEpoch uint64) error {
	if dirExists(s.Path(r.Key)) {
		expiry := expiryOf(r, oldEpoch)
		if isEmpty(s.Path(r.Key)) {
			expiry = keepOneDay
		}
		if err := s.setAside(r.Key, expiry); err != nil {
			return err
		}
	}
	if err := s.writeMarker(cluster, r.Key, r.Epoch); err != nil {
		return err
	}
	if err := os.Rename(s.Staged(r.Incoming, r.Key), s.Path(r.Key)); err != nil {
		return err
	}
	return errors.Join(disk.SyncDir(s.Dir), s.Sync(r.Incoming))
}

func (s Store) removalPending(v *fsm.State, key string) bool {
	for _, dir := range v.DirectoriesOf(key) {
		if dir.Remove != 0 && dir.Node == s.Node {
			return true
		}
	}
	return false
}

// marker is the file .markers/KEY. It is outside the volume, where no container can change it.
type marker struct {
	Cluster string `json:"cluster"`
	Epoch   uint64 `json:"epoch"`
	// Count is nil in the marker of an older release.
	Count *fsm.VolumeCount `json:"count,omitempty"`
}

// readEpoch reads a marker. It is 0 if there is none for this cluster.
func (s Store) readEpoch(cluster, key string) (uint64, error) {
	m, err := s.readMarker(cluster, key)
	return m.Epoch, err
}

// readMarker returns the zero marker if there is none for this cluster.
func (s Store) readMarker(cluster, key string) (marker, error) {
	content, err := os.ReadFile(filepath.Join(s.Dir, markersDir, key))
	if errors.Is(err, fs.ErrNotExist) {
		return marker{}, nil
	}
	var m marker
	if err != nil || json.Unmarshal(content, &m) != nil || m.Cluster != cluster {
		return marker{}, err
	}
	return m, nil
}

// writeMarker begins an epoch, with a count of 0.
func (s Store) writeMarker(cluster, key string, epoch uint64) error {
	return s.saveMarker(key, marker{cluster, epoch, &fsm.VolumeCount{At: time.Now().UnixMilli()}})
}

func (s Store) saveMarker(key string, m marker) error {
	content, err := json.Marshal(m)
	if err != nil {
		return err
	}
	if err := disk.WriteAtomically(filepath.Join(s.Dir, markersDir, key), content); err != nil {
		return err
	}
	return disk.SyncDir(s.Dir)
}

// withLock runs f while no other goroutine or node changes markers or renames volumes.
func (s Store) withLock(f func() error) error {
	dir := filepath.Join(s.Dir, markersDir)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}

	lock, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer lock.Close()

	for {
		err := unix.Flock(int(lock.Fd()), unix.LOCK_EX)
		if err == nil {
			break
		}
		if !errors.Is(err, unix.EINTR) {
			return fmt.Errorf("lock %s: %w", dir, err)
		}
	}

	// A child process between fork and exec has the descriptor too, so closing is not enough.
	defer unix.Flock(int(lock.Fd()), unix.LOCK_UN)

	return f()
}

// dirExists follows a symbolic link: an operator may have put a volume on another disk that way.
func dirExists(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

// isEmpty is false for a directory that cannot be read.
func isEmpty(path string) bool {
	dir, err := os.Open(path)
	if err != nil {
		return false
	}
	defer dir.Close()
	_, err = dir.Readdirnames(1)
	return errors.Is(err, io.EOF)
}
