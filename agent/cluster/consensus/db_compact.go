package consensus

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"go.etcd.io/bbolt"
)

const (
	// compactMinSize is the size below which raft.db is never compacted. The log that the profiles
	// retain stays well below it with commands of 200 bytes.
	compactMinSize = 64 << 20
	// compactRatio is the ratio of file size to live data above which the file consists mostly of
	// free pages left by a burst. bbolt reuses them but never returns them to the file system.
	compactRatio = 4
	// compactTxSize limits how much one transaction of the copy holds in memory.
	compactTxSize = 1 << 20
)

// needsCompaction reports whether raft.db is much larger than its live data.
func needsCompaction(dir string, live int64) bool {
	info, err := os.Stat(filepath.Join(dir, dbFile))
	return err == nil && info.Size() > compactMinSize && info.Size() > compactRatio*live
}

// compactDB atomically replaces raft.db with a copy that has no free pages. It runs before the file
// is opened for writing, and the caller must have exclusive use of the directory.
func compactDB(dir string) (err error) {
	path := filepath.Join(dir, dbFile)
	tmp := path + ".new"
	defer func() {
		if err != nil {
			err = fmt.Errorf("compact %s: %w", path, errors.Join(err, os.RemoveAll(tmp)))
		}
	}()

	if err := os.RemoveAll(tmp); err != nil {
		return err
	}

	from, err := bbolt.Open(path, 0o600, readOnlyBoltOptions())
	if err != nil {
		return err
	}
	defer from.Close()

	to, err := bbolt.Open(tmp, 0o600, boltOptions())
	if err != nil {
		return err
	}

	err = bbolt.Compact(to, from, compactTxSize)
	if err == nil {
		err = to.Sync()
	}
	if err := errors.Join(err, to.Close()); err != nil {
		return err
	}
	if err := os.Rename(tmp, path); err != nil {
		return err
	}

	return syncDir(dir)
}
