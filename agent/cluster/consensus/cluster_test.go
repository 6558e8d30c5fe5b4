package consensus

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"orch/scripts/testkit/memnet"
	"orch/scripts/testkit/testutil"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// Most tests run their cluster on an in-memory network inside a synctest bubble, so timeouts and
// elections take no real time. The disks are real. Only the tests of the TCP listener, the disk
// usage test and the benchmark use real sockets and the real clock.

// testTimeout is a generous limit for operations that should succeed.
const testTimeout = 20 * time.Second

// listMachine is a state machine that records the applied commands in order. It rejects the command
// "refuse".
type listMachine struct {
	mu        sync.Mutex
	Entries   []appliedEntry
	applyGate chan struct{} // if set, Apply waits until it is closed
}

type appliedEntry struct {
	Index, Term uint64
	Data        string
}

var errRejected = errors.New("rejected by the state machine")

func (l *listMachine) Apply(index, term uint64, data []byte) any {
	l.mu.Lock()
	hold := l.applyGate
	l.mu.Unlock()
	if hold != nil {
		<-hold
	}
	if string(data) == "refuse" {
		return errRejected
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.Entries = append(l.Entries, appliedEntry{index, term, string(data)})
	return len(l.Entries)
}

func (l *listMachine) Snapshot() func(io.Writer) error {
	all := l.all()
	return func(w io.Writer) error { return json.NewEncoder(w).Encode(all) }
}

func (l *listMachine) Restore(r io.Reader) error {
	var all []appliedEntry
	if err := json.NewDecoder(r).Decode(&all); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.Entries = all
	return nil
}

func (l *listMachine) all() []appliedEntry {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.Entries)
}

func (l *listMachine) has(data string) bool {
	return slices.ContainsFunc(l.all(), func(e appliedEntry) bool { return e.Data == data })
}

// testNode is a node of a test cluster. It can be closed and reopened.
type testNode struct {
	*Node
	state *listMachine
	cfg   Config
}

type testCluster struct {
	t       testing.TB
	network *memnet.Network // nil for real TCP on loopback
	hosts   int             // number of IP addresses assigned
	nodes   []*testNode
}

// memLayer is a Layer on an in-memory network. Like plainTCP, it does not verify the peer's ID.
type memLayer struct {
	net.Listener
	host memnet.Host
}

func (l memLayer) Dial(ctx context.Context, _, addr string) (net.Conn, error) {
	return l.host.Dial(ctx, addr)
}

func lanTimings(t testing.TB) Timings {
	t.Helper()
	timings, err := Profile("lan")
	if err != nil {
		t.Fatal(err)
	}
	return timings
}

// config returns the configuration of a node on a new host.
func (c *testCluster) config(id string) Config {
	cfg := Config{ID: id, Addr: "127.0.0.1:0", Dir: testutil.TempDir(c.t), Timings: lanTimings(c.t), Logger: testLogger(c.t)}
	if c.network != nil {
		c.hosts++
		cfg.Addr = fmt.Sprintf("10.0.0.%d:7481", c.hosts)
		cfg.Layer = c.listen(cfg.Addr)
	}
	return cfg
}

func (c *testCluster) listen(addr string) Layer {
	c.t.Helper()
	host := c.hostAt(addr)
	l, err := host.Listen(addr)
	if err != nil {
		c.t.Fatal(err)
	}
	return memLayer{l, host}
}

func (c *testCluster) hostAt(addr string) memnet.Host {
	return c.network.Host(netip.MustParseAddrPort(addr).Addr().String())
}

func (c *testCluster) host(s *testNode) memnet.Host { return c.hostAt(s.Addr()) }

// dial connects to a node's Raft port from a host outside the cluster.
func (c *testCluster) dial(s *testNode) net.Conn {
	c.t.Helper()
	conn, err := c.network.Host("10.0.1.1").Dial(c.t.Context(), s.Addr())
	if err != nil {
		c.t.Fatal(err)
	}
	return conn
}

func testLogger(t testing.TB) *slog.Logger { return testutil.Logger(t, slog.LevelWarn) }

func (c *testCluster) open(cfg Config) *testNode {
	c.t.Helper()
	s := &testNode{state: &listMachine{}, cfg: cfg}
	n, err := Open(cfg, s.state)
	if err != nil {
		c.t.Fatal(err)
	}
	s.Node = n
	s.cfg.Addr = n.Addr()
	c.t.Cleanup(func() { s.close(c.t) })
	return s
}

func (n *testNode) close(t testing.TB) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	if err := n.Node.Close(ctx); err != nil {
		t.Errorf("close %s: %v", n.cfg.ID, err)
	}
}

