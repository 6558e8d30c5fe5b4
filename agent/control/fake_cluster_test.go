package control

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"testing"
	"time"

	"orch/agent/control/probe"
	"orch/fsm"
	"orch/fsm/appspec"
)

// fakeCluster is a real state store behind an in-process log, with fake nodes, gossip and Raft. Use
// it inside a synctest bubble.
type fakeCluster struct {
	t      *testing.T
	store  *fsm.Store
	net    *fakeNetwork
	logger *slog.Logger

	mu            sync.Mutex
	index         uint64
	commitHook    func(fsm.Command) error // if nil, every command is committed
	log           []fsm.Command           // accepted commands, except TakeTurns, Observe and Note
	barriers      int
	gossip        map[string]string
	apiDown       map[string]bool           // nodes whose API does not respond
	inFlight      map[string]map[rowKey]int // by node
	lag           map[string]uint64         // how far a node's state and proxy lag
	fenced        map[string]bool           // nodes whose disk rejects writes
	heartbeatLost map[string]bool           // nodes that the leader's heartbeats do not reach
	noLeader      map[string]bool           // nodes that report having no leader
	failChange    map[string]bool           // membership changes that fail
	voters        map[string]Voter
	changes       []string // Raft membership changes so far
	stopped       map[rowKey]time.Time
	exec          func(row fsm.Container) (ExecResult, error) // runs a health command; if nil, it succeeds

	sinceSuccess func() time.Duration // what node c reports about acts/1; if nil, nothing
	origins      map[string]string    // what every node reports
}

func newFakeCluster(t *testing.T, nodes ...string) *fakeCluster {
	return newFakeClusterAt(t, fsm.NewestLevel, nodes...)
}

func newFakeClusterAt(t *testing.T, level int, nodes ...string) *fakeCluster {
	c := &fakeCluster{
		t: t, store: fsm.NewStore(), net: newFakeNetwork(), gossip: map[string]string{}, apiDown: map[string]bool{},
		inFlight: map[string]map[rowKey]int{}, lag: map[string]uint64{}, voters: map[string]Voter{}, fenced: map[string]bool{}, heartbeatLost: map[string]bool{}, noLeader: map[string]bool{}, failChange: map[string]bool{}, stopped: map[rowKey]time.Time{},
	}
	c.logger = slog.New(slog.DiscardHandler)
	c.mustPropose(fsm.InitCluster{ClusterID: "test", Level: level})
	for _, id := range nodes {
		c.join(id)
		c.voters[id] = Voter{id, "raft-" + id, true}
	}
	c.log = nil
	return c
}

func (c *fakeCluster) join(id string) {
	c.mustPropose(fsm.PutNode{Node: fsm.Node{ID: id, Addr: id, APIAddr: "api-" + id, RaftAddr: "raft-" + id}})
	c.locked(func() { c.gossip[id] = "alive" })
}

func (c *fakeCluster) locked(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

func nowMillis() int64 { return time.Now().UnixMilli() }

func (c *fakeCluster) mustPropose(cmd fsm.Command) any {
	c.t.Helper()
	r, err := c.Propose(context.Background(), cmd)
	if err != nil {
		c.t.Fatalf("%T: %v", cmd, err)
	}
	return r
}

// Propose implements Proposer: it encodes, applies and checks every invariant.
func (c *fakeCluster) Propose(ctx context.Context, cmd fsm.Command) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if c.commitHook != nil {
		if err := c.commitHook(cmd); err != nil {
			return nil, err
		}
	}
	data, err := fsm.Encode(nowMillis(), cmd)
	if err != nil {
		return nil, err
	}
	c.index++
	result := c.store.Apply(c.index, 1, data)
	if err := fsm.Check(c.store.View()); err != nil {
		c.t.Errorf("after %+v: %v", cmd, err)
	}
	if err, ok := result.(error); ok {
		return nil, err
	}
	switch cmd.(type) {
	case fsm.TakeTurns, fsm.Observe, fsm.Note:
	default:
		c.log = append(c.log, cmd)
	}
	return result, nil
}

