package datadir

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"orch/fsm"
	"orch/scripts/testkit/testutil"
)

func TestUnusableDirectoryIsRejected(t *testing.T) {
	loose := filepath.Join(t.TempDir(), "loose")
	if err := os.Mkdir(loose, 0o755); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(loose); !errors.Is(err, ErrUnusable) || !strings.Contains(err.Error(), "chmod 0700") {
		t.Errorf("a directory that others can read: %v", err)
	}
	dir := filepath.Join(t.TempDir(), "data")
	f := openDir(t, dir)
	if _, err := Open(dir); !errors.Is(err, ErrUnusable) || !strings.Contains(err.Error(), "another orchd") {
		t.Errorf("a directory in use: %v", err)
	}
	if _, ok, err := f.ReadIdentity("n1"); ok || err != nil {
		t.Errorf("a new directory has an identity: %v, %v", ok, err)
	}
	if err := f.SaveIdentity(Identity{ClusterID: "c", NodeID: "n1"}); err != nil {
		t.Fatal(err)
	}
	if id, ok, err := f.ReadIdentity("n1"); !ok || err != nil || id.ClusterID != "c" {
		t.Errorf("identity %+v, %v, %v", id, ok, err)
	}
	if _, _, err := f.ReadIdentity("n2"); !errors.Is(err, ErrUnusable) || !strings.Contains(err.Error(), "--node-id n1") {
		t.Errorf("another node's directory: %v", err)
	}
	if err := os.WriteFile(filepath.Join(dir, IdentityFile), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, _, err := f.ReadIdentity("n1"); !errors.Is(err, ErrUnusable) || !strings.Contains(err.Error(), IdentityFile) {
		t.Errorf("a broken identity: %v", err)
	}
}

// The owner of the directory or of a key file could replace the keys.
func TestDirectoryOfAnotherUserIsRejected(t *testing.T) {
	if os.Geteuid() != 0 {
		testutil.Missing(t, "chown needs root")
	}
	dir := filepath.Join(t.TempDir(), "data")
	f := openDir(t, dir)
	if _, err := f.ClusterKey(true); err != nil {
		t.Fatal(err)
	}
	f.Close()
	key := filepath.Join(dir, ClusterKeyFile)
	owned := func(path string, uid int) {
		t.Helper()
		if err := os.Chown(path, uid, 0); err != nil {
			t.Fatal(err)
		}
	}
	owned(key, 65534)
	f = openDir(t, dir)
	if err := f.CheckPermissions(); !errors.Is(err, ErrUnusable) || !strings.Contains(fmt.Sprint(err), "chown 0 "+key) {
		t.Errorf("a key of another user: %v", err)
	}
	f.Close()
	owned(key, 0)
	owned(dir, 65534)
	if _, err := Open(dir); !errors.Is(err, ErrUnusable) || !strings.Contains(err.Error(), "chown 0 "+dir) {
		t.Errorf("a directory of another user: %v", err)
	}
	owned(dir, 0)
	if err := openDir(t, dir).CheckPermissions(); err != nil {
		t.Error(err)
	}
}

func TestViewIsPersisted(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	f := openDir(t, dir)
	if v, err := f.LoadView(); v != nil || err != nil {
		t.Fatalf("a new directory has a view: %v, %v", v, err)
	}
	store := fsm.NewStore()
	ctx, cancel := context.WithCancel(t.Context())
	kept := make(chan error, 1)
	go func() { kept <- f.PersistViews(ctx, store, slog.New(slog.DiscardHandler)) }()
	applyCommand(t, store, 1, fsm.PutNode{Node: fsm.Node{ID: "n1", RaftAddr: "r", APIAddr: "a"}})
	testutil.WaitFor(t, "the view is saved", func() bool {
		v, err := f.LoadView()
		return err == nil && v != nil && len(v.Nodes) == 1
	})
	cancel()
	if err := <-kept; err != nil {
		t.Error(err)
	}
	if left, _ := filepath.Glob(filepath.Join(dir, "*.tmp")); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
	if err := os.WriteFile(filepath.Join(dir, ViewFile), []byte("orchsnp1garbage"), 0o600); err != nil {
		t.Fatal(err)
	}
	if v, err := f.LoadView(); v != nil || !errors.Is(err, fsm.ErrSnapshot) {
		t.Errorf("a broken view: %v, %v", v, err)
	}
}

func TestSetAsideLosesNothing(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	f := openDir(t, dir)
	for round := 1; round <= 2; round++ { // it joins again, and leaves again
		if err := f.SaveIdentity(Identity{ClusterID: "0123456789", NodeID: "n1"}); err != nil {
			t.Fatal(err)
		}
		if err := os.MkdirAll(filepath.Join(dir, "snapshots", "s"), 0o700); err != nil {
			t.Fatal(err)
		}
		if _, err := f.SetAside("0123456789"); err != nil {
			t.Fatal(err)
		}
		if _, ok, err := f.ReadIdentity("n1"); ok || err != nil {
			t.Errorf("still a member: %v, %v", ok, err)
		}
		if kept, err := filepath.Glob(filepath.Join(dir, "left-01234567-*", IdentityFile)); err != nil || len(kept) != round {
			t.Errorf("after leaving %d times: %v, %v", round, kept, err)
		}
	}
}

func applyCommand(t *testing.T, s *fsm.Store, index uint64, c fsm.Command) any {
	t.Helper()
	data, err := fsm.Encode(int64(index)*1000, c)
	if err != nil {
		t.Fatal(err)
	}
	result := s.Apply(index, 1, data)
	if err, ok := result.(error); ok {
		t.Fatalf("%T: %v", c, err)
	}
	return result
}

func openDir(t *testing.T, dir string) *Dir {
	t.Helper()
	f, err := Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return f
}

func TestOnlyNewDirectoriesAllowForeignPorts(t *testing.T) {
	d, err := Open(filepath.Join(t.TempDir(), "data"))
	if err != nil {
		t.Fatal(err)
	}
	marker := filepath.Join(d.Path, ForeignPortsFile)
	if err := errors.Join(os.Remove(marker), d.SaveIdentity(Identity{ClusterID: "c", NodeID: "n1"})); err != nil {
		t.Fatal(err)
	}
	_, err = d.SetAsideForRejoin("c")
	if err := errors.Join(err, d.Close()); err != nil {
		t.Fatal(err)
	}
	if d, err = Open(d.Path); err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	if _, err := os.Stat(marker); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("stat %s after a reset = %v, want it to stay absent", marker, err)
	}
}
