package agent

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm"
	"orch/scripts/testkit/testutil"
)

func TestCloneWaitsForJoinAcrossRestarts(t *testing.T) {
	testutil.SlowTier(t)
	testutil.ChangesRaftAddress(t)
	t.Parallel()
	nodes := startCluster(t, "n1", "n2", "n3")
	waitForAddresses(nodes)
	member, original := nodes[0], nodes[2]

	clone := startClone(t, original)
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
	if clone.node.runner.Ready() {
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

func TestClusterIsRecoveredFromAClone(t *testing.T) {
	testutil.SlowTier(t)
	testutil.ChangesRaftAddress(t)
	t.Parallel()
	nodes := startCluster(t, "n1", "n2", "n3")
	waitForAddresses(nodes)

	clone := startClone(t, nodes[2])
	clone.waitFor("it has met its original", func(context.Context) error {
		if !clone.node.member.Identity.Get().Clone {
			return errors.New("it is not marked as a clone")
		}
		return nil
	})
	for _, n := range nodes {
		n.stop()
	}

	clone.waitFor("it recovers the cluster", func(ctx context.Context) error {
		p, err := clone.Recovery(ctx)
		if err != nil {
			return err
		}
		_, err = clone.Recover(ctx, api.RecoverRequest{ClusterID: p.ClusterID, Term: p.Position.Term, Index: p.Position.Index})
		return err
	})
	clone.waitFor("it is ready", clone.checkReady)
}

// startClone runs a copy of a node's data directory beside the node.
func startClone(t *testing.T, original *testNode) *testNode {
	original.stop()
	copied := testutil.TempDir(t) + "/data"
	if out, err := exec.Command("cp", "-a", original.cfg.DataDir, copied).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	original.start()
	original.waitFor("it is ready", original.checkReady)

	return startNode(t, original.cfg.NodeID, nextLoopback(), func(c *Config) { c.DataDir = copied })
}
