package firewall

import (
	"context"
	"errors"
	"net/netip"
	"sync/atomic"
	"testing"

	"orch/scripts/testkit/testutil"
)

func isForeign(t *testing.T, f *Firewall, port uint16) bool {
	t.Helper()
	foreign, err := f.IsForeignPort(t.Context(), port)
	if err != nil {
		t.Fatal(err)
	}
	return foreign
}

func TestForeignPortsStayOpen(t *testing.T) {
	network := newTestNetwork(t)
	network.serve("container", ":80") // host ports 8000 and 8999
	network.serve("node", ":8500")    // as Docker's userland proxy
	var foreign atomic.Pointer[[]uint16]
	var allAssigned atomic.Bool
	foreign.Store(&[]uint16{8000, 8500, 8999})
	fw := network.startFirewall(func(c *Config) {
		c.Foreign = func() []uint16 { return *foreign.Load() }
		c.IsAssigned = func(port uint16) bool { return port == 8999 || allAssigned.Load() }
	})
	network.expectOpen("outsider", nodeAddr+":8000")
	network.expectOpen("outsider", nodeAddr+":8500")
	network.expectBlocked("outsider", nodeAddr+":8999") // ours may be starting on it

	allAssigned.Store(true) // the leader does not know which ports are foreign
	foreign.Store(&[]uint16{8000})
	testutil.WaitFor(t, "the port is released", func() bool { return !isForeign(t, fw.Firewall, 8500) })
	network.expectBlocked("outsider", nodeAddr+":8500")
	network.expectOpen("outsider", nodeAddr+":8000")
}

func TestPortIsForeignUntilItsRuleIsKnownToBeGone(t *testing.T) {
	fakeCommands(t, nil)
	ports := []uint16{8000}
	f := testFirewall(t, func(c *Config) {
		c.Foreign = func() []uint16 { return ports }
		c.IsAssigned = func(uint16) bool { return false }
	})
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := f.IsForeignPort(canceled, 8001); !errors.Is(err, context.Canceled) {
		t.Errorf("before the first check: err = %v, want it to wait", err)
	}
	f.markChecked()
	for range 2 {
		f.reconcile(t.Context(), f.desired(func() []netip.Addr { return nil }))
		if !isForeign(t, f, 8000) {
			t.Errorf("with the foreign ports %v and a failed check, 8000 is not foreign", ports)
		}
		ports = nil
	}
}
