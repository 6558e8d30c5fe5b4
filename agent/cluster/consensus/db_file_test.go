package consensus

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc64"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"orch/scripts/testkit/testutil"

	"go.etcd.io/bbolt"
)

// newNodeWithHistory returns a closed node whose directory holds commands, a snapshot and further
// commands.
func newNodeWithHistory(t *testing.T) (*testCluster, *testNode) {
	c := newCluster(t, 1, nil)
	s := c.leader()
	for i := range 20 {
		c.propose(fmt.Sprint(i))
	}
	if err := s.raft.Load().Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
	for i := range 20 {
		c.propose(fmt.Sprint("late ", i))
	}
	s.close(t)
	return c, s
}

// readTree returns the content of every file below dir.
func readTree(t *testing.T, dir string) map[string]string {
	t.Helper()
	all := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			all[path] = "directory"
			return err
		}
		b, err := os.ReadFile(path)
		all[path] = string(b)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func findFile(t *testing.T, dir, name string) string {
	t.Helper()
	for path := range readTree(t, dir) {
		if filepath.Base(path) == name {
			return path
		}
	}
	t.Fatalf("no %s in %s", name, dir)
	return ""
}

func rewriteFile(t *testing.T, path string, edit func([]byte) []byte) {
	t.Helper()
	b, err := os.ReadFile(path)
	if err == nil {
		err = os.WriteFile(path, edit(b), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// editDB changes raft.db through bbolt, so that the file's structure stays valid.
func editDB(t *testing.T, path string, edit func(*bbolt.Tx) error) {
	t.Helper()
	db, err := bbolt.Open(path, 0o600, nil)
	if err == nil {
		err = errors.Join(db.Update(edit), db.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
}

// corruption is one way in which a data directory can be damaged.
type corruption struct {
	file  string // the file that the error must name
	apply func(path string)
}

// corruptions returns the ways to damage a directory from newNodeWithHistory.
func corruptions(t *testing.T) map[string]corruption {
	half := func(b []byte) []byte { return b[:len(b)/2] }
	noise := func(from int) func([]byte) []byte {
		return func(b []byte) []byte {
			for i := from; i < len(b); i++ {
				b[i] = byte(i * 7)
			}
			return b
		}
	}
	page := os.Getpagesize()
	edit := func(change func(*bbolt.Tx) error) func(string) {
		return func(path string) { editDB(t, path, change) }
	}
	write := func(change func([]byte) []byte) func(string) {
		return func(path string) { rewriteFile(t, path, change) }
	}
	remove := func(path string) { must(t, os.Remove(path)) }
	return map[string]corruption{
		"empty":               {dbFile, write(func([]byte) []byte { return nil })},
		"truncated":           {dbFile, write(half)},
		"only meta pages":     {dbFile, write(func(b []byte) []byte { return b[:2*page] })},
		"truncated meta page": {dbFile, write(func(b []byte) []byte { return b[:100] })},
		"noise":               {dbFile, write(noise(0))},
		"noise in pages":      {dbFile, write(noise(2 * page))},
		"text":                {dbFile, write(func([]byte) []byte { return bytes.Repeat([]byte("hello\n"), 5000) })},
		"missing":             {dbFile, remove},
		"foreign database": {dbFile, edit(func(tx *bbolt.Tx) error {
			return tx.DeleteBucket([]byte("logs"))
		})},
		"missing entry": {dbFile, edit(func(tx *bbolt.Tx) error {
			c := tx.Bucket([]byte("logs")).Cursor()
			c.Last()
			c.Prev()
			return c.Delete()
		})},
		"garbled entry": {dbFile, edit(func(tx *bbolt.Tx) error {
			b := tx.Bucket([]byte("logs"))
			k, _ := b.Cursor().Last()
			return b.Put(bytes.Clone(k), []byte{0xc1, 0xff})
		})},
		"outdated term": {dbFile, edit(func(tx *bbolt.Tx) error {
			return tx.Bucket([]byte("conf")).Put([]byte(keyCurrentTerm), make([]byte, 8))
		})},
		"short term": {dbFile, edit(func(tx *bbolt.Tx) error {
			return tx.Bucket([]byte("conf")).Put([]byte(keyLastVoteTerm), []byte{1})
		})},
		"flipped bit":               {stateFile, write(func(b []byte) []byte { b[len(b)/2] ^= 1; return b })},
		"truncated snapshot":        {stateFile, write(half)},
		"missing snapshot state":    {stateFile, remove},
		"missing snapshot metadata": {metaFile, remove},
		"garbled snapshot metadata": {metaFile, write(noise(0))},
		"snapshot that the state machine rejects": {stateFile, func(p string) {
			rewriteFile(t, p, func([]byte) []byte { return []byte("{") })
			rewriteFile(t, filepath.Join(filepath.Dir(p), metaFile), func(b []byte) []byte { return withChecksumOf(t, b, []byte("{")) })
		}},
	}
}

func TestOpenRejectsDamagedDirectoryWithoutModifyingIt(t *testing.T) {
	for name := range corruptions(t) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { checkOpenRejects(t, corruptions(t)[name]) })
		})
	}
}

func checkOpenRejects(t *testing.T, damage corruption) {
	c, s := newNodeWithHistory(t)
	cfg := c.config(s.cfg.ID)
	must(t, os.CopyFS(cfg.Dir, os.DirFS(s.cfg.Dir)))
	path := findFile(t, cfg.Dir, damage.file)
	damage.apply(path)
	before := readTree(t, cfg.Dir)
	n, err := Open(cfg, &listMachine{})
	if err == nil {
		n.Close(t.Context())
		t.Fatal("Open succeeded, want ErrCorrupt")
	}
	if !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), path) {
		t.Errorf("Open = %v, want ErrCorrupt naming %s", err, path)
	}
	after := readTree(t, cfg.Dir)
	for path, want := range before {
		if got, ok := after[path]; !ok || got != want {
			t.Errorf("%s was modified", path)
		}
	}
	if len(after) != len(before) {
		t.Errorf("the directory has %d files, want %d as before", len(after), len(before))
	}
	// The original opens, so the damage is the only reason for the error.
	c.reopen(s)
	testutil.WaitFor(t, "the log is replayed", func() bool { return s.state.has("late 19") && s.state.has("0") })
}

