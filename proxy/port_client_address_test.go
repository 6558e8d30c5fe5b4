package proxy

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

// Any loopback address can be a source without rights, so these stand for clients on other hosts.
const outsideClient, announcedClient, localClient = "127.0.0.7", "127.0.0.8", "127.0.0.9"

// loopbackClients implements ClientAddresses. Package firewall tests the rules that other addresses need.
type loopbackClients struct {
	lacksRights bool
	failures    atomic.Int32
}

func (c *loopbackClients) IsLocal(peer netip.Addr) bool { return peer.String() == localClient }
func (c *loopbackClients) CanKeep() bool                { return !c.lacksRights }

func (c *loopbackClients) DialFrom(ctx context.Context, d net.Dialer, from netip.Addr, to string) (net.Conn, error) {
	if c.failures.Add(-1) >= 0 {
		return nil, errors.New("the rules are being repaired")
	}
	d.LocalAddr = &net.TCPAddr{IP: from.AsSlice()}
	return d.DialContext(ctx, "tcp", to)
}

// clientCluster has two nodes, and a container on the owner that greets its clients with their address.
type clientCluster struct {
	entry   *testProxy
	owner   *relayNode
	clients loopbackClients
	table   Table
}

func startClientCluster(t *testing.T, mode ClientAddressMode, cfg Config) *clientCluster {
	c := &clientCluster{table: tcpTable(1, greetingRow(t, 1, "n2"))}
	s := &c.table.Services[0]
	s.ClientAddress, s.Port, s.Targets = mode, 5432, []Target{localTarget("n2")}

	cfg.Node, cfg.ClientAddresses, cfg.Hold = "n2", &c.clients, time.Millisecond
	c.owner = &relayNode{testProxy: startProxyWith(t, cfg, &turnCounter{}, c.table)}
	cfg.Node, cfg.Nodes = "n1", c.owner
	c.entry = startProxyWith(t, cfg, &turnCounter{}, c.table)
	return c
}

func greetingRow(t *testing.T, number int, node string) Row {
	addr := testutil.Serve(t, func(conn *net.TCPConn) {
		fmt.Fprintln(conn, conn.RemoteAddr().(*net.TCPAddr).IP)
		io.Copy(conn, conn)
		fmt.Fprint(conn, "bye")
	})
	return Row{Number: number, Generation: 1, Node: node, Addr: addr, Direct: true}
}

// publishedPorts returns the declared port and another, on both nodes.
func (c *clientCluster) publishedPorts(t *testing.T) map[string]string {
	other := int(netip.MustParseAddrPort(c.table.Services[0].Rows[0].Addr).Port())
	return map[string]string{
		"declared, on the owner":    addServiceListener(t, c.owner.testProxy, "db"),
		"declared, on another node": addServiceListener(t, c.entry, "db"),
		"other, on the owner":       addPortListener(t, c.owner.testProxy, other),
		"other, on another node":    addPortListener(t, c.entry, other),
	}
}

// seenAs connects from an address, sends a header, and returns what the container saw, or "refused".
func seenAs(t *testing.T, from, addr, header string) string {
	t.Helper()
	conn, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}).Dial("tcp", addr)
	if err != nil {
		return "refused" // the reset arrived first
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(time.Minute))

	fmt.Fprint(conn, header)
	r := bufio.NewReader(conn)
	line, err := r.ReadString('\n')
	if err != nil {
		return "refused"
	}

	fmt.Fprint(conn, "hello ")
	conn.(*net.TCPConn).CloseWrite()
	if rest, err := io.ReadAll(r); string(rest) != "hello bye" {
		t.Errorf("after half-close: read %q, %v, want the echo and bye", rest, err)
	}
	return strings.TrimSpace(line)
}

func TestWhatAContainerSeesOfItsClient(t *testing.T) {
	const node = "127.0.0.1"
	for name, x := range map[string]struct {
		mode        ClientAddressMode
		lacksRights bool
		from, want  string
	}{
		"outside client":                 {ClientAddressOn, false, outsideClient, outsideClient},
		"local client":                   {ClientAddressOn, false, localClient, node},
		"turned off":                     {ClientAddressOff, false, outsideClient, node},
		"without rights":                 {ClientAddressOn, true, outsideClient, node},
		"required without rights":        {ClientAddressRequired, true, outsideClient, "refused"},
		"local, required without rights": {ClientAddressRequired, true, localClient, node},
	} {
		t.Run(name, func(t *testing.T) {
			c := startClientCluster(t, x.mode, Config{})
			c.clients.lacksRights = x.lacksRights
			for port, addr := range c.publishedPorts(t) {
				if got := seenAs(t, x.from, addr, ""); got != x.want {
					t.Errorf("%s: the container saw %s, want %s", port, got, x.want)
				}
			}
			testutil.WaitFor(t, "the row is released", func() bool { return len(c.entry.InFlight()) == 0 })
		})
	}
}

