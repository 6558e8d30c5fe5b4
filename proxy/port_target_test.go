package proxy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

var (
	loopbackIP    = netip.MustParseAddr("127.0.0.1")
	insideNetwork = testutil.ReserveNetwork() // for the addresses of services and replicas
	insideIP      = netip.MustParseAddr(insideNetwork + ".9")
)

// echoPort starts a tcpEchoRow and returns its port.
func echoPort(t *testing.T, number int) int {
	t.Helper()
	return int(netip.MustParseAddrPort(tcpEchoRow(t, number).Addr).Port())
}

func targetTable(index uint64, port int, targets ...Target) Table {
	return Table{Index: index, Services: []Service{{Name: "db", Mode: "leased", TCP: true, DiscoveryAddr: insideIP, Port: port, Targets: targets}}}
}

func localTarget(node string) Target {
	return Target{Number: 1, Generation: 1, Node: node, IP: loopbackIP}
}

// addListener makes p serve the listener that wrap returns for addr, and returns its address.
func addListener(t testing.TB, p *testProxy, addr string, wrap func(net.Listener) net.Listener) string {
	t.Helper()
	l, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	if err := p.AddListener(t.Context(), wrap(l)); err != nil {
		t.Fatal(err)
	}
	return l.Addr().String()
}

func addPortListener(t *testing.T, p *testProxy, port int) string {
	t.Helper()
	return addListener(t, p, "127.0.0.1:0", func(l net.Listener) net.Listener { return PortListener{l, "db", port} })
}

func expectReset(t *testing.T, addr string) {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		return // the reset arrived first
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(time.Minute))
	if got, err := io.ReadAll(conn); err == nil || len(got) > 0 {
		t.Errorf("read %q, %v, want a reset", got, err)
	}
}

// relayNode connects to another proxy as its node's API would, after failing some attempts.
type relayNode struct {
	*testProxy
	failures atomic.Int32
}

func (n *relayNode) DialContainer(ctx context.Context, _ string, to ContainerPort) (Stream, error) {
	if n.failures.Add(-1) >= 0 {
		return nil, errors.New("the API is restarting")
	}
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: loopbackIP.AsSlice()})
	if err != nil {
		return nil, err
	}
	defer l.Close()
	conn, err := net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr))
	if err != nil {
		return nil, err
	}
	result := make(chan error, 2)
	go func() {
		result <- n.RelayToContainer(ctx, to, func() (Stream, error) {
			stream, err := l.AcceptTCP()
			result <- err
			return stream, err
		})
	}()
	if err := <-result; err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}

func TestOtherPortReachesAnotherNode(t *testing.T) {
	port := echoPort(t, 1)
	remote := &relayNode{testProxy: startProxy(t, "n2", &turnCounter{}, targetTable(1, 5432, localTarget("n2")))}
	remote.failures.Store(2)
	p := startProxyWith(t, Config{Node: "n1", Hold: time.Hour, Nodes: remote}, &turnCounter{},
		targetTable(1, 5432, Target{Number: 1, Generation: 1, Node: "n2"}))
	conn, r, _ := dialTCPService(t, addPortListener(t, p, port))
	expectReset(t, addPortListener(t, p, 1)) // without waiting for Hold
	p.SetTable(targetTable(2, 5432))
	if loads := p.InFlight(); len(loads) != 1 || loads[0] != (RowLoad{"db", 1, 1, 1}) {
		t.Errorf("in flight = %+v, want one connection on the row that has left the table", loads)
	}
	fmt.Fprint(conn, "hello ")
	conn.CloseWrite()
	if rest, err := io.ReadAll(r); string(rest) != "hello bye" || err != nil {
		t.Errorf("after half-close: read %q, %v, want the echo and bye", rest, err)
	}
	testutil.WaitFor(t, "the row is released", func() bool { return len(p.InFlight()) == 0 })
}

func TestNodeRelaysOnlyToItsOwnContainers(t *testing.T) {
	port := echoPort(t, 1)
	other := Target{Number: 2, Generation: 1, Node: "n3", IP: loopbackIP}
	p := startProxy(t, "n2", &turnCounter{}, targetTable(1, 5432, localTarget("n2"), other))
	for _, to := range []ContainerPort{
		{Service: "web", Number: 1, Generation: 1, Port: port},
		{Service: "db", Number: 1, Generation: 2, Port: port},
		{Service: "db", Number: 2, Generation: 1, Port: port},
		{Service: "db", Number: 1, Generation: 1}, // it is not in rotation
	} {
		err := p.RelayToContainer(t.Context(), to, func() (Stream, error) { return nil, errors.New("connected") })
		if !errors.Is(err, ErrNoTarget) {
			t.Errorf("%+v: err = %v, want ErrNoTarget", to, err)
		}
	}
}

