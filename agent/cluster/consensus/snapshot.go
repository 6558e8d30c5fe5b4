package consensus

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc64"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/hashicorp/raft"
)

const (
	snapshotDir = "snapshots"
	metaFile    = "meta.json"
	stateFile   = "state.bin"
	tmpSuffix   = ".tmp"
	// retainedSnapshots keeps the latest snapshot and the one before it.
	retainedSnapshots = 2
)

// snapshotStore wraps Raft's file snapshot store. It makes snapshots readable only by their owner,
// regardless of the umask, and deletes the remains of snapshots that were interrupted or hit a full
// disk.
type snapshotStore struct {
	*raft.FileSnapshotStore
	dir string
}

func openSnapshots(dir string, log *raftLogger) (*snapshotStore, error) {
	s := &snapshotStore{dir: filepath.Join(dir, snapshotDir)}
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return nil, fmt.Errorf("open snapshots: %w", err)
	}
	if err := s.removeUnfinished(); err != nil {
		return nil, err
	}
	store, err := raft.NewFileSnapshotStoreWithLogger(dir, retainedSnapshots, log.named("snapshot"))
	if err != nil {
		return nil, fmt.Errorf("open snapshots: %w", err)
	}
	s.FileSnapshotStore = store
	return s, nil
}

// removeUnfinished deletes snapshots that were never completed. It must not run while a snapshot is
// being written.
func (s *snapshotStore) removeUnfinished() error {
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return fmt.Errorf("remove unfinished snapshots: %w", err)
	}
	for _, e := range entries {
		if !strings.HasSuffix(e.Name(), tmpSuffix) {
			continue
		}
		if err := os.RemoveAll(filepath.Join(s.dir, e.Name())); err != nil {
			return fmt.Errorf("remove unfinished snapshots: %w", err)
		}
	}
	return nil
}

// Create starts a snapshot in a directory that only its owner can read.
func (s *snapshotStore) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, ci uint64, t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.FileSnapshotStore.Create(v, index, term, c, ci, t)
	if err != nil {
		// The directory may have been created before the disk filled up.
		for _, tmp := range s.unfinishedDirs(term, index) {
			err = errors.Join(err, os.RemoveAll(tmp))
		}
		return nil, err
	}
	tmp := filepath.Join(s.dir, sink.ID()+tmpSuffix)
	for path, mode := range map[string]fs.FileMode{
		s.dir: 0o700, tmp: 0o700, filepath.Join(tmp, metaFile): 0o600, filepath.Join(tmp, stateFile): 0o600,
	} {
		if err := os.Chmod(path, mode); err != nil {
			return nil, errors.Join(fmt.Errorf("restrict snapshot permissions: %w", err), sink.Cancel(), os.RemoveAll(tmp))
		}
	}
	return &cleanupSink{SnapshotSink: sink, tmp: tmp}, nil
}

func (s *snapshotStore) unfinishedDirs(term, index uint64) (paths []string) {
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return nil // the next start removes them
	}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), fmt.Sprintf("%d-%d-", term, index)) && strings.HasSuffix(e.Name(), tmpSuffix) {
			paths = append(paths, filepath.Join(s.dir, e.Name()))
		}
	}
	return paths
}

// newest returns the newest snapshot, or nil.
func (s *snapshotStore) newest() (*raft.SnapshotMeta, error) {
	all, err := s.List()
	if err != nil {
		return nil, fmt.Errorf("list snapshots: %w", err)
	}
	if len(all) == 0 {
		return nil, nil
	}
	return all[0], nil
}

// cleanupSink deletes the files of a failed snapshot. On a full disk they would occupy space that
// the node needs.
type cleanupSink struct {
	raft.SnapshotSink
	tmp string
}

func (s *cleanupSink) Close() error {
	if err := s.SnapshotSink.Close(); err != nil {
		return errors.Join(err, s.remove())
	}
	return nil
}

func (s *cleanupSink) Cancel() error {
	err := s.SnapshotSink.Cancel()
	return errors.Join(err, s.remove())
}

// remove truncates the state file before deleting it. If the file cannot be flushed, Raft leaves it
// open until it is garbage collected, and its space would stay in use until then.
func (s *cleanupSink) remove() error {
	err := os.Truncate(filepath.Join(s.tmp, stateFile), 0)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return errors.Join(err, os.RemoveAll(s.tmp))
}

// verifySnapshots verifies the checksum of every completed snapshot in dir and returns the latest
// one. It writes nothing. Raft itself would skip an unreadable snapshot and use an older one, whose
// following entries may already have been deleted.
func verifySnapshots(dir string) (*raft.SnapshotMeta, error) {
	dir = filepath.Join(dir, snapshotDir)
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read snapshots: %w", err)
	}

	var newest *raft.SnapshotMeta
	for _, e := range entries {
		if !e.IsDir() || strings.HasSuffix(e.Name(), tmpSuffix) {
			continue
		}

		meta, err := verifySnapshot(filepath.Join(dir, e.Name()))
		if err != nil {
			return nil, err
		}
		if newest == nil || meta.Term > newest.Term || (meta.Term == newest.Term && meta.Index > newest.Index) {
			newest = meta
		}
	}

	return newest, nil
}

func verifySnapshot(dir string) (*raft.SnapshotMeta, error) {
	path := filepath.Join(dir, metaFile)
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, corruptError(path, "%v", err)
	}

	var meta struct {
		raft.SnapshotMeta
		CRC []byte
	}
	if err := json.Unmarshal(b, &meta); err != nil {
		return nil, corruptError(path, "%v", err)
	}
	if meta.ID != filepath.Base(dir) || meta.Index == 0 || meta.Term == 0 || meta.Version != 1 {
		return nil, corruptError(path, "invalid metadata: snapshot %q, index %d, term %d, version %d", meta.ID, meta.Index, meta.Term,
			meta.Version)
	}

	path = filepath.Join(dir, stateFile)
	f, err := os.Open(path)
	if err != nil {
		return nil, corruptError(path, "%v", err)
	}
	defer f.Close()

	sum := crc64.New(crc64.MakeTable(crc64.ECMA))
	if _, err := io.Copy(sum, f); err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	if !bytes.Equal(sum.Sum(nil), meta.CRC) {
		return nil, corruptError(path, "checksum mismatch")
	}

	return &meta.SnapshotMeta, nil
}

// restoreInto restores m from a verified snapshot.
func restoreInto(m *fsmAdapter, dir string, meta *raft.SnapshotMeta) error {
	path := filepath.Join(dir, snapshotDir, meta.ID, stateFile)
	f, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("restore snapshot: %w", err)
	}
	defer f.Close()
	if err := m.load(f); err != nil {
		return corruptError(path, "%v", err)
	}
	return nil
}
