package membership

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"orch/scripts/testkit/memnet"
	"orch/scripts/testkit/testutil"
)

func TestMain(m *testing.M) { os.Exit(testutil.RunWithLeakCheck(m)) }

// Most tests run their nodes on an in-memory network inside a synctest bubble, so probes and
// timeouts take no real time. Only the tests that create a testCluster without a network, and
// those in packets_test.go, use real sockets and the real clock.

// testTimeout is a generous limit for operations that should succeed.
const testTimeout = 20 * time.Second

// testNode is a running List.
type testNode struct {
	*List
	cancel context.CancelFunc
	done   chan error
}

// testCluster records the addresses of its nodes and provides them as seeds.
type testCluster struct {
	t       *testing.T
	network *memnet.Network // nil for real sockets
	mu      sync.Mutex
	addrs   []string
}

// newCluster returns an empty cluster on an in-memory network. Call it in a bubble.
func newCluster(t *testing.T) *testCluster {
	// memberlist's Shutdown does not wait for probes and streams. They must time out before the
	// test returns, because virtual time stops then.
	t.Cleanup(func() { time.Sleep(time.Hour) })
	return &testCluster{t: t, network: memnet.New()}
}

func (c *testCluster) seeds() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return append([]string(nil), c.addrs...)
}

func (c *testCluster) config(id, ip string) Config {
	timings, err := Profile("lan")
	if err != nil {
		c.t.Fatal(err)
	}
	cfg := Config{
		ID: id, BindAddr: ip, ClusterID: "c1", Timings: timings, Meta: Meta{API: ip + ":7480", Version: "v1"},
		Logger: testutil.Logger(c.t, slog.LevelWarn),
	}
	if c.network != nil {
		cfg.network = c.network.Host(ip)
	}
	return cfg
}

func (c *testCluster) start(cfg Config) *testNode {
	c.t.Helper()
	l, err := New(cfg)
	if err != nil {
		c.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	n := &testNode{List: l, cancel: cancel, done: make(chan error, 1)}
	go func() {
		n.done <- l.Run(ctx, c.seeds)
		close(n.done)
	}()
	c.t.Cleanup(func() { cancel(); <-n.done })
	select {
	case <-l.Ready():
	case err := <-n.done:
		c.t.Fatalf("%s: %v", cfg.ID, err)
	}
	c.mu.Lock()
	c.addrs = append(c.addrs, l.Addr())
	c.mu.Unlock()
	return n
}

// kill stops a node without announcing a leave.
func (n *testNode) kill(t *testing.T) {
	t.Helper()
	n.cancel()
	if err := <-n.done; err != nil {
		t.Fatal(err)
	}
}

func (n *testNode) member(id string) (m Member) {
	for _, m := range n.Members() {
		if m.ID == id {
			return m
		}
	}
	return m
}

func startThreeNodes(t *testing.T, edit func(*Config)) (*testCluster, []*testNode) {
	c := newCluster(t)
	return c, c.startThree(edit)
}

// startThree starts the nodes a, b and c, and waits until they all see each other.
func (c *testCluster) startThree(edit func(*Config)) []*testNode {
	var all []*testNode
	for i, id := range []string{"a", "b", "c"} {
		cfg := c.config(id, "127.0.0."+strconv.Itoa(i+1))
		if edit != nil {
			edit(&cfg)
		}
		all = append(all, c.start(cfg))
	}
	for _, n := range all {
		for _, id := range []string{"a", "b", "c"} {
			testutil.WaitFor(c.t, n.cfg.ID+" sees "+id, func() bool { return n.member(id).Status == Alive })
		}
	}
	return all
}

func portOf(t *testing.T, addr string) int {
	_, p, err := net.SplitHostPort(addr)
	if err != nil {
		t.Fatal(err)
	}
	n, err := strconv.Atoi(p)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// This test runs on real sockets and the real clock.
func TestGossipOverRealSockets(t *testing.T) {
	n := (&testCluster{t: t}).startThree(nil)
	// Joining uses TCP, and a ping uses only UDP.
	addr := net.UDPAddrFromAddrPort(netip.MustParseAddrPort(n[1].Addr()))
	testutil.WaitFor(t, "b responds to a ping", func() bool {
		_, err := n[0].gossip.Ping("b", addr)
		return err == nil
	})
}

// In a partition, both sides declare the other dead. They must find each other again through the
// seeds, even after memberlist has forgotten the dead nodes.
func TestPartitionedNodeRejoins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, n := startThreeNodes(t, nil)
		host := c.network.Host(n[2].cfg.BindAddr)
		host.Isolate()
		time.Sleep(2 * gossipToDeadTime)
		if majority, minority := n[0].member("c").Status, n[2].member("a").Status; majority != Dead || minority != Dead {
			t.Fatalf("a sees c as %s and c sees a as %s, want both dead", majority, minority)
		}
		host.Reconnect()
		for _, node := range n {
			testutil.WaitFor(t, node.cfg.ID+" sees all nodes again", func() bool {
				return formatStatuses(node.table) == "a=alive b=alive c=alive" && impairmentOf(node) == ""
			})
		}
	})
}

