package consensus

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	bbolterrors "go.etcd.io/bbolt/errors"

	"orch/agent/lib/disk"
)

const (
	dbFile = "raft.db"
	// lockTimeout limits the wait for another daemon's lock on raft.db. By default bbolt waits
	// forever.
	lockTimeout = time.Second
)

func corruptError(path, format string, args ...any) error {
	return fmt.Errorf("%w: %s: %s; if the other nodes are healthy, run 'orchd reset' to resync this node from them; otherwise restore the directory from a backup",
		ErrCorrupt, path, fmt.Sprintf(format, args...))
}

func boltOptions() *bbolt.Options {
	return &bbolt.Options{
		Timeout:        lockTimeout,
		NoFreelistSync: true, // saves one page write per append; the list is rebuilt on open
		FreelistType:   bbolt.FreelistMapType,
	}
}

func readOnlyBoltOptions() *bbolt.Options {
	options := boltOptions()
	options.ReadOnly = true
	return options
}

// openError distinguishes a locked file and an invalid file from other bbolt errors.
func openError(path string, err error) error {
	switch {
	case errors.Is(err, bbolterrors.ErrTimeout):
		return fmt.Errorf("%w: %s is open in another orchd; stop that process, or choose another directory with --data-dir", ErrInUse, path)
	case errors.Is(err, bbolterrors.ErrInvalid), errors.Is(err, bbolterrors.ErrVersionMismatch), errors.Is(err, bbolterrors.ErrChecksum):
		return corruptError(path, "%v", err)
	default:
		return fmt.Errorf("open %s: %w", path, err)
	}
}

// createDB creates an empty raft.db atomically, so an interrupted start never leaves a zero-length
// or partial file.
func createDB(dir string) error {
	path := filepath.Join(dir, dbFile)
	tmp := path + ".new"
	if err := os.Remove(tmp); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("create %s: %w", path, err)
	}
	db, err := raftboltdb.New(raftboltdb.Options{Path: tmp, BoltOptions: boltOptions()})
	if err != nil {
		return fmt.Errorf("create %s: %w", path, err)
	}
	if err := db.Close(); err != nil {
		return fmt.Errorf("create %s: %w", path, err)
	}
	if err := os.Rename(tmp, path); err != nil {
		return fmt.Errorf("create %s: %w", path, err)
	}
	return syncDir(dir)
}

func syncDir(dir string) error {
	if err := disk.SyncStrict(dir); err != nil {
		return fmt.Errorf("sync %s: %w", dir, err)
	}
	return nil
}

// openDB opens a raft.db that has passed verifyDB.
func openDB(dir string) (*raftboltdb.BoltStore, error) {
	path := filepath.Join(dir, dbFile)
	db, err := raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: boltOptions()})
	if err != nil {
		return nil, openError(path, err)
	}
	return db, nil
}

// verifyDB reads all of raft.db and returns the total size of its entries, or an error that
// describes the damage. It writes nothing. Opening a damaged file for writing would modify it and
// could crash the process: bbolt panics on its own goroutines, and reading a page beyond the end of
// a truncated file causes a memory fault.
func verifyDB(dir string, snap *raft.SnapshotMeta, verifyCommand func([]byte) error) (live int64, err error) {
	path := filepath.Join(dir, dbFile)
	info, err := os.Stat(path)
	if err != nil {
		return 0, fmt.Errorf("open %s: %w", path, err)
	}
	if info.Size() == 0 {
		return 0, corruptError(path, "the file is empty")
	}
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil {
			err = corruptError(path, "%v", r)
		}
	}()

	db, err := bbolt.Open(path, 0o600, readOnlyBoltOptions())
	if err != nil {
		return 0, openError(path, err)
	}
	defer db.Close()

	err = db.View(func(tx *bbolt.Tx) error {
		if tx.Size() > info.Size() {
			return corruptError(path, "the file is truncated: it has %d of %d bytes", info.Size(), tx.Size())
		}

		conf, logs := tx.Bucket([]byte("conf")), tx.Bucket([]byte("logs"))
		if conf == nil || logs == nil {
			return corruptError(path, "the file is not a Raft log")
		}

		term, err := verifyConf(path, conf)
		if err != nil {
			return err
		}

		live, err = verifyLog(path, logs, term, snap, verifyCommand)
		return err
	})

	return live, err
}

