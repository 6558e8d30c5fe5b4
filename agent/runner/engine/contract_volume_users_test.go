package engine

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"orch/scripts/testkit/testutil"
)

func testVolumeUsers(t *testing.T, b engineFixture) {
	parent := filepath.Join(t.TempDir(), "link") // as when /var/lib/orchd is a link to another disk
	if err := os.Symlink(t.TempDir(), parent); err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(parent, "data")
	s := b.spec(t)
	s.Mounts, s.User = []Mount{{Source: dir, Target: "/data"}}, fmt.Sprint(os.Getuid())
	c := b.MustRun(t, s)
	waitForHello(t, hostAddr(s), s.Name)
	check := func(labels map[string]string, dir string, want ...VolumeUser) error {
		if got, err := b.VolumeUsers(t.Context(), labels, []string{dir}); err != nil || !slices.Equal(got, want) {
			return fmt.Errorf("VolumeUsers(%v, %s) = %v, %v; want %v", labels, dir, got, err, want)
		}
		return nil
	}
	for _, err := range []error{
		check(s.Labels, dir, VolumeUser{ID: c.ID, Name: s.Name}),
		check(s.Labels, filepath.Join(parent, "dat")),
		check(map[string]string{"case": "another"}, dir),
		b.Pause(t.Context(), c.ID),
		check(s.Labels, dir, VolumeUser{ID: c.ID, Name: s.Name, Paused: true}),
		b.Terminate(t.Context(), c.ID),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	testutil.WaitFor(t, "the container exits", func() bool { return check(s.Labels, dir) == nil })
	if got, err := b.Inspect(t.Context(), c.ID); err != nil || got.State != stateExited || got.ExitCode != 0 {
		t.Errorf("after Terminate: %+v, %v; want it to have handled the signal, and not to be removed", got, err)
	}
}
