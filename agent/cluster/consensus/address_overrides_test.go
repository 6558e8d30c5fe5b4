package consensus

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"orch/scripts/testkit/testutil"
)

func TestVotersElectLeaderAfterAllHaveMoved(t *testing.T) {
	testutil.ChangesRaftAddress(t)
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.propose("before")
		for _, n := range c.nodes {
			n.close(t)
		}
		addrs := map[string]string{}
		for i, n := range c.nodes {
			n.cfg.Addr = fmt.Sprintf("10.0.2.%d:7481", i+1)
			addrs[n.cfg.ID] = n.cfg.Addr
			c.reopen(n)
		}
		time.Sleep(10 * time.Second)
		for _, n := range c.nodes {
			if id, _ := n.Leader(); id != "" {
				t.Fatalf("%s is the leader before any node knows a new address", id)
			}
		}
		for _, n := range c.nodes {
			n.OverrideAddresses(addrs)
			n.AllowMovedCandidate(true)
		}
		for id, addr := range addrs {
			must(t, c.leader().AddNonvoter(timeoutCtx(t, testTimeout), id, addr))
		}
		c.propose("moved")
		c.waitForAgreement("before", "moved")

		for _, n := range c.nodes {
			n.OverrideAddresses(nil)
			n.AllowMovedCandidate(false)
		}
		lost := c.leader()
		lost.close(t)
		c.propose("the others are still voters", lost)
	})
}

// With a connection to each, a node and its clone would both acknowledge entries under one ID.
func TestOverriddenAddressGetsNoEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		leader := c.leader()
		follower := c.others(leader)[0]
		leader.OverrideAddresses(map[string]string{follower.cfg.ID: "10.0.2.1:7481"})
		c.propose("after")
		time.Sleep(10 * time.Second)
		if follower.state.has("after") {
			t.Error("the leader still replicates to the configured address")
		}
	})
}