func TestDeadNodeIsDetectedAndCanRejoin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, n := startThreeNodes(t, nil)
		if m := n[0].member("c").Meta; m != n[2].cfg.Meta {
			t.Fatalf("metadata of c = %+v, want that of its Config", m)
		}
		for range len(n[0].Changed()) {
			<-n[0].Changed()
		}
		start := time.Now()
		n[2].kill(t)
		seen := map[string]bool{}
		for _, other := range n[:2] {
			testutil.WaitFor(t, "c is dead", func() bool { s := other.member("c").Status; seen[s] = true; return s == Dead })
		}
		if d := time.Since(start); d > 5*time.Second {
			t.Errorf("dead after %v, want under 5 s", d)
		} else {
			t.Logf("dead after %v", d)
		}
		if !seen[Suspect] {
			t.Error("c was never suspect before it was dead")
		}
		select {
		case <-n[0].Changed():
		default:
			t.Error("the change was not signaled")
		}
		cfg := n[2].cfg
		cfg.BindPort = portOf(t, n[2].Addr())
		cfg.Meta.Version = "v2"
		back := c.start(cfg)
		for _, other := range n[:2] {
			testutil.WaitFor(t, "c is back", func() bool { m := other.member("c"); return m.Status == Alive && m.Meta.Version == "v2" })
		}
		testutil.WaitFor(t, "c sees the others", func() bool { return back.member("a").Status == Alive && back.member("b").Status == Alive })
	})
}

func TestGracefulLeaveIsReportedAsLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, n := startThreeNodes(t, nil)
		// Let the initial metadata broadcast finish. Leave would wait for it on a mutex, which keeps
		// virtual time from advancing.
		time.Sleep(n[1].cfg.Timings.Stream)
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		if err := n[1].Leave(ctx); err != nil {
			t.Fatal(err)
		}
		n[1].kill(t)
		for _, other := range []*testNode{n[0], n[2]} {
			testutil.WaitFor(t, "b has left", func() bool { return other.member("b").Status == Left })
		}
		if err := n[1].Leave(ctx); !errors.Is(err, ErrNotRunning) {
			t.Fatalf("Leave after Run has returned = %v, want ErrNotRunning", err)
		}
	})
}

func TestSetMetaReachesOtherNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, n := startThreeNodes(t, nil)
		m := Meta{API: "127.0.0.1:1", Raft: "127.0.0.1:2", Proxy: "127.0.0.1:3", Version: "next"}
		if err := n[0].SetMeta(m); err != nil {
			t.Fatal(err)
		}
		for _, other := range n[1:] {
			testutil.WaitFor(t, "new metadata is known", func() bool { return other.member("a").Meta == m })
		}
		if err := n[0].SetMeta(Meta{Version: strings.Repeat("v", 500)}); !errors.Is(err, ErrMeta) {
			t.Fatalf("500 bytes: %v, want ErrMeta", err)
		}
		big := n[0].cfg
		big.Meta.Version = strings.Repeat("v", 513)
		if _, err := New(big); !errors.Is(err, ErrMeta) {
			t.Fatalf("New with 513 bytes: %v, want ErrMeta", err)
		}
	})
}

func TestDuplicateIDIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, n := startThreeNodes(t, nil)
		second, err := New(c.config("b", "127.0.0.9"))
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		err = second.Run(ctx, c.seeds)
		if !errors.Is(err, ErrDuplicate) || !strings.Contains(err.Error(), n[1].Addr()) {
			t.Fatalf("got %v, want ErrDuplicate naming %s", err, n[1].Addr())
		}
		for _, other := range n {
			if m := other.member("b"); m.Status != Alive || m.Addr != n[1].Addr() {
				t.Errorf("%s sees b as %+v", other.cfg.ID, m)
			}
		}
	})
}