func TestShutdownEndsRelays(t *testing.T) {
	remote := &relayNode{testProxy: startProxyWith(t, Config{Node: "n2", DrainTimeout: 50 * time.Millisecond}, &turnCounter{},
		targetTable(1, 5432, localTarget("n2")))}
	stream, err := remote.DialContainer(t.Context(), "n2", ContainerPort{Service: "db", Number: 1, Generation: 1, Port: echoPort(t, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Close()
	remote.stop()
	io.Copy(io.Discard, stream) // returns when the relay has closed it
	testutil.WaitFor(t, "the relay has ended", func() bool { return remote.metrics.conns.Load() == 0 })
}

func TestHealthyTargetsComeFirst(t *testing.T) {
	p := New(Config{}, nil, nil)
	p.SetTable(targetTable(1, 5432, Target{Number: 1, Fallback: true}, Target{Number: 2}, Target{Number: 3}, Target{Number: 4, Fallback: true},
		Target{Number: 5, Fallback: true}))
	for _, want := range []string{"[3 2 4 5]", "[2 3 5 1]"} {
		var got []int
		for _, c := range p.routing.Load().services["db"].targets.candidates() {
			got = append(got, c.Number)
		}
		if fmt.Sprint(got) != want {
			t.Errorf("candidates = %v, want %s", got, want)
		}
	}
}

func TestPortsOfServiceAddress(t *testing.T) {
	for _, c := range []struct {
		service    Service
		port, want int
	}{
		{Service{Port: 3000}, 3000, 0},
		{Service{Port: 3000}, 80, 0},
		{Service{Port: 3000}, 443, 443},
		{Service{Port: 5432, TCP: true}, 80, 80},
		{Service{}, 443, 0}, // a table of an older release
	} {
		c.service.Name, c.service.DiscoveryAddr = "s", insideIP
		p := New(Config{}, nil, nil)
		p.SetTable(Table{Services: []Service{c.service}})
		if d, _ := p.routing.Load().insideDestination(netip.AddrPortFrom(insideIP, uint16(c.port))); d.service != "s" || d.port != c.want {
			t.Errorf("port %d of %+v leads to %+v, want port %d", c.port, c.service, d, c.want)
		}
	}
}

// The declared port reaches an unhealthy container only by name. The listener on the service's
// address belongs to another service, like a published port on all addresses.
func TestUnhealthyContainerIsReachableByName(t *testing.T) {
	port := echoPort(t, 1)
	p := startProxy(t, "n1", &turnCounter{}, targetTable(1, port, localTarget("n1")))
	inside := addListener(t, p, fmt.Sprint(insideIP, ":", port), func(l net.Listener) net.Listener { return ServiceListener{l, "other"} })
	conn, _, row := dialTCPService(t, inside)
	if conn.Close(); row != "row 1\n" {
		t.Errorf("greeting = %q, want row 1", row)
	}
	expectReset(t, addServiceListener(t, p, "db"))
}

func TestPreparedConnectionServesItsClient(t *testing.T) {
	t.Parallel()
	var accepted atomic.Int32
	backend := netip.MustParseAddrPort(testutil.Serve(t, func(conn *net.TCPConn) { fmt.Fprint(conn, "connection ", accepted.Add(1)) }))
	p := startProxy(t, "n1", &turnCounter{}, targetTable(1, 5432, localTarget("n1")))
	from, to := netip.MustParseAddrPort(testutil.ReserveAddr()), netip.AddrPortFrom(insideIP, backend.Port())
	addListener(t, p, to.String(), func(l net.Listener) net.Listener { return l })
	for _, closed := range []netip.AddrPort{netip.AddrPortFrom(insideIP, 1), netip.AddrPortFrom(insideIP.Next(), backend.Port())} {
		if p.Prepare(t.Context(), from, closed) {
			t.Errorf("Prepare accepts %s, where nothing listens", closed)
		}
	}
	if !p.Prepare(t.Context(), from, to) {
		t.Fatal("Prepare refuses an open port")
	}
	conn, err := net.DialTCP("tcp", net.TCPAddrFromAddrPort(from), net.TCPAddrFromAddrPort(to))
	if err != nil {
		t.Fatal(err)
	}
	got, err := io.ReadAll(conn)
	if conn.Close(); string(got) != "connection 1" {
		t.Errorf("read %q, %v, want the prepared connection", got, err)
	}
	p.Prepare(t.Context(), from, to)
	testutil.WaitFor(t, "the connection without a client expires", func() bool { return len(p.InFlight()) == 0 })
}

func TestHTTPServiceWithoutRowIsRefused(t *testing.T) {
	p := New(Config{Hold: time.Millisecond}, nil, nil)
	for _, rows := range [][]Row{nil, {{Number: 1}}} {
		p.SetTable(Table{Services: []Service{{Name: "web", DiscoveryAddr: insideIP, Port: 3000, Rows: rows}}})
		if got := p.Prepare(t.Context(), netip.AddrPort{}, netip.AddrPortFrom(insideIP, 80)); got != (rows != nil) {
			t.Errorf("Prepare with %d rows = %t", len(rows), got)
		}
	}
}
