package docker

import (
	"archive/tar"
	"bytes"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/agent/lib/filecopy"
	"orch/agent/runner/engine"
)

// copyIn writes a file of this name and content to dest, and returns its owner.
func (f volumeFixture) copyIn(t *testing.T, id, name, content, dest string) filecopy.Owner {
	t.Helper()
	local := filepath.Join(t.TempDir(), name)
	var archive bytes.Buffer
	mustAll(t, os.WriteFile(local, []byte(content), 0o600), os.Chmod(local, 0o644), filecopy.Pack(&archive, local))

	spool, err := filecopy.NewSpool(f.dir, &archive)
	mustAll(t, err)
	defer spool.Close()

	plan, _, err := f.d.WriteFiles(t.Context(), engine.FileAccess{ID: id}, filecopy.Request{Dest: dest}, spool)
	mustAll(t, err)
	return *plan.LastFile
}

func (f volumeFixture) namesIn(t *testing.T, id, path string) (names []string) {
	t.Helper()
	var archive bytes.Buffer
	mustAll(t, f.d.ReadFiles(t.Context(), engine.FileAccess{ID: id}, path, &archive))

	for r := tar.NewReader(&archive); ; {
		h, err := r.Next()
		if err != nil {
			return names
		}
		names = append(names, h.Name)
	}
}

// The image's VOLUME lies inside the volume, as PostgreSQL's may, and so has a tmpfs as its placeholder.
func TestCopyReachesANestedVolume(t *testing.T) {
	f := newVolumeFixture(t, "VOLUME /store/data", "USER app")
	s := f.rowSpec(t, "1", "/store")
	c := f.serve(t, s)

	if got, want := f.copyIn(t, c.ID, "seed", "restored", "/store/data"), (filecopy.Owner{UID: 1000, GID: 2000, Mode: 0o600}); got != want {
		t.Errorf("owner = %+v, want that of the old file, %+v", got, want)
	}
	wantInContainer(t, s, "/store/data/seed", "restored")

	if got, want := f.namesIn(t, c.ID, "/store/data"), []string{"data/", "data/seed"}; !slices.Equal(got, want) {
		t.Errorf("the archive has %q, want %q", got, want)
	}
	if got := f.namesIn(t, c.ID, "/"); got[0] != "./" || !slices.Contains(got, "store/data/seed") {
		t.Errorf("the archive of / has %q, want ./ and the volume's files", got)
	}
}

func TestStalledCopyDoesNotLockItsContainer(t *testing.T) {
	f := newVolumeFixture(t, "USER app")
	c := f.serve(t, f.rowSpec(t, "1", "/store"))
	began := time.Now()
	f.copyIn(t, c.ID, "large", strings.Repeat("x", 8<<20), "/store")

	for _, path := range []string{"/store/large", "/served"} {
		r, w := io.Pipe()
		go func() { w.CloseWithError(f.d.ReadFiles(t.Context(), engine.FileAccess{ID: c.ID}, path, w)) }()

		_, err := r.Read(make([]byte, 1))
		mustAll(t, err)
		if _, err := f.d.Inspect(t.Context(), c.ID); err != nil {
			t.Errorf("while %s waits for its reader: %v", path, err)
		}

		_, err = io.Copy(io.Discard, r)
		mustAll(t, err)
	}

	if !f.d.CopiedSince(c.Name, began) || f.d.CopiedSince(c.Name, time.Now()) {
		t.Error("want only the health checks that overlap with a copy to be excused")
	}
}

func TestListingDoesNotWaitForACopy(t *testing.T) {
	f := newVolumeFixture(t, "USER app")
	s := f.rowSpec(t, "1", "")
	id := f.serve(t, s).ID
	mustAll(t, f.d.Halt(t.Context(), id))

	files, c, err := f.d.openFiles(t.Context(), engine.FileAccess{ID: id})
	mustAll(t, err)
	defer f.d.copyLocks.record(c)()

	unread, err := files.Archive(t.Context(), "/served")
	mustAll(t, err)
	defer unread.Close()

	if list, err := f.d.List(t.Context(), s.Labels); err != nil || len(list) != 1 || list[0].State != engine.StateExited {
		t.Errorf("List = %+v, %v; want the exited container", list, err)
	}
}
