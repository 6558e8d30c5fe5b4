package volumedir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"orch/agent/lib/disk"
	"orch/fsm"
	"orch/fsm/appspec"
)

// expiry is how long a directory that was set aside is kept. It is the last part of the directory's
// name. A directory with any other ending, such as a standby copy, is kept forever.
type expiry string

const (
	deleteNow   expiry = "removed"
	keepOneDay  expiry = "replaced"
	keepForever expiry = "kept"
)

const (
	// KeepReplaced is how long the old copy of a volume stays after a move, an import or a restore.
	KeepReplaced = 24 * time.Hour
	// setAsideTimeFormat is the format of the time in the name of a directory that was set aside.
	setAsideTimeFormat = "20060102T150405.000000000Z"
)

// setAside renames a volume to .previous/KEY_TIME_EXPIRY.
func (s Store) setAside(key string, until expiry) error {
	return s.setPathAside(s.Path(key), key, until)
}

func (s Store) setPathAside(path, key string, until expiry) error {
	dir := filepath.Join(s.Dir, previousDir)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	name := key + "_" + time.Now().UTC().Format(setAsideTimeFormat) + "_" + string(until)
	if err := os.Rename(path, filepath.Join(dir, name)); err != nil {
		return err
	}
	return errors.Join(disk.SyncDir(dir), disk.SyncDir(s.Dir))
}

// Sweep deletes what has been set aside for long enough, staged and standby copies that nothing needs, and
// the seeds and links of removed volumes. It can take as long as deleting a volume does.
func (s Store) Sweep(v *fsm.State, now time.Time) error {
	return errors.Join(
		s.sweepStandby(v),
		s.sweep(previousDir, func(e fs.DirEntry) bool { return isExpired(e.Name(), now) }),
		s.sweep(incomingDir, func(e fs.DirEntry) bool { return !isStagingInUse(v, e.Name()) && isAbandoned(v, e, now) }),
		s.sweep(seedsDir, func(e fs.DirEntry) bool {
			_, _, isKey := appspec.ParseVolumeKey(e.Name())
			return isKey && s.isRemoved(v, s.Path(e.Name()))
		}),
		s.sweep(bindLinksDir, func(e fs.DirEntry) bool {
			target, err := os.Readlink(filepath.Join(s.Dir, bindLinksDir, e.Name()))
			return err == nil && s.isRemoved(v, target)
		}),
	)
}

// isRemoved reports whether a path below Dir is gone for good. One that has the name of an existing volume
// or service may only be about to be replaced.
func (s Store) isRemoved(v *fsm.State, path string) bool {
	for name := range strings.SplitSeq(strings.TrimPrefix(path, s.Dir), "/") {
		_, isVolume := v.Volume(name)
		if _, isService := v.Service(name); isVolume || isService {
			return false
		}
	}
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}

func (s Store) sweep(dir string, unneeded func(fs.DirEntry) bool) error {
	entries, err := os.ReadDir(filepath.Join(s.Dir, dir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		if unneeded(e) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(s.Dir, dir, e.Name())))
		}
	}
	return err
}

func isExpired(name string, now time.Time) bool {
	parts := strings.Split(name, "_")
	if len(parts) != 3 {
		return false
	}
	at, err := time.Parse(setAsideTimeFormat, parts[1])
	if err != nil {
		return false
	}
	switch expiry(parts[2]) {
	case deleteNow:
		return true
	case keepOneDay:
		return now.Sub(at) >= KeepReplaced
	}
	return false
}

// isAbandoned reports whether the state will never refer to a staged copy that it does not refer to
// now. A move, a restore or a preview's copy is in the state before it begins. An import is recorded
// only afterwards, so its copy is kept for a day.
func isAbandoned(v *fsm.State, staged fs.DirEntry, now time.Time) bool {
	if kind, id, _ := strings.Cut(staged.Name(), "-"); kind == "move" || kind == "restore" || kind == "preview" {
		index, err := strconv.ParseUint(id, 10, 64)
		return err == nil && index <= v.Applied
	}
	info, err := staged.Info()
	return err == nil && now.Sub(info.ModTime()) >= KeepReplaced
}
