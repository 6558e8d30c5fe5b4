package membership

import (
	"testing"
	"testing/synctest"

	"orch/scripts/testkit/testutil"
)

// The node that responds at another's old address is neither that node nor a duplicate of it.
func TestNodesCanSwapAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, n := startThreeNodes(t, nil)
		n[1].kill(t)
		n[2].kill(t)
		startAt := func(id string, previous *testNode) *testNode {
			cfg := c.config(id, previous.cfg.BindAddr)
			cfg.BindPort = portOf(t, previous.Addr())
			return c.start(cfg)
		}
		n[1], n[2] = startAt("b", n[2]), startAt("c", n[1])
		for _, observer := range n {
			for _, other := range n {
				testutil.WaitFor(t, observer.cfg.ID+" has the address of "+other.cfg.ID, func() bool {
					m := observer.member(other.cfg.ID)
					return m.Status == Alive && m.Addr == other.Addr()
				})
			}
		}
	})
}