// Barrier implements Proposer.
func (c *fakeCluster) Barrier(ctx context.Context) error {
	c.locked(func() { c.barriers++ })
	return ctx.Err()
}

func (c *fakeCluster) View() *fsm.State                     { return c.store.View() }
func (c *fakeCluster) Subscribe() (<-chan struct{}, func()) { return c.store.Subscribe() }
func (c *fakeCluster) Changed() <-chan struct{}             { return nil }

// Members implements Members.
func (c *fakeCluster) Members() []Member {
	c.mu.Lock()
	defer c.mu.Unlock()
	var out []Member
	for id, s := range c.gossip {
		out = append(out, Member{ID: id, Status: s, Since: time.Now().Add(-time.Minute)})
	}
	return out
}

var errAPIDown = errors.New("connection refused")

// Report implements Peers.
func (c *fakeCluster) Report(_ context.Context, id string) (Report, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.apiDown[id] {
		return Report{}, errAPIDown
	}
	at := c.store.View().Applied - c.lag[id]
	r := Report{Applied: at, Serving: at, Fenced: c.fenced[id], NoLeader: c.noLeader[id], Origins: c.origins}
	if c.sinceSuccess != nil && id == "c" {
		r.SinceSuccess = map[string]map[int]time.Duration{"acts": {1: c.sinceSuccess()}}
	}
	for k, n := range c.inFlight[id] {
		r.Loads = append(r.Loads, Load{k.service, k.number, k.generation, n})
	}
	return r, nil
}

// ProbeFrom implements Peers. The owner can always reach its own container.
func (c *fakeCluster) ProbeFrom(ctx context.Context, id string, row fsm.Container) error {
	var down bool
	c.locked(func() { down = c.apiDown[id] })
	if down {
		return errAPIDown
	}
	owner := c.newControl(id)
	defer owner.prober.Close()
	owner.prober = probe.New(c.net.dialLocal)
	return owner.Probe(ctx, row)
}

// The methods below implement Voters.

func (c *fakeCluster) Voters() ([]Voter, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var out []Voter
	for _, v := range c.voters {
		out = append(out, v)
	}
	return out, nil
}

// Silent implements Voters.
func (c *fakeCluster) Silent() map[string]time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	out := map[string]time.Time{}
	for id, lost := range c.heartbeatLost {
		if lost {
			out[id] = time.Now()
		}
	}
	return out
}

func (c *fakeCluster) recordChange(what, id string, f func()) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.failChange[what+" "+id] {
		return errors.New("refused")
	}
	c.changes = append(c.changes, what+" "+id)
	f()
	return nil
}

func (c *fakeCluster) AddNonvoter(_ context.Context, id, addr string) error {
	return c.recordChange("nonvoter", id, func() { c.voters[id] = Voter{id, addr, false} })
}

func (c *fakeCluster) AddVoter(_ context.Context, id, addr string) error {
	return c.recordChange("voter", id, func() { c.voters[id] = Voter{id, addr, true} })
}

func (c *fakeCluster) Remove(_ context.Context, id string) error {
	return c.recordChange("remove", id, func() { delete(c.voters, id) })
}

func (c *fakeCluster) Transfer(_ context.Context, to string) error {
	return c.recordChange("transfer", to, func() {})
}

func rowAddr(row fsm.Container) string { return fmt.Sprintf("%s:%d", row.Node, row.Port) }

// newControl returns the Control of one node.
func (c *fakeCluster) newControl(node string) *Control {
	return New(Config{
		Node: node, DialAddr: func(_ *fsm.State, row fsm.Container) string { return rowAddr(row) }, Dial: c.net.dial,
		Exec: c.execHealthCommand, Now: nowMillis, Jitter: func() float64 { return 0 }, Logger: c.logger,
	}, c, c, c, c, c)
}

// execHealthCommand fakes a health command in a row's container.
func (c *fakeCluster) execHealthCommand(_ context.Context, row fsm.Container, _ []string) (result ExecResult, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.net.locked(func() { c.net.probes[rowAddr(row)]++ })
	if c.exec != nil {
		return c.exec(row)
	}
	return result, nil
}

