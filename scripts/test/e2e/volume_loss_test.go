package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"orch/scripts/testkit/testcluster"
)

// TestLostVolumeNeverStartsEmpty loses a service's data in four ways. Each time the service waits,
// status reports why, and only --abandon-data starts it again.
func TestLostVolumeNeverStartsEmpty(t *testing.T) {
	runParallel(t)
	useRaceDetector(t)
	c := newVolumeCluster(t, 3, testdataImage(t, "notes"))
	checkOneContainer := c.watchOneContainer("store")
	c.apply(notesSpec("store", "volumes: [{name: store, target: /data}]"))
	c.addNote("store", "first")
	snapshot := filepath.Join(c.Dir, "saved.snap")
	c.ctl("snapshot", "save", snapshot)

	wipeVolumeDirectory(c)
	abandonDeadOwner(c)
	checkOneContainer()
	removeDeadOwner(c)
	checkOneContainer()

	fresh := newVolumeCluster(t, 1, c.image)
	fresh.ctl("snapshot", "restore", snapshot, "--yes")
	fresh.wantWaiting("store", "have not been found")
	fresh.awaitDirectories("store")
	fresh.ctl("volume", "move", "store", fresh.via.ID, "--abandon-data", "--yes")
	fresh.wantNotes("store")
}

// A service waits if a recovery leaves out the node that has its volume. It starts with its data
// when that node rejoins with its disk.
func TestVolumeWaitsForANodeLeftBehindByRecover(t *testing.T) {
	runParallel(t)
	useRaceDetector(t)
	c := newVolumeCluster(t, 2, testdataImage(t, "notes"))
	c.apply(notesSpec("store", "volumes: [{name: store, target: /data}]"))
	c.addNote("store", "first")
	owner := c.owner("store")
	c.via = c.others(owner)[0]
	c.awaitOutput("2 of 2", "status") // both are voters, so the survivor has no quorum
	containers := c.containers("store")
	owner.Kill()
	_, err := testcluster.Docker(c.ctx, append([]string{"rm", "-f"}, containers...)...)
	c.must(err)
	c.await("recover on the survivor", func() error {
		_, err := c.via.Ctl(c.ctx, "recover", "--yes")
		return err
	})
	c.awaitOutput("store is on "+owner.ID+", which is no longer in the cluster", "status")
	c.awaitOutput("is down and has the data of volume store", "ps")
	if running := c.containers("store"); len(running) > 0 {
		t.Fatalf("containers without their data = %v, want none", running)
	}

	c.must(os.RemoveAll(filepath.Join(owner.Dir, "data")))
	c.must(owner.Start(c.ctx))
	_, err = owner.Join(c.ctx, c.via)
	c.must(err)
	c.awaitHealthy("store", 1, owner)
	c.wantNotes("store", "first")
}

func wipeVolumeDirectory(c *cluster) {
	owner := c.owner("store")
	c.via = c.others(owner)[0]
	containers := c.containers("store")
	owner.Kill()
	_, err := testcluster.Docker(c.ctx, append([]string{"rm", "-f"}, containers...)...)
	c.must(err)
	c.must(os.RemoveAll(owner.VolumeDir()))
	c.must(owner.Start(c.ctx))
	c.wantWaiting("store", "the data of store are missing on "+owner.ID)
	c.awaitDirectories("store")
	c.expectRejected("--abandon-data", "volume", "move", "store", c.via.ID)
	c.expectRejected("--yes", "volume", "move", "store", owner.ID, "--abandon-data")
	c.ctl("volume", "move", "store", owner.ID, "--abandon-data", "--yes")
	c.wantNotes("store")
}