// reopen restarts a closed node on its directory and address, with an empty state machine.
func (c *testCluster) reopen(s *testNode) {
	c.t.Helper()
	if c.network != nil {
		s.cfg.Layer = c.listen(s.cfg.Addr)
	}
	fresh := c.open(s.cfg)
	*s = *fresh
}

// newEmptyCluster returns a cluster without nodes on an in-memory network. Call it in a bubble.
func newEmptyCluster(t testing.TB) *testCluster { return &testCluster{t: t, network: memnet.New()} }

// newCluster starts n voters on an in-memory network. Call it in a bubble. edit, if not nil,
// changes each node's Config.
func newCluster(t testing.TB, n int, edit func(i int, cfg *Config)) *testCluster {
	t.Helper()
	return newEmptyCluster(t).startVoters(n, edit)
}

// newTCPCluster starts n voters on real loopback sockets. It cannot be used in a bubble.
func newTCPCluster(t testing.TB, n int) *testCluster {
	t.Helper()
	return (&testCluster{t: t}).startVoters(n, nil)
}

func (c *testCluster) startVoters(n int, edit func(i int, cfg *Config)) *testCluster {
	t := c.t
	t.Helper()
	for i := range n {
		cfg := c.config(fmt.Sprintf("n%d", i+1))
		if edit != nil {
			edit(i, &cfg)
		}
		c.nodes = append(c.nodes, c.open(cfg))
	}
	ctx := timeoutCtx(t, testTimeout)
	if err := c.nodes[0].Bootstrap(ctx); err != nil {
		t.Fatal(err)
	}
	c.leader()
	for _, s := range c.nodes[1:] { // on the real clock, leadership can change in between
		testutil.WaitFor(t, s.cfg.ID+" is a member", func() bool { return c.leader().AddNonvoter(ctx, s.cfg.ID, s.Addr()) == nil })
		commit := c.leader().Status().Commit
		testutil.WaitFor(t, s.cfg.ID+" has caught up", func() bool { return s.Status().Applied >= commit })
		testutil.WaitFor(t, s.cfg.ID+" is a voter", func() bool { return c.leader().AddVoter(ctx, s.cfg.ID, s.Addr()) == nil })
	}
	for _, s := range c.nodes {
		// A node that does not yet know that another one is a voter cannot elect it.
		testutil.WaitFor(t, s.cfg.ID+" knows all voters", func() bool {
			all, err := s.Members()
			return err == nil && len(all) == n && !slices.ContainsFunc(all, func(m Member) bool { return !m.Voter })
		})
	}
	return c
}

// leader waits for a leader that can commit, ignoring the nodes in without.
func (c *testCluster) leader(without ...*testNode) *testNode {
	c.t.Helper()
	var found *testNode
	testutil.WaitFor(c.t, "there is a leader", func() bool {
		for _, s := range c.nodes {
			if slices.Contains(without, s) || !s.leading.Load() {
				continue
			}
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			err := s.Barrier(ctx)
			cancel()
			if err == nil {
				found = s
				return true
			}
		}
		return false
	})
	return found
}

// makeLeader transfers leadership until s has it.
func (c *testCluster) makeLeader(s *testNode) {
	c.t.Helper()
	testutil.WaitFor(c.t, s.cfg.ID+" is the leader", func() bool {
		l := c.leader()
		if l != s {
			if err := l.Transfer(timeoutCtx(c.t, testTimeout), s.cfg.ID); err != nil {
				c.t.Log(err)
			}
		}
		return l == s
	})
}

func (c *testCluster) others(except *testNode) []*testNode {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(s *testNode) bool { return s == except })
}

// propose retries until the current leader has applied data.
func (c *testCluster) propose(data string, without ...*testNode) {
	c.t.Helper()
	testutil.WaitFor(c.t, "accepted: "+data, func() bool {
		_, _, err := c.leader(without...).Propose(timeoutCtx(c.t, 2*time.Second), []byte(data))
		return err == nil
	})
}

// waitForAgreement waits until all state machines are equal and contain the required commands.
func (c *testCluster) waitForAgreement(required ...string) {
	c.t.Helper()
	c.waitForAgreementAmong(c.nodes, required...)
}

func (c *testCluster) waitForAgreementAmong(nodes []*testNode, required ...string) {
	c.t.Helper()
	testutil.WaitFor(c.t, "all state machines are equal", func() bool {
		first := nodes[0].state.all()
		for _, h := range required {
			if !nodes[0].state.has(h) {
				return false
			}
		}
		for _, s := range nodes[1:] {
			if !slices.Equal(first, s.state.all()) {
				return false
			}
		}
		return true
	})
}

func timeoutCtx(t testing.TB, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	t.Cleanup(cancel)
	return ctx
}
