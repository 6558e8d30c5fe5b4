package firewall

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

var testBlock = netip.MustParsePrefix("169.254.32.0/22")

// startRedirect runs a Redirect on the node, and waits until its rules are in place.
func (network *testNetwork) startRedirect(prepare func(context.Context, netip.AddrPort, netip.AddrPort) bool, unready string) (stop func()) {
	r := NewRedirect(RedirectConfig{
		ServiceRange: testBlock, Listener: netip.MustParseAddrPort("169.254.32.1:7484"), WildcardPort: 80,
		Prepare:  prepare,
		Unready:  func() []netip.AddrPort { return []netip.AddrPort{netip.MustParseAddrPort(unready)} },
		Interval: 100 * time.Millisecond, Logger: slog.New(slog.DiscardHandler),
	})
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { network.runIn("node", func() error { r.Run(ctx, nil); return nil }) })
	stop = func() { cancel(); running.Wait() }
	network.t.Cleanup(stop)
	network.waitForRedirect()
	return stop
}

func (network *testNetwork) waitForRedirect() {
	network.t.Helper()
	testutil.WaitFor(network.t, "both chains are in use", func() bool {
		return strings.Count(network.run("node", "", "iptables-save"), "-A PREROUTING -j ORCHD-") == 2
	})
}

func (network *testNetwork) expectRefused(host, addr string) {
	network.t.Helper()
	err := network.runIn(host, func() error {
		conn, err := net.DialTimeout("tcp", addr, openTimeout)
		if err == nil {
			conn.Close()
		}
		return err
	})
	if !errors.Is(err, syscall.ECONNREFUSED) {
		network.t.Errorf("%s to %s: err = %v, want a refused connection", host, addr, err)
	}
}

// Prepare refuses the ports 22, 80, 5432 and 6000, so a connection to one of them succeeds only if
// it goes directly to a listener.
func TestPortsWithoutListenerAreRedirected(t *testing.T) {
	network := newTestNetwork(t)
	network.ip("node", "route add local "+testBlock.String()+" dev lo")
	network.ip("outsider", "route add default via "+nodeAddr)
	for _, addr := range []string{"169.254.32.1:7484", ":22", ":80", "169.254.32.2:5432", "169.254.32.3:5432"} {
		network.serve("node", addr)
	}
	var last atomic.Value
	stop := network.startRedirect(func(_ context.Context, from, to netip.AddrPort) bool {
		last.Store(from.Addr().String() + " " + to.String())
		return to.Port() == 7000
	}, "169.254.32.3:5432")
	check := func() {
		t.Helper()
		network.expectOpen("container", "169.254.32.2:7000")
		if got, want := last.Load(), containerAddr+" 169.254.32.2:7000"; got != want {
			t.Errorf("Prepare got %v, want %s", got, want)
		}
		network.expectRefused("container", "169.254.32.2:6000")
		network.expectRefused("container", "169.254.32.2:22") // not the host's sshd
		network.expectRefused("container", "169.254.32.3:5432")
		network.expectOpen("container", "169.254.32.2:5432")
		network.expectOpen("container", "169.254.32.2:80")
		network.expectOpen("container", nodeAddr+":22")
		network.expectBlocked("outsider", "169.254.32.2:7000")
	}
	check()
	network.run("node", "*nat\nCOMMIT\n*mangle\nCOMMIT\n", "iptables-restore")
	network.waitForRedirect()
	check()

	stop() // as during a handover: connections are redirected unchecked
	network.expectOpen("container", "169.254.32.2:6000")
	for range 2 {
		network.mustRunIn("node", func() error { return RemoveRedirect(t.Context(), testBlock) })
	}
	if rules := network.run("node", "", "iptables-save"); strings.Contains(rules, "ORCHD-") {
		t.Errorf("rules after RemoveRedirect:\n%s", rules)
	}
}

func TestMissingIptablesIsReportedByRedirect(t *testing.T) {
	network := newTestNetwork(t)
	r := NewRedirect(RedirectConfig{ServiceRange: testBlock, Unready: func() []netip.AddrPort { return nil }, Logger: slog.New(slog.DiscardHandler)})
	t.Setenv("PATH", t.TempDir())
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { network.runIn("node", func() error { r.Run(ctx, nil); return nil }) })
	defer running.Wait()
	defer cancel()
	testutil.WaitFor(t, "the cause is reported", func() bool { return strings.Contains(r.State().Reason, "apt-get install iptables") })
}

// Port 8000 is listed as published although Docker forwards it to a container.
func TestPublishedPortsNeverExposeContainers(t *testing.T) {
	network := newTestNetwork(t)
	network.serve("container", ":80")
	network.serve("node", nodeAddr+":8080")
	network.serve("node", nodeAddr+":8081")
	network.startFirewall(func(c *Config) { c.Published = func() []uint16 { return []uint16{8000, 8080} } }, neighborAddrs["peer"])
	network.expectOpen("outsider", nodeAddr+":8080")
	network.expectOpen("peer", nodeAddr+":8000")
	network.expectBlocked("outsider", nodeAddr+":8000")
	network.expectBlocked("outsider", nodeAddr+":8081")
}

func FuzzParseSYN(f *testing.F) {
	syn := []byte{0x45, 0, 0, 40, 0, 0, 0, 0, 64, 6, 0, 0, 172, 17, 0, 2, 169, 254, 32, 2, 0x9c, 0x40, 0x15, 0x38}
	if got, ok := parseSYN(syn); !ok || got.from.String() != "172.17.0.2:40000" || got.to.String() != "169.254.32.2:5432" {
		f.Errorf("parseSYN = %v, %t, want 172.17.0.2:40000 to 169.254.32.2:5432", got, ok)
	}
	f.Add(syn)
	f.Add(append([]byte{0x4f}, syn[1:]...))
	f.Fuzz(func(t *testing.T, packet []byte) {
		if got, ok := parseSYN(packet); ok != (got.from.Addr().Is4() && got.to.Addr().Is4()) {
			t.Errorf("parseSYN = %v, %t", got, ok)
		}
	})
}
