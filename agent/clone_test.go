package agent

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm"
	"orch/scripts/testutil"
)

func TestCloneWaitsForJoinAcrossRestarts(t *testing.T) {
	testutil.SlowTier(t)
	testutil.ChangesRaftAddress(t)
	t.Parallel()
	nodes := startCluster(t, "n1", "n2", "n3")
	waitForAddresses(nodes)
	member, original := nodes[0], nodes[2]

	original.stop()
	copied := testutil.TempDir(t) + "/data"
	if out, err := exec.Command("cp", "-a", original.cfg.DataDir, copied).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	original.start()
	original.waitFor("it is ready", original.checkReady)

	clone := startNode(t, "n3", nextLoopback(), func(c *Config) { c.DataDir = copied })
	waitForReport := func(observer *testNode) {
		observer.waitFor("status names both addresses", func(ctx context.Context) error {
			s, err := observer.Status(ctx)
			if !strings.Contains(fmt.Sprint(s.Impaired), original.cfg.APIAddr+" has a clone at "+clone.cfg.APIAddr) {
				return fmt.Errorf("impaired = %v, %v", s.Impaired, err)
			}
			return nil
		})
	}
	waitForReport(member)

	clone.stop()
	original.stop()
	clone.start()
	member.waitForNode("n3", func(n api.NodeInfo) bool { return n.Status == fsm.NodeDead })
	waitForReport(clone)
	if clone.node.worker.Ready() {
		t.Error("the clone manages containers")
	}

	original.start()
	waitForAddresses(nodes)

	original.stop()
	if _, err := clone.Join(t.Context(), member.cfg.APIAddr, ""); err != nil {
		t.Fatalf("join without the original: %v", err)
	}
	waitForAddresses([]*testNode{member, nodes[1], clone})
	clone.waitFor("it is ready", clone.checkReady)
}