func verifyConf(path string, conf *bbolt.Bucket) (term uint64, err error) {
	err = conf.ForEach(func(k, v []byte) error {
		switch string(k) {
		case keyCurrentTerm, keyLastVoteTerm:
			if len(v) != 8 {
				return corruptError(path, "%s has %d bytes, expected 8", k, len(v))
			}
		}
		if string(k) == keyCurrentTerm {
			term = binary.BigEndian.Uint64(v)
		}
		return nil
	})
	return term, err
}

// verifyLog decodes every entry. After the latest snapshot, the log must have no gaps or damaged commands,
// and terms must not decrease. Before it, a follower that received a snapshot may have a gap.
func verifyLog(
	path string, logs *bbolt.Bucket, term uint64, snap *raft.SnapshotMeta, verifyCommand func([]byte) error,
) (live int64, err error) {
	var floor uint64 // the last index that the snapshot covers
	if snap != nil {
		floor = snap.Index
	}

	next, lastTerm := floor+1, uint64(0)
	c := logs.Cursor()
	for k, v := c.First(); k != nil; k, v = c.Next() {
		if len(k) != 8 {
			return 0, corruptError(path, "an entry has a key of %d bytes", len(k))
		}

		live += int64(len(k) + len(v))
		index := binary.BigEndian.Uint64(k)
		var l raft.Log
		if err := codec.NewDecoderBytes(v, &codec.MsgpackHandle{}).Decode(&l); err != nil {
			return 0, corruptError(path, "entry %d: %v", index, err)
		}
		if l.Index != index || l.Term == 0 || l.Term > term {
			return 0, corruptError(path, "entry %d has index %d and term %d, but the current term is %d", index, l.Index, l.Term, term)
		}

		if index <= floor {
			continue
		}
		if index != next || l.Term < lastTerm {
			return 0, corruptError(path, "entries are missing: found entry %d of term %d, expected entry %d", index, l.Term, next)
		}
		next, lastTerm = index+1, l.Term

		if l.Type == raft.LogCommand && verifyCommand != nil {
			if err := verifyCommand(l.Data); err != nil {
				return 0, corruptError(path, "entry %d: %v", index, err)
			}
		}
	}

	return live, nil
}

// dropConflict deletes a follower's entries from the snapshot's last index onward if the entry at
// that index has a different term than the snapshot. Those entries were never committed. Raft omits
// this step (rule 7 of InstallSnapshot), so it rejects all later entries and receives the snapshot
// again forever (hashicorp/raft#697).
func dropConflict(d diskStore, snap *raft.SnapshotMeta) (dropped bool, err error) {
	conflict, err := hasConflict(d, snap)
	if err != nil || !conflict {
		return false, err
	}
	last, err := d.LastIndex()
	if err != nil {
		return false, fmt.Errorf("read raft.db: %w", err)
	}
	if err := d.DeleteRange(snap.Index, last); err != nil {
		return false, fmt.Errorf("delete entries %d to %d, which conflict with a snapshot: %w", snap.Index, last, err)
	}
	return true, nil
}

func hasConflict(d diskStore, snap *raft.SnapshotMeta) (bool, error) {
	if snap == nil {
		return false, nil
	}
	var l raft.Log
	err := d.GetLog(snap.Index, &l)
	if errors.Is(err, raft.ErrLogNotFound) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("read entry %d: %w", snap.Index, err)
	}
	return l.Term != snap.Term, nil
}
