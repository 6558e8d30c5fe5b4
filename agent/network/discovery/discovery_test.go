package discovery

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"orch/scripts/testkit/testutil"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// testNode runs service discovery for services that a test can change. Each listener responds with
// its service's name.
type testNode struct {
	*Discovery
	mu       sync.Mutex
	services []Service
	changed  chan struct{}
}

func (node *testNode) setServices(services ...Service) {
	node.mu.Lock()
	node.services = services
	node.mu.Unlock()
	select {
	case node.changed <- struct{}{}:
	default:
	}
}

func (node *testNode) listServices() []Service {
	node.mu.Lock()
	defer node.mu.Unlock()
	return slices.Clone(node.services)
}

// startNode starts service discovery with the given data directory. releaseBlock releases the
// address block, and shutdown also stops serving.
func startNode(t *testing.T, dataDir string, services ...Service) (node *testNode, releaseBlock, shutdown func()) {
	t.Helper()
	testutil.SlowTier(t)
	if os.Geteuid() != 0 {
		testutil.Missing(t, "adding service addresses requires root")
	}
	node = &testNode{services: services, changed: make(chan struct{}, 1)}
	var served sync.WaitGroup
	node.Discovery = Open(Config{
		Dir: dataDir, Public: "127.0.0.1", Services: node.listServices, Changed: func() (<-chan struct{}, func()) { return node.changed, func() {} },
		Serve: func(ctx context.Context, l net.Listener, service string) error {
			server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Connection", "close")
				fmt.Fprintf(w, "%q", service)
			})}
			context.AfterFunc(ctx, func() { server.Close() })
			served.Go(func() { server.Serve(l) })
			return nil
		},
		ServeDNS: func(ctx context.Context, _ net.PacketConn, _ net.Listener) error {
			<-ctx.Done()
			return nil
		},
		Logger: slog.New(slog.DiscardHandler),
	})
	if reason, _ := node.State(); reason != "" {
		t.Fatal(reason)
	}
	held, releaseBlock := context.WithCancel(context.Background())
	ctx, stop := context.WithCancel(context.Background())
	var ran sync.WaitGroup
	ran.Go(func() {
		if err := node.Run(ctx, held); err != nil {
			t.Error(err)
		}
	})
	shutdown = sync.OnceFunc(func() {
		releaseBlock()
		stop()
		ran.Wait()
		served.Wait()
	})
	t.Cleanup(func() {
		shutdown()
		Remove(dataDir)
	})
	return node, releaseBlock, shutdown
}

func eventually(t *testing.T, f func() error) {
	t.Helper()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(20 * time.Second); ; <-tick.C {
		err := f()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
}

var testClient = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 20 * time.Second}

// serviceAt returns the quoted name of the service that is served at addr.
func serviceAt(addr string) (string, error) {
	resp, err := testClient.Get("http://" + addr)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	return string(b), err
}

func expectService(t *testing.T, addr, service string) {
	t.Helper()
	eventually(t, func() error {
		got, err := serviceAt(addr)
		if err == nil && got != fmt.Sprintf("%q", service) {
			err = fmt.Errorf("%s serves %s, want %q", addr, got, service)
		}
		return err
	})
}

// TestServicesAreReachableByName checks that a name leads to its service on each port, for as long
// as the service exists.
func TestServicesAreReachableByName(t *testing.T) {
	users, db := Service{Name: "users", Number: 1, Ports: []int{8000, 80}}, Service{
		Name: "db", Number: 700, Ports: []int{5432}, Public: testutil.ReservePort(),
	}
	node, _, _ := startNode(t, t.TempDir(), users, db)
	for name, number := range map[string]int{"users": 1, "db": 700, "nobody": 0} {
		if a, found := node.Find(name); found != (number != 0) || a != node.Address(number) {
			t.Errorf("Find(%s) = %v, %t, want the service's address", name, a, found)
		}
	}
	at := func(s Service, port int) string {
		return netip.AddrPortFrom(node.Address(s.Number), uint16(port)).String()
	}
	expectService(t, at(users, 80), "users")
	expectService(t, at(users, 8000), "users")
	expectService(t, at(db, 5432), "db")
	expectService(t, fmt.Sprint("127.0.0.1:", db.Public), "db")
	expectService(t, node.ProxyAddress(), "")
	node.setServices(users)
	eventually(t, func() error {
		if got, err := serviceAt(at(db, 5432)); err == nil {
			return fmt.Errorf("a deleted service is still served: %s", got)
		}
		return nil
	})
	expectService(t, at(users, 80), "users")
	hosts := []string{"users:" + node.Address(1).String(), "users.orch:" + node.Address(1).String()}
	if !slices.Equal(node.Hosts(), hosts) {
		t.Errorf("Hosts = %q, want %q", node.Hosts(), hosts)
	}
}