// powerOffOwner writes a note on the owner, then kills its orchd and its container.
func powerOffOwner(c *cluster, note string) *testcluster.Node {
	c.addNote("store", note)
	owner := c.owner("store")
	c.via = c.others(owner)[0]
	containers := c.containers("store")
	owner.Kill()
	_, err := testcluster.Docker(c.ctx, append([]string{"kill"}, containers...)...)
	c.must(err)
	c.awaitVolume("store", "is on a dead node", func(v testcluster.Volume) bool { return v.Status == "node_down" })
	return owner
}

// abandonDeadOwner gives up the data of a node that stays a member, and then starts that node.
func abandonDeadOwner(c *cluster) {
	old := powerOffOwner(c, "abandoned")
	c.awaitOutput("is down and has the data of volume store", "status")
	c.ctl("volume", "move", "store", c.via.ID, "--abandon-data", "--yes")
	c.wantNotes("store")
	c.must(old.Start(c.ctx))
	c.via = old
	c.wantNotes("store")
	c.awaitOutput("data under its name on "+old.ID+" are not used", "status")
	c.wantNotesOnDisk(old, "store", "abandoned\n")
	c.ctl("volume", "rm", "store", "--node", old.ID, "--yes")
	c.awaitDirectories("store", c.owner("store"))
}

func removeDeadOwner(c *cluster) {
	old := powerOffOwner(c, "second")
	c.await("remove the dead owner", func() error { // it may have been the leader
		_, err := c.via.Ctl(c.ctx, "remove", old.ID)
		return err
	})
	c.wantWaiting("store", "store is on "+old.ID+", which is no longer in the cluster")
	c.awaitDirectories("store", old)
	c.ctl("volume", "move", "store", c.via.ID, "--abandon-data", "--yes")
	c.wantNotes("store")
	c.addNote("store", "third")

	// The old owner returns with a table that still gives it the volume and the container.
	current := c.containers("store")
	c.must(old.Start(c.ctx))
	owner := c.via
	c.await(old.ID+" learns that it was removed", func() error {
		if got, err := requestNotes(c.ctx, c.HTTP, publicAddr(old), "store", ""); err == nil && !slices.Equal(got, []string{"third"}) {
			c.t.Fatalf("the old owner serves the abandoned data %q", got)
		}
		return checkExcluded(c, old)
	})
	if now := c.containers("store"); !slices.Equal(now, current) {
		c.t.Fatalf("containers after the old owner's return = %v, want %v", now, current)
	}
	c.awaitHealthy("store", 1, owner)
	c.wantNotes("store", "third")
	c.wantNotesOnDisk(old, "store", "second\n")
}

// wantNotesOnDisk checks that abandoned data is still on its node.
func (c *cluster) wantNotesOnDisk(n *testcluster.Node, volume, want string) {
	c.t.Helper()
	if got, err := os.ReadFile(filepath.Join(n.VolumeDir(), volume, "notes")); err != nil || string(got) != want {
		c.t.Errorf("notes of volume %s on %s = %q, %v; want %q", volume, n.ID, got, err, want)
	}
}

// checkExcluded returns nil once a removed node has exited or reports that it is excluded.
func checkExcluded(c *cluster, n *testcluster.Node) error {
	if out, _ := n.Ctl(c.ctx, "status"); n.Running() && !strings.Contains(out, "excluded") {
		return fmt.Errorf("status on %s:\n%s", n.ID, out)
	}
	return nil
}

// wantWaiting checks that status gives the reason and the remedy, and that the service has no
// container.
func (c *cluster) wantWaiting(service, reason string) {
	c.t.Helper()
	c.awaitOutput(reason, "status")
	c.awaitOutput("--abandon-data", "status")
	c.expectRejected(reason, "status", "--check")
	// Once another service runs, the leader and the nodes have had time to start this one.
	c.apply(notesSpec("other", fmt.Sprintf("scale: {min: %d, max: %[1]d}", len(c.others()))))
	c.awaitHealthy("other", len(c.others()))
	c.delete("other")
	if running := c.containers(service); len(running) > 0 {
		c.t.Fatalf("containers of %s without its data = %v, want none", service, running)
	}
}