// With only two nodes, the one that was there first must keep running.
func TestSingleNodeKeepsItsIDAgainstDuplicate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		first := c.start(c.config("a", "127.0.0.1"))
		testutil.WaitFor(t, "the first node is running", func() bool { return len(first.Members()) == 1 && impairmentOf(first) == "" })
		second, err := New(c.config("a", "127.0.0.2"))
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		if err := second.Run(ctx, c.seeds); !errors.Is(err, ErrDuplicate) {
			t.Fatalf("got %v, want ErrDuplicate", err)
		}
		third := c.start(c.config("b", "127.0.0.3"))
		testutil.WaitFor(t, "a third node sees the first", func() bool { return third.member("a").Addr == first.Addr() })
		select {
		case err := <-first.done:
			t.Fatalf("Run of the first node returned %v", err)
		default:
		}
	})
}

// A node that comes back at another address is not a duplicate of itself.
func TestNodeCanRejoinFromNewAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, n := startThreeNodes(t, nil)
		n[2].kill(t)
		moved := c.start(c.config("c", "127.0.0.8"))
		for _, other := range n[:2] {
			testutil.WaitFor(t, "c is alive at its new address", func() bool {
				m := other.member("c")
				return m.Status == Alive && m.Addr == moved.Addr()
			})
		}
	})
}

func TestUnauthorizedNodesCannotJoin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		key := bytes.Repeat([]byte{7}, 32)
		var mu sync.Mutex
		var refused []string
		c, n := startThreeNodes(t, func(cfg *Config) {
			cfg.Keys = [][]byte{key}
			cfg.Allow = func(id, _ string) error {
				if id == "a" || id == "b" || id == "c" {
					return nil
				}
				mu.Lock()
				defer mu.Unlock()
				refused = append(refused, id)
				return errors.New("unknown node")
			}
		})
		outsiders := map[string]*testNode{}
		for id, edit := range map[string]func(*Config){
			"label":   func(cfg *Config) { cfg.ClusterID = "c2"; cfg.Keys = [][]byte{key} },
			"nokey":   func(cfg *Config) {},
			"badkey":  func(cfg *Config) { cfg.Keys = [][]byte{bytes.Repeat([]byte{8}, 32)} },
			"unknown": func(cfg *Config) { cfg.Keys = [][]byte{key} },
		} {
			cfg := c.config(id, "127.0.0.7")
			edit(&cfg)
			outsiders[id] = c.start(cfg)
		}
		for id, s := range outsiders {
			if id == "unknown" {
				continue
			}
			testutil.WaitFor(t, id+" reports that it cannot join", func() bool { return impairmentOf(s) != "" })
			if got := len(s.Members()); got != 1 {
				t.Errorf("%s sees %d members, want 1", id, got)
			}
		}
		testutil.WaitFor(t, "Allow has rejected a node", func() bool { mu.Lock(); defer mu.Unlock(); return len(refused) > 0 })
		for _, own := range n {
			for _, m := range own.Members() {
				if outsiders[m.ID] != nil {
					t.Errorf("%s accepted %s as a member", own.cfg.ID, m.ID)
				}
			}
		}
	})
}

func TestNewRejectsInvalidConfig(t *testing.T) {
	c := &testCluster{t: t}
	for what, edit := range map[string]func(*Config){
		"no ID":               func(cfg *Config) { cfg.ID = "" },
		"no cluster":          func(cfg *Config) { cfg.ClusterID = "" },
		"unspecified address": func(cfg *Config) { cfg.BindAddr = "0.0.0.0" },
		"no key off loopback": func(cfg *Config) { cfg.BindAddr = "192.0.2.1" },
		"short key":           func(cfg *Config) { cfg.Keys = [][]byte{[]byte("short")} },
		"no timings":          func(cfg *Config) { cfg.Timings = Timings{} },
	} {
		cfg := c.config("a", "127.0.0.1")
		edit(&cfg)
		if _, err := New(cfg); err == nil {
			t.Errorf("%s: New succeeded, want an error", what)
		}
	}
	for _, name := range []string{"lan", "cloud", "wan"} {
		if _, err := Profile(name); err != nil {
			t.Error(err)
		}
	}
	if _, err := Profile("moon"); err == nil {
		t.Error("an unknown profile was accepted")
	}
}

// This test runs on real sockets.
func TestRunFailsIfAddressIsInUse(t *testing.T) {
	c := &testCluster{t: t}
	first := c.start(c.config("a", "127.0.0.6"))
	cfg := c.config("b", "127.0.0.6")
	cfg.BindPort = portOf(t, first.Addr())
	second, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := second.Run(context.Background(), c.seeds); err == nil || !strings.Contains(err.Error(), first.Addr()) {
		t.Fatalf("got %v, want an error naming %s", err, first.Addr())
	}
}

func impairmentOf(l interface{ Impaired() (string, time.Time) }) string {
	reason, _ := l.Impaired()
	return reason
}
