package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// The owner's orchd dies while its container runs. The container is stopped before the standby copy
// takes over, and what it wrote after that copy stays on its disk when it returns. A damaged file does not
// prevent the restore.
func TestLostVolumeIsRestoredAutomatically(t *testing.T) {
	if os.Geteuid() != 0 {
		testutil.Missing(t, "only root can read the copies")
	}
	runParallelIdle(t)
	useRaceDetector(t)
	c := newVolumeCluster(t, 3, testdataImage(t, "notes"))
	checkOneContainer := c.watchOneContainer("store")
	c.apply(notesSpec("store", "volumes: [{name: store, target: /data, backup: {}, if_lost: restore, restore_after: 20s}]"))
	c.addNote("store", "copied")
	owner := c.owner("store")
	c.must(os.WriteFile(filepath.Join(owner.VolumeDir(), "store", "photo"), []byte("good"), 0o644))
	standby := c.node(c.backUp("store").Node)
	c.addNote("store", "late")

	c.via = standby
	owner.Kill()
	photos, err := filepath.Glob(filepath.Join(standby.VolumeDir(), ".standby/*/*/store/?/store/photo"))
	c.must(err)
	for _, photo := range photos {
		c.must(os.WriteFile(photo, []byte("gone"), 0))
	}
	c.awaitOutput("unless node "+owner.ID+" comes back first; the standby copy is", "status")
	c.must(testcluster.Poll(stepContext(t, c.ctx, 3*volumeWait), volumeWait/100, func() error {
		if out, _ := c.via.Ctl(c.ctx, "events"); !regexp.MustCompile(`volume-restored.* the data are \w+ old`).MatchString(out) {
			return fmt.Errorf("no restore in the events:\n%s", out)
		}
		return nil
	}))
	c.awaitOutput("volume-restored-damaged", "events")
	c.awaitHealthy("store", 1, standby)
	c.wantNotes("store", "copied")
	c.addNote("store", "restored")

	c.must(owner.Start(c.ctx))
	c.via = owner
	c.wantNotes("store", "copied", "restored")
	c.awaitDirectories("store", standby)
	c.wantSetAside(owner, "store_*_kept", "copied\nlate\n")
	checkOneContainer()
}

// wantSetAside checks that one of the matching directories in a node's .previous has these notes.
func (c *cluster) wantSetAside(n *testcluster.Node, pattern, want string) {
	c.t.Helper()
	paths, err := filepath.Glob(filepath.Join(n.VolumeDir(), ".previous", pattern, "notes"))
	c.must(err)
	var got []string
	for _, path := range paths {
		notes, err := os.ReadFile(path)
		c.must(err)
		got = append(got, string(notes))
	}
	if !slices.Contains(got, want) {
		c.t.Errorf("notes in .previous/%s on %s = %q, want %q", pattern, n.ID, got, want)
	}
}