func TestClientOfALocalLoadBalancerIsNotLocal(t *testing.T) {
	balancer := []netip.Prefix{netip.MustParsePrefix(localClient + "/32")}
	c := startClientCluster(t, ClientAddressOn, Config{ProxyProtocolFrom: balancer})
	for port, addr := range c.publishedPorts(t) {
		for _, client := range []string{announcedClient, localClient} {
			if got := seenAs(t, localClient, addr, "PROXY TCP4 "+client+" 127.0.0.1 1234 25\r\n"); got != client {
				t.Errorf("%s: the container saw %s, want %s", port, got, client)
			}
		}
	}
}

func TestClientWaitsForTheContainersNode(t *testing.T) {
	c := startClientCluster(t, ClientAddressOn, Config{})
	for port, addr := range c.publishedPorts(t) {
		c.owner.failures.Store(2)
		c.clients.failures.Store(2)
		if got := seenAs(t, outsideClient, addr, ""); got != outsideClient {
			t.Errorf("%s: the container saw %s, want %s", port, got, outsideClient)
		}
	}
	if n := c.entry.suspected.count() + c.owner.suspected.count(); n > 0 {
		t.Errorf("the container was reported %d times, want no blame for its node", n)
	}
}

func TestClientIsNeverConnectedDirectly(t *testing.T) {
	c := startClientCluster(t, ClientAddressOn, Config{PlannedHold: 300 * time.Millisecond})
	c.owner.failures.Store(1 << 30)
	c.clients.failures.Store(1 << 30)
	for port, addr := range c.publishedPorts(t) {
		if got := seenAs(t, outsideClient, addr, ""); got != "refused" {
			t.Errorf("%s: the container saw %s, want a refusal", port, got)
		}
	}
}

func TestClientGoesToAnotherReplicaWhileANodeIsAway(t *testing.T) {
	c := startClientCluster(t, ClientAddressOn, Config{})
	c.owner.failures.Store(1 << 30)
	table := tcpTable(2, c.table.Services[0].Rows[0], greetingRow(t, 2, "n1"))
	table.Services[0].ClientAddress = ClientAddressOn
	c.entry.SetTable(table)

	addr := addServiceListener(t, c.entry, "db")
	for range 4 {
		if got := seenAs(t, outsideClient, addr, ""); got != outsideClient {
			t.Errorf("the container saw %s, want %s", got, outsideClient)
		}
	}
}

func TestClosedPortRefusesItsClientWithoutWaiting(t *testing.T) {
	c := startClientCluster(t, ClientAddressOn, Config{PlannedHold: time.Hour})
	table := tcpTable(2, Row{Number: 1, Generation: 1, Node: "n2", Addr: testutil.ReserveAddr(), Direct: true})
	table.Services[0].ClientAddress = ClientAddressOn
	c.entry.SetTable(table)
	c.owner.SetTable(table)

	expectReset(t, addServiceListener(t, c.entry, "db"))
	if c.entry.suspected.count() != 1 {
		t.Errorf("reported rows = %v, want the one that refused", c.entry.suspected.rows)
	}
}

func TestCallByNameNeedsNoHandOff(t *testing.T) {
	c := startClientCluster(t, ClientAddressOn, Config{})
	c.owner.failures.Store(1 << 30)
	table := tcpTable(2, c.table.Services[0].Rows...)
	table.Services[0].ClientAddress, table.Services[0].DiscoveryAddr = ClientAddressOn, insideIP
	c.entry.SetTable(table)

	addr := addListener(t, c.entry, insideIP.String()+":0", func(l net.Listener) net.Listener { return ServiceListener{l, "db"} })
	if got := seenAs(t, outsideClient, addr, ""); got != "127.0.0.1" {
		t.Errorf("the container saw %s, want the node", got)
	}
}
