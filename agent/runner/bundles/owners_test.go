package bundles

import (
	"archive/tar"
	"bytes"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"orch/agent/runner/engine"
	"orch/fsm/appspec"
	"orch/scripts/testkit/testutil"
)

func needRoot(t *testing.T) {
	t.Helper()
	if os.Geteuid() != 0 {
		testutil.Missing(t, "chown needs root")
	}
}

// extractArchive returns a copy of an archive, and its permissions.
func extractArchive(t *testing.T, archive []byte, modified time.Time) (string, Permissions) {
	t.Helper()
	stores, _ := newStores(t, 1)
	must(t, stores[0].Put(Digest(archive), bytes.NewReader(archive)))

	dest := filepath.Join(t.TempDir(), "copy")
	p, err := stores[0].Extract(t.Context(), Digest(archive), dest, modified)
	must(t, err)
	return dest, p
}

func wantOwners(t *testing.T, dir string, want map[string]appspec.Owner) {
	t.Helper()
	for name, owner := range want {
		info, err := os.Lstat(filepath.Join(dir, name))
		must(t, err)
		stat := info.Sys().(*syscall.Stat_t)
		if got := appspec.OwnerOf(int(stat.Uid), int(stat.Gid)); got != owner {
			t.Errorf("%s belongs to %s, want %s", name, got, owner)
		}
	}
}

func TestOwnFilesKeepTheirDigest(t *testing.T) {
	dir := writeTree(t)
	must(t, os.Chmod(dir, 0o755|fs.ModeSetgid)) // inherited from the checkout's parent
	kept, err := Pack(dir, KeepOwners, skipNothing)
	must(t, err)
	dropped, err := Pack(dir, DropOwners, skipNothing)
	must(t, err)

	if !bytes.Equal(kept, dropped) {
		t.Error("keeping the owners changes the archive of a directory that has no other owner")
	}
}

func TestCopyKeepsOtherOwners(t *testing.T) {
	needRoot(t)
	dir := writeTree(t)
	must(t, os.Chown(dir, 33, 34))
	must(t, os.Lchown(dir+"/link", 33, 34))
	must(t, os.Chown(dir+"/sub", 0, 50))
	must(t, os.Chown(dir+"/sub/run.sh", 0, 50)) // the group grants nothing
	must(t, os.Chmod(dir, 0o755))
	must(t, os.Chmod(dir+"/sub", 0o775|fs.ModeSetgid))

	archive, err := Pack(dir, KeepOwners, skipNothing)
	must(t, err)
	dest, p := extractArchive(t, archive, time.Time{})

	wantOwners(t, dest, map[string]appspec.Owner{".": "33:34", "link": "33:34", "sub": "0:50", "sub/run.sh": "0:0"})
	want := map[string]engine.Ownership{".": {UID: 33, GID: 34, Mode: 0o755}, "sub": {UID: appspec.NoID, GID: 50, Mode: 0o2775}}
	if !maps.Equal(p.Kept, want) {
		t.Errorf("kept = %+v, want %+v", p.Kept, want)
	}
}

func TestArchiveOfTheFirstReleaseKeepsOnlyPrivateOwners(t *testing.T) {
	needRoot(t)
	released := archiveOf(
		tar.Header{Typeflag: tar.TypeDir, Name: rootName, Mode: 0o755},
		tar.Header{Typeflag: tar.TypeReg, Name: "content/key", Mode: 0o600, Uid: 33, Gid: 34})

	dest, p := extractArchive(t, released, time.Time{})
	wantOwners(t, dest, map[string]appspec.Owner{".": "0:0", "key": "33:34"})
	if !p.Private || p.Kept != nil {
		t.Errorf("permissions = %+v, want a private bundle without kept owners", p)
	}

	must(t, os.Chown(dest, 33, 34))
	must(t, os.Chmod(dest, 0o755|fs.ModeSetgid|fs.ModeSticky))
	if archive, err := Pack(dest, DropOwners, skipNothing); err != nil || !bytes.Equal(archive, released) {
		t.Errorf("without its owners, the directory has another archive than in that release (%v)", err)
	}
}

func TestCopyHasOneTime(t *testing.T) {
	archive, err := Pack(writeTree(t), KeepOwners, skipNothing)
	must(t, err)
	modified := time.Unix(1_700_000_000, 0)
	dest, _ := extractArchive(t, archive, modified)

	for _, name := range []string{".", "key", "link", "sub", "sub/empty", "sub/run.sh"} {
		info, err := os.Lstat(filepath.Join(dest, name))
		must(t, err)
		if !info.ModTime().Equal(modified) {
			t.Errorf("%s has the time %v, want %v", name, info.ModTime(), modified)
		}
	}
}
