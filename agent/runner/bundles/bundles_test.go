package bundles

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func skipNothing(string, fs.DirEntry) bool { return false }

func writeTree(t *testing.T) string {
	dir := filepath.Join(t.TempDir(), "conf")
	must(t, os.MkdirAll(filepath.Join(dir, "sub", "empty"), 0o755))
	must(t, os.WriteFile(filepath.Join(dir, "sub", "run.sh"), []byte("run"), 0o755))
	must(t, os.Chmod(filepath.Join(dir, "sub", "run.sh"), 0o755|fs.ModeSetuid))
	must(t, os.WriteFile(filepath.Join(dir, "key"), []byte("secret"), 0o600))
	must(t, os.Symlink("/etc/hostname", filepath.Join(dir, "link")))
	return dir
}

// newStores returns the stores of nodes that download from each other and share one state.
func newStores(t testing.TB, count int) ([]*Store, *atomic.Pointer[fsm.State]) {
	var stores []*Store
	view, state := new(atomic.Pointer[fsm.State]), &fsm.State{ClusterID: "c"}
	for i := range count {
		state.Nodes = append(state.Nodes, fsm.Node{ID: fmt.Sprint(i)})
		stores = append(stores, NewStore(Config{Dir: filepath.Join(t.TempDir(), "bundles"), Node: fmt.Sprint(i), View: view.Load,
			Logger: slog.New(slog.DiscardHandler),
			Download: func(_ context.Context, node, digest string) (io.ReadCloser, error) {
				return stores[node[0]-'0'].Open(digest)
			}}))
	}
	view.Store(state)
	return stores, view
}

func TestCopyHasContentModesAndLinks(t *testing.T) {
	archive, err := Pack(writeTree(t), KeepOwners, skipNothing)
	must(t, err)
	stores, _ := newStores(t, 2)
	must(t, stores[0].Put(Digest(archive), bytes.NewReader(archive)))
	dest := filepath.Join(t.TempDir(), "copy")
	if p, err := stores[1].Extract(t.Context(), Digest(archive), dest, time.Time{}); err != nil || !p.Private {
		t.Fatalf("Extract = %v, %v, want a private bundle", p, err)
	}
	if again, err := Pack(dest, KeepOwners, skipNothing); err != nil || !bytes.Equal(again, archive) {
		t.Errorf("the copy has another archive than its source (%v)", err)
	}
	for file, want := range map[string]fs.FileMode{dest + "/sub/run.sh": 0o755, dest + "/key": 0o600, stores[1].path(Digest(archive)): 0o600} {
		if info, err := os.Stat(file); err != nil || info.Mode() != want {
			t.Errorf("%s: %v, %v, want mode %v", file, info, err, want)
		}
	}
	must(t, os.WriteFile(dest+"/key", []byte("changed"), 0o600))
	_, err = stores[1].Extract(t.Context(), Digest(archive), dest, time.Time{})
	if content, _ := os.ReadFile(dest + "/key"); err != nil || string(content) != "changed" {
		t.Errorf("after a second Extract the copy has %q (%v), want it unchanged", content, err)
	}
}

func TestDigestFollowsContentOnly(t *testing.T) {
	digest := func(dir string) string {
		archive, err := Pack(dir, KeepOwners, func(_ string, e fs.DirEntry) bool { return e.Name() == "skipped" })
		must(t, err)
		return Digest(archive)
	}
	a, b := writeTree(t), writeTree(t)
	must(t, os.Chtimes(b+"/key", time.Time{}, time.Unix(1, 0)))
	must(t, os.WriteFile(b+"/skipped", nil, 0o644))
	if digest(a) != digest(b) {
		t.Error("the same content has two digests")
	}
	must(t, os.WriteFile(b+"/key", []byte("Secret"), 0o600))
	if digest(a) == digest(b) {
		t.Error("a changed file has not changed the digest")
	}
	must(t, os.Truncate(b+"/key", MaxSize))
	if _, err := Pack(b, KeepOwners, skipNothing); !errors.Is(err, ErrTooLarge) {
		t.Errorf("Pack of a large file = %v, want ErrTooLarge", err)
	}
}

func archiveOf(headers ...tar.Header) []byte {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, h := range headers {
		w.WriteHeader(&h)
	}
	w.Close()
	return archive.Bytes()
}

func invalidArchives() map[string][]byte {
	root := tar.Header{Typeflag: tar.TypeDir, Name: rootName}
	link := tar.Header{Typeflag: tar.TypeSymlink, Name: "content/link", Linkname: ".."}
	return map[string][]byte{
		"empty":          archiveOf(),
		"not tar":        []byte("text"),
		"link as root":   archiveOf(tar.Header{Typeflag: tar.TypeSymlink, Name: rootName, Linkname: "/"}),
		"parent":         archiveOf(root, tar.Header{Name: "content/../x"}),
		"absolute":       archiveOf(root, tar.Header{Name: "/x"}),
		"through a link": archiveOf(root, link, tar.Header{Name: "content/link/x"}),
		"over a link":    archiveOf(root, link, tar.Header{Name: "content/link"}),
		"hard link":      archiveOf(root, tar.Header{Typeflag: tar.TypeLink, Name: "content/x", Linkname: "x"}),
		"device":         archiveOf(root, tar.Header{Typeflag: tar.TypeChar, Name: "content/x"}),
		"setuid":         archiveOf(root, tar.Header{Name: "content/x", Mode: 0o4755}),
		"setgid file":    archiveOf(root, tar.Header{Name: "content/x", Mode: 0o2755}),
	}
}