func withChecksumOf(t *testing.T, meta, state []byte) []byte {
	var m map[string]any
	must(t, json.Unmarshal(meta, &m))
	m["CRC"] = binary.BigEndian.AppendUint64(nil, crc64.Checksum(state, crc64.MakeTable(crc64.ECMA)))
	b, err := json.Marshal(m)
	must(t, err)
	return b
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A burst leaves free pages in raft.db, and the next start returns them to the file system.
func TestOpenCompactsSparseDatabase(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := newNodeWithHistory(t)
		path := filepath.Join(s.cfg.Dir, dbFile)
		db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoSync: true})
		must(t, err)
		must(t, db.Update(func(tx *bbolt.Tx) error {
			b, err := tx.CreateBucket([]byte("burst"))
			for i := 0; err == nil && i < 5*compactMinSize/4/MaxCommand; i++ {
				err = b.Put([]byte(fmt.Sprint(i)), make([]byte, MaxCommand))
			}
			return err
		}))
		must(t, db.Update(func(tx *bbolt.Tx) error { return tx.DeleteBucket([]byte("burst")) }))
		must(t, db.Close())
		info, err := os.Stat(path)
		must(t, err)
		if info.Size() <= compactMinSize {
			t.Fatalf("raft.db has only %d bytes, too few to be compacted", info.Size())
		}
		c.reopen(s)
		testutil.WaitFor(t, "the log is replayed", func() bool { return s.state.has("late 19") && s.state.has("0") })
		if size := s.Status().DBBytes; size > compactMinSize/8 {
			t.Errorf("raft.db still has %d bytes", size)
		}
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("mode = %v, %v; want 0600", info.Mode(), err)
		}
	})
}

func TestOpenRejectsDirectoryInUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		s := c.leader()
		cfg := c.config(s.cfg.ID)
		cfg.Dir = s.cfg.Dir
		n, err := Open(cfg, &listMachine{})
		if err == nil {
			n.Close(t.Context())
			t.Fatal("a second Open succeeded, want ErrInUse")
		}
		if !errors.Is(err, ErrInUse) || !strings.Contains(err.Error(), filepath.Join(cfg.Dir, dbFile)) {
			t.Fatalf("got %v, want ErrInUse naming raft.db", err)
		}
		c.propose("still working")
	})
}

func TestFilesAreAccessibleOnlyToOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := syscall.Umask(0)
		defer syscall.Umask(old)
		c := newEmptyCluster(t)
		cfg := c.config("n1")
		cfg.Dir = filepath.Join(cfg.Dir, "data")
		s := c.open(cfg)
		c.nodes = append(c.nodes, s)
		must(t, s.Bootstrap(timeoutCtx(t, testTimeout)))
		c.propose("x")
		must(t, s.raft.Load().Snapshot().Error())
		seen := map[string]bool{}
		must(t, filepath.WalkDir(cfg.Dir, func(path string, d fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			info, err := d.Info()
			if err == nil && info.Mode().Perm()&0o077 != 0 {
				t.Errorf("%s has mode %v", path, info.Mode())
			}
			seen[d.Name()] = true
			return err
		}))
		if !seen[stateFile] || !seen[metaFile] || !seen[dbFile] {
			t.Fatalf("files = %v, want raft.db and a snapshot", seen)
		}
	})
}

func TestOpenRemovesUnfinishedSnapshots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := newNodeWithHistory(t)
		unfinished := filepath.Join(s.cfg.Dir, snapshotDir, "9-99-1"+tmpSuffix)
		must(t, os.MkdirAll(unfinished, 0o700))
		must(t, os.WriteFile(filepath.Join(unfinished, stateFile), []byte("half"), 0o600))
		c.reopen(s)
		if _, err := os.Stat(unfinished); !errors.Is(err, fs.ErrNotExist) {
			t.Fatalf("Stat of the unfinished snapshot = %v, want it to be removed", err)
		}
		testutil.WaitFor(t, "the state is restored", func() bool { return s.state.has("late 19") })
	})
}

func TestSnapshotOnFullDiskFreesItsSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if os.Geteuid() != 0 {
			testutil.Missing(t, "mounting a small disk requires root; TestFailedSnapshotLeavesNothing covers the cleanup")
		}
		c := newCluster(t, 1, func(_ int, cfg *Config) { mountSmallDisk(t, cfg.Dir) })
		s := c.leader()
		for i := range 10 { // 640 KiB in the log, and as much again in a snapshot
			c.propose(fmt.Sprint(i, strings.Repeat("x", MaxCommand-10)))
			if s.Status().Fenced {
				t.Fatal("the disk is full too early")
			}
		}
		ballast := filepath.Join(s.cfg.Dir, "ballast")
		fillDisk(t, ballast)
		if err := s.raft.Load().Snapshot().Error(); err == nil || !strings.Contains(err.Error(), "no space left") {
			t.Fatalf("Snapshot on a full disk = %v, want ENOSPC", err)
		}
		left, err := os.ReadDir(s.snaps.dir)
		must(t, err)
		if len(left) != 0 {
			t.Fatalf("left behind: %v", left)
		}
		must(t, os.Remove(ballast))
		must(t, s.raft.Load().Snapshot().Error())
		c.propose("still working")
	})
}

func TestFailedSnapshotLeavesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		s := c.leader()
		c.propose("x")
		sink, err := s.snaps.Create(1, 2, 1, s.raft.Load().GetConfiguration().Configuration(), 1, s.trans)
		must(t, err)
		if _, err := sink.Write(make([]byte, 10000)); err != nil {
			t.Fatal(err)
		}
		must(t, sink.Cancel())
		left, err := os.ReadDir(s.snaps.dir)
		must(t, err)
		if len(left) != 0 {
			t.Fatalf("left behind: %v", left)
		}
	})
}
