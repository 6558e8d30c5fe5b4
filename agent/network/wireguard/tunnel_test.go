package wireguard

import (
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"orch/fsm"
)

func TestConnectionsUseTheTunnelOrFail(t *testing.T) {
	for _, prefix := range []string{"192.0.2.", "2001:db8::"} {
		t.Run(prefix, func(t *testing.T) {
			a, b := newPair(t, prefix)
			c, err := a.dial(t, Addr(b.peer))
			must(t, err)
			must(t, a.run(a.configure))
			echo(t, c, make([]byte, 1<<20))
			if from := c.LocalAddr().(*net.TCPAddr).IP.String(); from != Addr(a.peer).String() {
				t.Errorf("connected from %s, want %s", from, Addr(a.peer))
			}
			if _, err := a.dial(t, Addr(fsm.WireGuardPeer{})); !errors.Is(err, syscall.EHOSTUNREACH) {
				t.Errorf("to a node without WireGuard: got %v, want EHOSTUNREACH", err)
			}
			must(t, a.run(func() error { return netlink.LinkDel(namedLink(a.name)) }))
			if _, err := a.dial(t, Addr(b.peer)); !errors.Is(err, syscall.ENODEV) {
				t.Errorf("without the interface: got %v, want ENODEV", err)
			}
		})
	}
}

func TestRemovedNodeIsRejected(t *testing.T) {
	t.Parallel()
	a, b := newPair(t, "192.0.2.")
	b.cfg.View().Nodes[0].Status = fsm.NodeLeft
	must(t, b.run(b.configure))
	if a.probe(b) == nil {
		t.Error("the removed node still reaches the other")
	}
}

func TestProbeFindsLostLargePackets(t *testing.T) {
	t.Parallel()
	a, b := newPair(t, "192.0.2.")
	must(t, b.run(func() error { return netlink.LinkSetMTU(namedLink("eth0"), 1300) }))
	if err := a.probe(b); err == nil || !strings.Contains(err.Error(), "MTU") {
		t.Errorf("got %v, want advice about the MTU", err)
	}
}

func TestOnlyPlainConnectionsAreReported(t *testing.T) {
	a, b := newPair(t, "192.0.2.")
	v := a.cfg.View()
	a.mode, v.Containers = fsm.WireGuardOn, []fsm.Container{{Node: "n2", Port: echoPort}}
	_, err := a.dial(t, Addr(b.peer))
	must(t, err)
	plain, err := a.dial(t, b.cfg.BindAddr)
	must(t, err)
	check := func() error { return a.checkPlain(v) }
	if a.run(check) == nil {
		t.Error("a plain connection is not reported")
	}
	plain.Close()
	must(t, a.run(check))
}

func TestRemoveLeavesNothing(t *testing.T) {
	a, _ := newPair(t, "192.0.2.")
	must(t, a.run(func() error {
		removeErr := Remove(a.cfg.Dir, a.cfg.View().ClusterID, "n1")
		files, dirErr := os.ReadDir(a.cfg.Dir)
		routes, routeErr := netlink.RouteList(nil, netlink.FAMILY_V4)
		if _, err := netlink.LinkByName(a.name); err == nil || len(files) > 0 || len(routes) != 1 {
			t.Errorf("interface exists: %t, files: %v, routes: %v", err == nil, files, routes)
		}
		return errors.Join(removeErr, dirErr, routeErr)
	}))
}

// BenchmarkTunnel alternates between a plain connection and one through the tunnel, so that other
// load on the machine affects both.
func BenchmarkTunnel(b *testing.B) {
	for _, size := range []int{1 << 10, 1 << 20} {
		b.Run(fmt.Sprint(size>>10, "KiB"), func(b *testing.B) {
			from, to := newPair(b, "192.0.2.")
			plain, err := from.dial(b, to.cfg.BindAddr)
			must(b, err)
			tunnel, err := from.dial(b, Addr(to.peer))
			must(b, err)
			data, spent := make([]byte, size), [2]float64{}
			for b.Loop() {
				for i, c := range []net.Conn{plain, tunnel} {
					start := time.Now()
					echo(b, c, data)
					spent[i] += time.Since(start).Seconds()
				}
			}
			b.ReportMetric(spent[0]*1e6/float64(b.N), "plain-µs")
			b.ReportMetric(spent[1]*1e6/float64(b.N), "tunnel-µs")
			b.ReportMetric(spent[1]/spent[0], "tunnel/plain")
		})
	}
}
