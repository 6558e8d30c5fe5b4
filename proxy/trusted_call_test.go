package proxy

import (
	"net/netip"
	"sync/atomic"
	"testing"
)

func TestKeptConnectionLosesItsTrust(t *testing.T) {
	forEachForwardingPath(t, func(t *testing.T, pp protocolPair) {
		var isolated atomic.Bool
		var checks atomic.Int64
		trusts := func(netip.Addr, string) bool {
			checks.Add(1)
			return !isolated.Load()
		}
		table := untimedTable(pp.startRow(t, 1, echoForwarding))
		c := pp.startCallByName(t, Config{TrustsCall: trusts}, table)
		c.transport.MaxConnsPerHost = 1

		asAnn := map[string]string{"X_FORWARDED_USER": "ann"}
		for range 3 {
			wantForwarding(t, "before the isolation", c.forwardingSeen(t, "web", "X-Forwarded-User", "ann"), asAnn)
		}
		if got := checks.Load(); got != 1 {
			t.Errorf("checks = %d, want 1 for a connection in an unchanged cluster", got)
		}

		isolated.Store(true)
		table.Index++
		c.proxy.SetTable(table)
		wantForwarding(t, "after the isolation", c.forwardingSeen(t, "web", "X-Forwarded-User", "ann"), ownForwarding())
	})
}
