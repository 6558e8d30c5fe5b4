package consensus

import (
	"bytes"
	"fmt"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"orch/scripts/testkit/testutil"
)

func overlap(a, b MemberList) bool {
	return a.Hash != "" && b.Hash != "" && a.First <= b.Last && b.First <= a.Last
}

// waitForComparison waits until the lists of two nodes can be compared, and reports whether they are equal.
func waitForComparison(t *testing.T, a, b *testNode) (equal bool) {
	t.Helper()
	testutil.WaitFor(t, "the member lists overlap", func() bool { return overlap(a.MemberList(), b.MemberList()) })
	return a.MemberList().Hash == b.MemberList().Hash
}

// The lists of all nodes and all times are compared, which covers any delay between two reports.
func TestMemberListsOfSoundNodesNeverContradict(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, func(_ int, cfg *Config) { cfg.Timings.TrailingLogs = 2 })
		ctx := timeoutCtx(t, time.Hour)

		var mu sync.Mutex
		var samplers sync.WaitGroup
		seen := map[MemberList]string{}
		sample := func(n *Node) {
			samplers.Go(func() {
				for tick := time.Tick(time.Millisecond); ; {
					select {
					case <-n.closed:
						return
					case <-tick:
					}
					list := n.MemberList()
					mu.Lock()
					seen[list] = n.cfg.ID
					mu.Unlock()
				}
			})
		}
		for _, n := range c.nodes {
			sample(n.Node)
		}

		// A node joins, is promoted, leaves and returns, while another node lags and then gets a snapshot.
		leader := c.leader()
		joiner := c.addJoiner(c.config("n4"))
		sample(joiner.Node)
		lagging := c.others(leader)[0]
		lagging.gate.block()
		must(t, leader.AddVoter(ctx, "n4", joiner.Addr()))
		must(t, leader.Remove(ctx, "n4"))
		c.propose("removed", lagging)
		must(t, leader.AddNonvoter(ctx, "n4", joiner.Addr()))
		for i := range 5 {
			c.propose(fmt.Sprint(i), lagging)
		}
		must(t, leader.raft.Load().Snapshot().Error())
		lagging.gate.unblock()
		c.waitForAgreement("4")

		// The joiner restarts at another address.
		joiner.close(t)
		joiner.cfg.Addr = "10.0.0.99:7481"
		c.reopen(joiner)
		sample(joiner.Node)
		must(t, leader.AddNonvoter(ctx, "n4", joiner.Addr()))
		c.propose("moved")
		c.waitForAgreement("moved")

		// A leader makes a change that is never committed.
		leader.gate.block()
		if err := leader.Remove(timeoutCtx(t, time.Second), "n4"); err == nil {
			t.Fatal("a leader that is cut off has removed a node")
		}
		c.propose("new leader", leader)
		leader.gate.unblock()
		c.waitForAgreement("new leader")

		for _, n := range c.others(leader) {
			if !waitForComparison(t, leader, n) {
				t.Errorf("in the end, the lists of %s and %s differ", leader.cfg.ID, n.cfg.ID)
			}
		}
		for _, n := range c.nodes {
			n.close(t)
		}
		samplers.Wait()

		for a, nodeA := range seen {
			for b, nodeB := range seen {
				if overlap(a, b) && a.Hash != b.Hash {
					t.Fatalf("%s reported %+v, which contradicts %+v of %s", nodeA, a, b, nodeB)
				}
			}
		}
	})
}

// startWithWrongList returns a cluster whose last node believes that it has no vote, as a stale snapshot left it
// under earlier releases.
func startWithWrongList(t *testing.T) (c *testCluster, leader, wrong *testNode) {
	t.Helper()
	c = newCluster(t, 2, nil)
	leader, wrong = c.leader(), c.addJoiner(c.config("n3"))

	snapshot := leader.raft.Load().Snapshot()
	must(t, snapshot.Error())
	meta, file, err := snapshot.Open()
	must(t, err)
	defer file.Close()
	data, err := io.ReadAll(file)
	must(t, err)

	must(t, leader.AddVoter(timeoutCtx(t, testTimeout), "n3", wrong.Addr()))
	c.propose("promoted")
	c.waitForAgreement("promoted")

	response := make(chan raft.RPCResponse, 1)
	wrong.deliver(t.Context(), raft.RPC{
		Command: snapshotRequest(leader, meta), Reader: bytes.NewReader(data), RespChan: response,
	})
	must(t, (<-response).Error)
	c.propose("later")
	c.waitForAgreement("later")

	if waitForComparison(t, leader, wrong) {
		t.Fatal("the list of a node that has missed its promotion equals the leader's")
	}
	return c, leader, wrong
}

func TestRestartRepairsAMemberList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, leader, wrong := startWithWrongList(t)
		wrong.close(t)
		c.reopen(wrong)
		if !waitForComparison(t, leader, wrong) {
			t.Error("the lists still differ after a restart")
		}
	})
}

func TestRejoinRepairsAMemberListThatIsInASnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, leader, wrong := startWithWrongList(t)
		must(t, wrong.raft.Load().Snapshot().Error())
		wrong.close(t)
		c.reopen(wrong)
		if waitForComparison(t, leader, wrong) {
			t.Fatal("the lists are equal after a restart from a snapshot with the wrong one")
		}

		wrong.close(t)
		wrong.cfg.Dir = testutil.TempDir(t)
		c.reopen(wrong)
		must(t, leader.Remove(timeoutCtx(t, testTimeout), "n3"))
		must(t, leader.AddVoter(timeoutCtx(t, testTimeout), "n3", wrong.Addr()))
		if !waitForComparison(t, leader, wrong) {
			t.Error("the lists still differ after the node has joined again")
		}
	})
}
