package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
)

// The commits of the releases. The first one has no levels.
const (
	firstRelease   = "5c3e340"
	secondRelease  = "d53ce8a"
	thirdRelease   = "dff53afc"
	fourthRelease  = "de7fde66"
	fifthRelease   = "06819e3a"
	sixthRelease   = "3315cd66"
	seventhRelease = "79387f95"
	lastRelease    = "09212ff3"
)

// Nodes of the first release and this one share a log and send each other snapshots. New features
// need `upgrade --finish`, which needs every node to be upgraded. After that, a node of the first
// release exits with instructions.
func TestUpgradeFromFirstRelease(t *testing.T) {
	releasedBinary := buildRelease(t, firstRelease)
	runParallelIdle(t)
	ctx := stepContext(t, t.Context(), 5*time.Minute)
	dir, err := os.MkdirTemp("", "e2e")
	if err != nil {
		t.Fatal(err)
	}
	c := newCluster(t, ctx, testcluster.New(binariesFor(t), dir, 3))
	cleanUpCluster(t, c)
	old, first, late := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	old.Binary, late.Binary = releasedBinary, releasedBinary
	for _, n := range c.Nodes {
		if err := n.Start(ctx); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := old.Ctl(ctx, "init"); err != nil {
		t.Fatal(err)
	}
	if _, err := first.Join(ctx, old); err != nil {
		t.Fatal(err)
	}
	oldSpec := strings.Replace(actsSpec(2, 4), fastRollout, "", 1) // only keys that the first release knows
	c.on(first).applyFile("acts", oldSpec)
	for _, n := range c.Nodes[:2] {
		if _, err := n.WaitHealthy(stepContext(t, ctx, 30*time.Second), 2); err != nil {
			t.Fatal(err)
		}
	}

	rejoinFromSnapshot(t, ctx, first, old)
	rejoinFromSnapshot(t, ctx, old, first)
	for _, n := range c.Nodes[:2] {
		if _, err := n.Ctl(ctx, "scale", "acts", "3"); err != nil {
			t.Error(err)
		}
		if _, err := n.WaitHealthy(stepContext(t, ctx, 60*time.Second), 3); err != nil {
			t.Fatal(err)
		}
	}

	newSpec := oldSpec + "health: {host: acts.example}\n"
	path, err := c.WriteSpec("newer", newSpec)
	if err != nil {
		t.Fatal(err)
	}
	c.on(first).expectRejected("health.host needs state level 2", "apply", "--yes", "-f", path)
	c.on(first).expectRejected("node "+old.ID+" still runs orchd", "upgrade", "--finish")
	c.on(old).expectRejected("this node runs an older release", "upgrade", "--finish")
	if out, err := first.Ctl(ctx, "status"); err != nil || !strings.Contains(out, "The upgrade is waiting: node "+old.ID+" still runs orchd") {
		t.Errorf("status does not report what the upgrade waits for: %v\n%s", err, out)
	}

	if err := old.Stop(20 * time.Second); err != nil {
		t.Fatal(err)
	}
	old.Binary = ""
	if err := old.Start(ctx); err != nil {
		t.Fatal(err)
	}
	err = testcluster.Poll(stepContext(t, ctx, 30*time.Second), 100*time.Millisecond, func() error {
		_, err := old.Ctl(ctx, "upgrade", "--finish")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	c.on(old).applyFile("newer", newSpec)

	// Downgrade to the first release after the upgrade is finished.
	if err := old.Stop(20 * time.Second); err != nil {
		t.Fatal(err)
	}
	old.Binary = releasedBinary
	if err := old.Start(ctx); err != nil && !errors.Is(err, testcluster.ErrExited) {
		t.Fatal(err)
	}
	err = testcluster.Poll(stepContext(t, ctx, 20*time.Second), 50*time.Millisecond, func() error {
		if old.Running() {
			return fmt.Errorf("%s is still running", old.ID)
		}
		return nil
	})
	if log := old.Log(5); err != nil || !strings.Contains(log, "upgrade this node") {
		t.Errorf("%v; end of the log: %s", err, log)
	}
	if out, err := late.Join(ctx, first); err == nil || !strings.Contains(out, "install the release that the other nodes run") {
		t.Errorf("a node of the first release joined: %v, %s", err, out)
	}
	old.Binary = ""
	if err := old.Start(ctx); err != nil {
		t.Fatal(err)
	}
	waitForRoles(t, ctx, old, map[string]string{old.ID: "leader", first.ID: "leader"})
	_, err = testcluster.CompareStates(ctx, old.Member(), first.Member())
	c.must(err)
}

// rejoinFromSnapshot wipes a node and joins it to the other one. That one can only send a snapshot,
// because the recovery has reset its log.
func rejoinFromSnapshot(t *testing.T, ctx context.Context, n, from *testcluster.Node) {
	t.Helper()
	n.Kill()
	waitForNoLeader(t, ctx, from)
	if _, err := from.Ctl(ctx, "recover", "--yes"); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(filepath.Join(n.Dir, "data"), filepath.Join(n.Dir, "data-lost")); err != nil {
		t.Fatal(err)
	}
	if err := n.Start(ctx); err != nil {
		t.Fatal(err)
	}
	if _, err := n.Join(ctx, from); err != nil {
		t.Fatal(err)
	}
	waitForRoles(t, ctx, from, map[string]string{from.ID: "leader", n.ID: "voter"})
	if log := n.Log(1000); !strings.Contains(log, "Installed remote snapshot") {
		t.Errorf("%s received no snapshot from %s:\n%s", n.ID, from.ID, log)
	}
}