// TestAddressBlockSurvivesHandover checks that a node's next process gets the same block while the
// previous one still serves, and that two nodes never share a block.
func TestAddressBlockSurvivesHandover(t *testing.T) {
	s := Service{Name: "users", Number: 1, Ports: []int{80}}
	dataDir := t.TempDir()
	before, releaseBlock, shutdown := startNode(t, dataDir, s)
	other, _, _ := startNode(t, t.TempDir(), s)
	if before.Block() == other.Block() {
		t.Fatalf("two nodes share the block %s", before.Block())
	}
	addr := net.JoinHostPort(before.Address(1).String(), "80")
	expectService(t, addr, "users")
	releaseBlock()
	after, _, _ := startNode(t, dataDir, s)
	if after.Block() != before.Block() {
		t.Fatalf("block after handover = %s, want %s", after.Block(), before.Block())
	}
	shutdown()
	expectService(t, addr, "users")
}

func TestNewNodeLeavesTheBlockOfARestartingNode(t *testing.T) {
	routed := map[netip.Prefix]bool{blockPrefix(0): true, blockPrefix(2): true, blockPrefix(5): true}
	order := blockOrder(5, routed)
	if len(order) != maxBlocks || !slices.Equal(order[:3], []int{5, 1, 3}) || !slices.Equal(order[maxBlocks-2:], []int{0, 2}) {
		t.Errorf("order = %v, want its own block 5 first, and the routed blocks 0 and 2 last", order)
	}
	stopped, _, shutdown := startNode(t, t.TempDir())
	shutdown()
	if !routedBlocks()[stopped.Block()] {
		t.Errorf("the block %s of a stopped node does not count as routed", stopped.Block())
	}
}

// TestPortInUseIsReported checks that the fault is reported, and that the port is opened once it is
// free.
func TestPortInUseIsReported(t *testing.T) {
	port := testutil.ReservePort()
	l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	node, _, _ := startNode(t, t.TempDir(), Service{Name: "db", Number: 1, Ports: []int{5432}, Public: port})
	eventually(t, func() error {
		faults := node.PortFaults()
		if len(faults) != 1 || faults[0].Service != "db" || !strings.Contains(faults[0].Err.Error(), l.Addr().String()) || faults[0].Since.IsZero() {
			return fmt.Errorf("PortFaults = %+v, want the port in use", faults)
		}
		return nil
	})
	l.Close()
	expectService(t, l.Addr().String(), "db")
	if faults := node.PortFaults(); len(faults) > 0 {
		t.Errorf("PortFaults = %+v after the port was opened, want none", faults)
	}
}

// TestListenersFilterClients checks that the filter drops disallowed clients, and that service
// listeners use it.
func TestListenersFilterClients(t *testing.T) {
	l, err := reusePort.Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	checks := 0
	filtering := filteredListener{l.(*net.TCPListener), func(netip.Addr) bool { checks++; return checks > 1 }}
	for range 2 {
		conn, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
	}
	conn, err := filtering.Accept()
	if err != nil || checks != 2 {
		t.Fatalf("Accept: err = %v after %d checks, want success after 2", err, checks)
	}
	conn.Close()
	node, _, _ := startNode(t, t.TempDir())
	listener, err := node.listen(t.Context(), endpoint{addr: netip.AddrPortFrom(node.Address(9), 80).String(), service: "users"})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	if _, filtered := listener.(filteredListener); !filtered {
		t.Error("a service listener has no client filter")
	}
}

// TestOnlyLocalPeersAreAllowed checks that a route to the service addresses is not enough for
// access.
func TestOnlyLocalPeersAreAllowed(t *testing.T) {
	peers := localPeers{bridge: "lo", block: blockPrefix(0)}
	for addr, want := range map[string]bool{
		"127.0.0.9": true, "::ffff:127.0.0.1": true, "169.254.33.7": true, "169.254.169.254": false, "192.0.2.1": false,
		"2001:db8::1": false, "169.254.36.7": false,
	} {
		if got := peers.contains(netip.MustParseAddr(addr)); got != want {
			t.Errorf("contains(%s) = %t, want %t", addr, got, want)
		}
	}
}
