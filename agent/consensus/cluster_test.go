package consensus

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"orch/scripts/local"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// testTimeout is how long a condition may take on a machine that others use too.
const testTimeout = 20 * time.Second

// listMachine is a small real machine: an ordered list of what was proposed. "refuse"
// is refused.
type listMachine struct {
	mu        sync.Mutex
	Entries   []appliedEntry
	applyGate chan struct{} // Apply waits until it is closed, when set
}

type appliedEntry struct {
	Index, Term uint64
	Data        string
}

var errRejected = errors.New("refused by the machine")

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

// testNode is one node of a test's cluster, which can be closed and reopened.
type testNode struct {
	*Node
	state *listMachine
	cfg   Config
}

type testCluster struct {
	t     testing.TB
	nodes []*testNode
}

func lanTimings(t testing.TB) Timings {
	t.Helper()
	timings, err := Profile("lan")
	if err != nil {
		t.Fatal(err)
	}
	return timings
}

func (c *testCluster) config(id string) Config {
	return Config{ID: id, Addr: "127.0.0.1:0", Dir: local.Folder(c.t), Timings: lanTimings(c.t), Logger: testLogger(c.t)}
}

func testLogger(t testing.TB) *slog.Logger { return local.Logger(t, slog.LevelWarn) }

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

func (s *testNode) close(t testing.TB) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	if err := s.Node.Close(ctx); err != nil {
		t.Errorf("close %s: %v", s.cfg.ID, err)
	}
}

// reopen starts a closed server on its folder and address, with an empty machine.
func (c *testCluster) reopen(s *testNode) {
	c.t.Helper()
	fresh := c.open(s.cfg)
	*s = *fresh
}

// newCluster makes n voters. edit may change each node's Config.
func newCluster(t testing.TB, n int, edit func(i int, cfg *Config)) *testCluster {
	t.Helper()
	c := &testCluster{t: t}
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
	for _, s := range c.nodes[1:] { // a leader whose disk stalls may be lost in between
		local.Until(t, s.cfg.ID+" is a member", func() bool { return c.leader().AddNonvoter(ctx, s.cfg.ID, s.Addr()) == nil })
		addr := c.leader().Status().Commit
		local.Until(t, s.cfg.ID+" has caught up", func() bool { return s.Status().Applied >= addr })
		local.Until(t, s.cfg.ID+" has a vote", func() bool { return c.leader().AddVoter(ctx, s.cfg.ID, s.Addr()) == nil })
	}
	for _, s := range c.nodes {
		// Of all, not of its own alone: one that does not know another's vote yet elects nobody.
		local.Until(t, s.cfg.ID+" knows all votes", func() bool {
			all, err := s.Members()
			return err == nil && len(all) == n && !slices.ContainsFunc(all, func(m Member) bool { return !m.Voter })
		})
	}
	return c
}

// leader waits for one that can commit. Those in without are not asked.
func (c *testCluster) leader(without ...*testNode) *testNode {
	c.t.Helper()
	var found *testNode
	local.Until(c.t, "there is a leader", func() bool {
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

func (c *testCluster) others(except *testNode) []*testNode {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(s *testNode) bool { return s == except })
}

// propose adds data through whoever leads; it is sure to be applied after it.
func (c *testCluster) propose(data string, without ...*testNode) {
	c.t.Helper()
	local.Until(c.t, "accepted: "+data, func() bool {
		_, _, err := c.leader(without...).Propose(timeoutCtx(c.t, 2*time.Second), []byte(data))
		return err == nil
	})
}

// waitForAgreement waits until all lists are equal and have what must be there.
func (c *testCluster) waitForAgreement(required ...string) {
	c.t.Helper()
	c.waitForAgreementAmong(c.nodes, required...)
}

func (c *testCluster) waitForAgreementAmong(nodes []*testNode, required ...string) {
	c.t.Helper()
	local.Until(c.t, "all machines are equal", func() bool {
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