// startLeader runs the Control of node as leader. stop ends its term and waits for it.
func (c *fakeCluster) startLeader(node string) (ctl *Control, stop func()) {
	ctl = c.newControl(node)
	return ctl, runControl(c.t, ctl, true)
}

func runControl(t *testing.T, ctl *Control, states ...bool) (stop func()) {
	leadership := make(chan bool, len(states))
	for _, w := range states {
		leadership <- w
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- ctl.Run(ctx, leadership) }()
	return sync.OnceFunc(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("Run: %v", err)
		}
	})
}

// waitUntil waits for at most d of virtual time until ok is true, and returns how long that took.
func (c *fakeCluster) waitUntil(d time.Duration, what string, ok func(v *fsm.State) bool) time.Duration {
	c.t.Helper()
	changed, unsubscribe := c.store.Subscribe()
	defer unsubscribe()
	startedAt := time.Now()
	limit := time.After(d)
	for !ok(c.store.View()) {
		select {
		case <-changed:
		case <-time.After(5 * time.Millisecond):
		case <-limit:
			c.t.Fatalf("timed out after %s waiting for: %s\n%s", d, what, c.dump())
		}
	}
	return time.Since(startedAt)
}

// holdsFor checks that ok stays true for d.
func (c *fakeCluster) holdsFor(d time.Duration, what string, ok func(v *fsm.State) bool) {
	c.t.Helper()
	changed, unsubscribe := c.store.Subscribe()
	defer unsubscribe()
	limit := time.After(d)
	for {
		if v := c.store.View(); !ok(v) {
			c.t.Fatalf("did not hold for %s: %s\n%s", d, what, c.dump())
		}
		select {
		case <-changed:
		case <-limit:
			return
		}
	}
}

func (c *fakeCluster) dump() string {
	v := c.store.View()
	s := ""
	for _, e := range v.Events[max(0, len(v.Events)-25):] {
		s += fmt.Sprintf("%d %s %s/%d %s: %s\n", e.At%1e7, e.Kind, e.Service, e.Number, e.Node, e.Reason)
	}
	for _, r := range v.Containers {
		s += fmt.Sprintf("%+v\n", r)
	}
	return s
}

func (c *fakeCluster) commands() []fsm.Command {
	c.mu.Lock()
	defer c.mu.Unlock()
	return append([]fsm.Command(nil), c.log...)
}

func (c *fakeCluster) memberChanges() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return append([]string(nil), c.changes...)
}

func healthyRows(n int) func(*fsm.State) bool {
	return func(v *fsm.State) bool { return len(v.Rotation("acts")) == n }
}

// cutLeaderLink makes a row unreachable from the leader. Connections either fail or, if silently is
// set, hang.
func (c *fakeCluster) cutLeaderLink(r fsm.Container, silently bool) {
	c.net.locked(func() {
		c.net.cut[rowAddr(r)], c.net.blackholed[rowAddr(r)] = !silently, silently
	})
	c.net.container(rowAddr(r)).server.SetKeepAlivesEnabled(false) // closes the existing connection
}

func (c *fakeCluster) generations() map[int]uint64 {
	out := map[int]uint64{}
	for _, r := range c.store.View().Rows("acts") {
		out[r.Number] = r.Generation
	}
	return out
}

func (c *fakeCluster) sameGenerations(want map[int]uint64) func(*fsm.State) bool {
	return func(*fsm.State) bool { return maps.Equal(c.generations(), want) }
}

// testSpec returns the spec of the service under test, with at least n containers. Unresponsive
// containers are replaced quickly, and healthy ones count as steady immediately.
func testSpec(n int) appspec.Spec {
	s := appspec.Spec{Name: "acts", Image: "acts:1"}.WithDefaults()
	s.Health.Path, s.Health.Silence = "/health", appspec.Duration(time.Second)
	s.Rollout.Steady = appspec.Duration(time.Millisecond)
	s.Scale.Min = n
	return s
}

// crashingSpec is testSpec with the health path of acts, on which a 500 is a crash.
func crashingSpec(n int) appspec.Spec {
	s := testSpec(n)
	s.Image, s.Health.Path = "photos", "/api/v1/_health"
	return s
}
