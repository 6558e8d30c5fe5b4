package proxy

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"strconv"
	"testing"
	"time"
)

func TestReplicaAddressLeadsToOneContainerUntilItsNodeIsLost(t *testing.T) {
	port, address := echoPort(t, 1), netip.MustParseAddr(insideNetwork+".10")
	// Replica 2 is stopping, so it is no target of the service. Replica 1 does not listen.
	table := func(index uint64, lost bool) Table {
		next := targetTable(index, port)
		next.Services[0].Replicas = []Replica{
			{Target: Target{Number: 1, Generation: 1, Node: "n1"}},
			{Target: Target{Number: 2, Generation: 1, Node: "n2", IP: loopbackIP}, DiscoveryAddr: address, Lost: lost},
		}
		return next
	}
	remote := &relayNode{testProxy: startProxy(t, "n2", &turnCounter{}, table(1, false))}
	remote.failures.Store(2)
	p := startProxyWith(t, Config{Node: "n1", Hold: time.Hour, Nodes: remote}, &turnCounter{}, table(1, false))
	addr := addListener(t, p, net.JoinHostPort(address.String(), strconv.Itoa(port)), func(l net.Listener) net.Listener { return l })
	_, r, _ := dialTCPService(t, addr)
	if loads := p.InFlight(); len(loads) != 0 {
		t.Errorf("in flight = %+v, want nothing for a drain to wait for", loads)
	}
	remote.failures.Store(1000)
	p.SetTable(table(2, true))
	if _, err := io.ReadAll(r); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the connection is still open after its node was lost")
	}
	expectReset(t, addr) // without waiting for Hold
}
