package e2e

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
)

// watchdogProcesses returns the /proc directories of the watchdogs that write to a node's log.
func watchdogProcesses(n *testcluster.Node) (found []string) {
	processes, _ := filepath.Glob("/proc/[0-9]*")
	for _, process := range processes {
		arguments, _ := os.ReadFile(process + "/cmdline")
		stderr, _ := os.Readlink(process + "/fd/2")
		if stderr == n.LogFile() && strings.Contains(string(arguments), "\x00watchdog\x00") {
			found = append(found, process)
		}
	}
	return found
}

// The watchdog of the third release, which is the first with one, outlives the stop of its orchd. It accepts the leases
// that this code renews, and enforces them when this code stops too.
func TestUpgradeKeepsOldWatchdog(t *testing.T) {
	const lease = 30 * time.Second // half of restore_after
	configure := useRelease(t, thirdRelease)
	runParallelIdle(t)
	c := newVolumeCluster(t, 1, testdataImage(t, "notes"), configure)
	c.waitTime = 2 * lease
	node := c.via
	c.apply(notesSpec("db", "volumes: [{name: db, target: /data, backup: {}, if_lost: restore, restore_after: 1m}]"))
	c.awaitHealthy("db", 1)
	c.addNote("db", "kept")

	listContainers := append([]string{"ps", "-q"}, c.dockerFilter("db")...)
	running := func() string {
		out, err := testcluster.Docker(c.ctx, listContainers...)
		c.must(err)
		return strings.TrimSpace(out)
	}
	container, watchdog := running(), watchdogProcesses(node)
	expectSameWatchdog := func(when string) {
		t.Helper()
		if got := watchdogProcesses(node); len(got) != 1 || !slices.Equal(got, watchdog) {
			t.Fatalf("%s: watchdogs = %v, want only %v as before", when, got, watchdog)
		}
	}

	c.must(node.Stop(time.Minute))
	oldLeaseEnd := time.Now().Add(lease)
	expectSameWatchdog("while orchd is stopped")
	if _, err := net.Dial("tcp", publicAddr(node)); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("a connection to the stopped node: %v, want it refused", err)
	}

	c.startUpgraded(node)
	c.awaitSuccess("upgrade finished", "upgrade", "--finish")
	c.await("the container outlives the lease of the old orchd", func() error {
		if got := running(); got != container {
			t.Fatalf("running containers = %q, want %q as before", got, container)
		}
		if time.Since(oldLeaseEnd) < lease/4 {
			return errors.New("the watchdog may still stop it")
		}
		return nil
	})
	c.wantNotes("db", "kept")

	c.must(node.Stop(time.Minute))
	c.await("the container has ended", func() error {
		if got := running(); got != "" {
			return fmt.Errorf("running containers = %q", got)
		}
		return nil
	})
	expectSameWatchdog("after the lease has expired")

	c.must(node.Start(c.ctx))
	c.awaitOutput("the lease of volume db expired", "events")
	c.awaitHealthy("db", 1)
	c.wantNotes("db", "kept")
}
