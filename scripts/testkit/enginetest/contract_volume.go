package enginetest

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"orch/agent/runner/engine"
	"orch/scripts/testkit/testutil"
)

func testVolumeUsers(t *testing.T, b Fixture) {
	parent := filepath.Join(t.TempDir(), "link") // as when /var/lib/orchd is a link to another disk
	if err := os.Symlink(t.TempDir(), parent); err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(parent, "data")
	s := b.Spec(t)
	s.Mounts, s.User = []engine.Mount{{Source: dir, Target: "/data"}}, fmt.Sprint(os.Getuid())
	c := b.MustRun(t, s)
	WaitForHello(t, HostAddr(s), s.Name)
	check := func(labels map[string]string, dir string, want ...engine.VolumeUser) error {
		if got, err := b.VolumeUsers(t.Context(), labels, []string{dir}); err != nil || !slices.Equal(got, want) {
			return fmt.Errorf("VolumeUsers(%v, %s) = %v, %v; want %v", labels, dir, got, err, want)
		}
		return nil
	}
	for _, err := range []error{
		check(s.Labels, dir, engine.VolumeUser{ID: c.ID, Name: s.Name}),
		check(s.Labels, filepath.Join(parent, "dat")),
		check(map[string]string{"case": "another"}, dir),
		b.Pause(t.Context(), c.ID),
		check(s.Labels, dir, engine.VolumeUser{ID: c.ID, Name: s.Name, Paused: true}),
		b.Terminate(t.Context(), c.ID),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	testutil.WaitFor(t, "the container exits", func() bool { return check(s.Labels, dir) == nil })
	if got, err := b.Inspect(t.Context(), c.ID); err != nil || got.State != engine.StateExited || got.ExitCode != 0 {
		t.Errorf("after Terminate: %+v, %v; want it to have handled the signal, and not to be removed", got, err)
	}
}

// CheckExistingVolume checks that a volume keeps its owner, mode and content. It needs root.
func CheckExistingVolume(t *testing.T, b Fixture) {
	dir := filepath.Join(filepath.Dir(Service.Binary), "existing") // other users can reach it
	if err := errors.Join(os.MkdirAll(dir, 0o700), os.Chown(dir, 5, 6), os.Chmod(dir, 0o777)); err != nil {
		t.Fatal(err)
	}
	s := b.Spec(t)
	s.User, s.Mounts = "77", []engine.Mount{{Source: dir, Target: "/store"}}
	b.MustRun(t, s)
	WantOwner(t, dir, "5:6 777")
	WantEntries(t, dir)
}

// WantOwner checks "UID:GID MODE".
// WantOwner checks the owner and mode of a file, given as "UID:GID MODE".
func WantOwner(t *testing.T, path, want string) {
	t.Helper()
	var st syscall.Stat_t
	err := syscall.Lstat(path, &st)
	if got := fmt.Sprintf("%d:%d %o", st.Uid, st.Gid, st.Mode&0o7777); err != nil || got != want {
		t.Errorf("%s has owner and mode %s, %v; want %s", path, got, err, want)
	}
}

// WantEntries checks the names in a directory.
func WantEntries(t *testing.T, dir string, want ...string) {
	t.Helper()
	got, err := fs.Glob(os.DirFS(dir), "*")
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("%s has %q, %v; want %q", dir, got, err, want)
	}
}
