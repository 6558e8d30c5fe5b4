package agent

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"orch/agent/cluster/consensus"
	"orch/fsm"
	"orch/scripts/testkit/testutil"
)

// restartAt stops all the nodes, and starts each on its IP address.
func restartAt(nodes []*testNode, ips ...string) {
	for _, n := range nodes {
		n.stop()
	}
	for i, n := range nodes {
		c, old := &n.cfg, n.cfg.Addr
		for _, addr := range []*string{
			&c.Addr, &c.APIAddr, &c.RaftAddr, &c.GossipAddr, &c.ProxyAddr, &c.MetricsAddr, &c.Requests.TLSAddr,
		} {
			*addr = strings.Replace(*addr, old, ips[i], 1)
		}
		n.start()
	}
}

// waitForAddresses waits until every node has the others as live voters at their present addresses.
func waitForAddresses(nodes []*testNode) {
	for _, observer := range nodes {
		views := observer.node.member.Views
		observer.timeout = 3 * testTimeout
		observer.waitFor("all nodes vote at their addresses", func(context.Context) error {
			members, err := views.Raft.Members()
			for _, n := range nodes {
				record, _ := views.Committed().Node(n.cfg.NodeID)
				votes := slices.ContainsFunc(members, func(m consensus.Member) bool {
					return m.ID == record.ID && m.Addr == n.cfg.RaftAddr && m.Voter
				})
				if !votes || record.Addr != n.cfg.Addr || record.Status != fsm.NodeAlive {
					return fmt.Errorf("record %+v, Raft members %+v", record, members)
				}
			}
			return err
		})
	}
}

func TestOnlyNodeMovesToNewAddress(t *testing.T) {
	t.Parallel()
	nodes := startCluster(t, "n1")
	restartAt(nodes, nextLoopback())
	waitForAddresses(nodes)
}

func TestAllNodesMoveAndSwapAddresses(t *testing.T) {
	testutil.SlowTier(t)
	testutil.ChangesRaftAddress(t)
	t.Parallel()
	nodes := startCluster(t, "n1", "n2", "n3")
	waitForAddresses(nodes)
	ips := []string{nextLoopback(), nextLoopback(), nextLoopback()}
	restartAt(nodes, ips...)
	for i, ip := range ips[1:] {
		if a, err := nodes[0].Join(t.Context(), ip, ""); err != nil || len(a.Missing) != 1-i {
			t.Fatalf("join %s = %+v, %v; want %d missing", ip, a, err, 1-i)
		}
	}
	waitForAddresses(nodes)

	restartAt(nodes, ips[1], ips[2], ips[0])
	if _, err := nodes[0].Join(t.Context(), ips[2], ""); err != nil {
		t.Fatalf("join after the swap: %v", err)
	}
	waitForAddresses(nodes)
}