func TestPutRefusesInvalidArchives(t *testing.T) {
	stores, _ := newStores(t, 1)
	for name, archive := range invalidArchives() {
		if err := stores[0].Put(Digest(archive), bytes.NewReader(archive)); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: Put = %v, want ErrInvalid", name, err)
		}
	}
	for _, digest := range []string{Digest(nil), "../x"} {
		if err := stores[0].Put(digest, bytes.NewReader(EmptyDirectory())); !errors.Is(err, ErrInvalid) {
			t.Errorf("Put with the digest %s = %v, want ErrInvalid", digest, err)
		}
	}
	if left, _ := os.ReadDir(stores[0].cfg.Dir); len(left) > 0 {
		t.Errorf("the store has %v, want nothing", left)
	}
}

func TestPutLeavesDiskSpaceFree(t *testing.T) {
	stores, _ := newStores(t, 1)
	put := func() error { return stores[0].Put(Digest(EmptyDirectory()), bytes.NewReader(EmptyDirectory())) }
	stores[0].reserved.Add(1 << 60)
	if err := put(); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("Put on a full disk = %v, want ENOSPC", err)
	}
	stores[0].reserved.Add(-1 << 60)
	if err := put(); err != nil || stores[0].reserved.Load() != diskReserve {
		t.Errorf("Put = %v and %d bytes are reserved, want %d", err, stores[0].reserved.Load(), diskReserve)
	}
}

func FuzzExtract(f *testing.F) {
	f.Add(EmptyDirectory())
	for _, archive := range invalidArchives() {
		f.Add(archive)
	}
	f.Fuzz(func(t *testing.T, archive []byte) {
		parent := t.TempDir()
		dir := filepath.Join(parent, "staging")
		must(t, os.Mkdir(dir, 0o700))
		extract(bytes.NewReader(archive), dir, time.Unix(1, 0))
		must(t, os.RemoveAll(filepath.Join(dir, rootName)))
		must(t, os.Remove(dir)) // fails unless everything was below rootName
		must(t, os.Remove(parent))
	})
}

func TestDamagedArchiveIsDownloadedAgain(t *testing.T) {
	stores, _ := newStores(t, 2)
	digest, dest := Digest(EmptyDirectory()), filepath.Join(t.TempDir(), "copy")
	if _, err := stores[0].Extract(t.Context(), digest, dest, time.Time{}); !errors.Is(err, ErrMissing) {
		t.Fatalf("Extract of an unknown bundle = %v, want ErrMissing", err)
	}
	for _, s := range stores {
		must(t, s.Put(digest, bytes.NewReader(EmptyDirectory())))
	}
	must(t, os.WriteFile(stores[0].path(digest), []byte("damaged"), 0o600))
	if _, err := stores[0].Extract(t.Context(), digest, dest, time.Time{}); !errors.Is(err, ErrInvalid) {
		t.Fatalf("Extract of a damaged bundle = %v, want ErrInvalid", err)
	}
	_, err := stores[0].Extract(t.Context(), digest, dest, time.Time{})
	must(t, err)
}

func TestStoresFollowTheRevisions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stores, view := newStores(t, 2)
		old, unused := EmptyDirectory(), archiveOf(tar.Header{Name: rootName})
		for _, archive := range [][]byte{old, unused} {
			must(t, stores[0].Put(Digest(archive), bytes.NewReader(archive)))
		}
		empty, state := view.Load(), *view.Load()
		state.Services = []fsm.Service{{Revisions: []fsm.Revision{{Spec: appspec.Spec{Bundles: []appspec.Bundle{{Digest: Digest(old)}}}}, {}}}}
		view.Store(&state)
		for _, s := range stores {
			go s.Run(t.Context())
		}
		expectAfter := func(d time.Duration, want ...int) {
			t.Helper()
			time.Sleep(d + time.Second)
			synctest.Wait()
			var got []int
			for _, s := range stores {
				entries, _ := os.ReadDir(s.cfg.Dir)
				got = append(got, len(entries))
			}
			if !slices.Equal(got, want) {
				t.Fatalf("bundles per node = %v, want %v", got, want)
			}
		}
		expectAfter(syncInterval, 2, 1)
		expectAfter(gracePeriod, 1, 1)
		view.Store(empty)
		expectAfter(gracePeriod/2, 1, 1)
		expectAfter(gracePeriod, 0, 0)
	})
}
