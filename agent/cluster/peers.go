package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"orch/agent/api"
	"orch/agent/cluster/auth"
	"orch/agent/control"
	"orch/agent/control/probe"
	"orch/agent/lib/backoff"
	"orch/fsm"
)

// Peers provides API clients for the other nodes, over one connection pool. It looks addresses up
// in the state, so it finds a node that has moved.
type Peers struct {
	views       *Views
	auth        *auth.Manager
	clock       *Clock
	localReport func() api.Report // this node's own report
	transport   *http.Transport
	delay       time.Duration // the profile's PeerDelay

	// electionTime is how long a node waits for a leader before it assumes that there is no quorum.
	electionTime time.Duration
	// behindAt is when this node started, or was last found to be behind the leader.
	behindAt atomic.Pointer[time.Time]
	// caughtUpAt is when this node last had the leader's state. It is nil after a start, and while it is behind.
	caughtUpAt atomic.Pointer[time.Time]
	// logStalled asks the stateRelay for the leader's state, because a request has waited for the log in vain.
	logStalled atomic.Bool

	mu      sync.Mutex
	clients map[string]*api.Client // by API address
}

// peerDialTimeout bounds a connection to another node, including the handshake. A lost host never
// responds.
const peerDialTimeout = 500 * time.Millisecond

// selfDialTimeout bounds a connection to this node, which may be busy but cannot be lost.
const selfDialTimeout = 10 * time.Second

func newPeers(v *Views, keys *auth.Manager, c *Clock, localReport func() api.Report) *Peers {
	p := &Peers{views: v, auth: keys, clock: c, localReport: localReport, clients: map[string]*api.Client{}}
	p.transport = &http.Transport{DialContext: p.dial, MaxIdleConnsPerHost: 16, IdleConnTimeout: 30 * time.Second}
	return p
}

// WithTimeout bounds calls to other nodes. timeout is for one network, and is extended as the profile requires.
func (p *Peers) WithTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, timeout+p.delay)
}

// dial opens a TLS connection to the node that has this address in the state.
func (p *Peers) dial(ctx context.Context, _, addr string) (net.Conn, error) {
	node, timeout := nodeAt(p.views.KnownNodes(), addr), peerDialTimeout
	if node == p.views.Self {
		timeout = selfDialTimeout
	}
	ctx, cancel := p.WithTimeout(ctx, timeout)
	defer cancel()
	c, err := p.auth.Dial(ctx, addr, node)
	if op := (*net.OpError)(nil); errors.As(err, &op) && op.Op == "dial" {
		return nil, err
	}
	if err != nil { // any other failure counts as a dial error too: no request was sent
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	return c, nil
}

// nodeAt returns the ID of the node with an API address, or "". A dead node may have lost its
// address to another, so it is returned only if no other node has it.
func nodeAt(nodes []fsm.Node, addr string) string {
	id := ""
	for _, o := range nodes {
		switch {
		case o.APIAddr != addr || o.Status == fsm.NodeLeft:
		case o.Status != fsm.NodeDead:
			return o.ID
		default:
			id = o.ID
		}
	}
	return id
}

// Close closes the idle connections.
func (p *Peers) Close() { p.transport.CloseIdleConnections() }

// ClientAt returns a client for the node at an API address.
func (p *Peers) ClientAt(addr string) *api.Client {
	p.mu.Lock()
	defer p.mu.Unlock()
	c := p.clients[addr]
	if c == nil {
		c = api.NewClient(addr, p.transport)
		p.clients[addr] = c
	}
	return c
}

// Client returns a client for a node.
func (p *Peers) Client(id string) (*api.Client, error) {
	n, ok := p.views.View().Node(id)
	if !ok {
		return nil, fmt.Errorf("%w: %q", fsm.ErrNoSuchNode, id)
	}
	return p.ClientAt(n.APIAddr), nil
}

// LeaderClient returns a client for the leader. It fails if this node is the leader, or a clone.
func (p *Peers) LeaderClient() (*api.Client, error) {
	if p.views.identity.Get().Clone {
		return nil, cloneRefusal(p.views.Self)
	}

	id := p.views.Leader()
	if id == "" {
		return nil, fmt.Errorf("%w is known to node %s", api.ErrNoLeader, p.views.Self)
	}
	if id == p.views.Self {
		return nil, fmt.Errorf("%w: node %s has just become the leader; try again", api.ErrNoLeader, id)
	}
	if c, err := p.Client(id); err == nil {
		return c, nil
	}
	// The state has not caught up yet, so use the members from when this node joined.
	for _, n := range p.views.KnownNodes() {
		if n.ID == id {
			return p.ClientAt(n.APIAddr), nil
		}
	}
	return nil, fmt.Errorf("%w: the address of node %s is not known here yet", api.ErrNoLeader, id)
}

// forwardProposal sends a command to the leader. Followers forward commands and not HTTP requests,
// because runners and proxies also propose, and have no request. There is at most one hop, since a
// node that is not the leader rejects the command.
func (p *Peers) forwardProposal(ctx context.Context, c fsm.Command) (any, error) {
	leader, err := p.LeaderClient()
	if err != nil {
		return nil, err
	}
	result, err := leader.Propose(ctx, c)
	takesTurns := c.Kind() == fsm.KindTakeTurns || c.Kind() == fsm.KindTakeTurnBatch
	if err != nil || !takesTurns {
		return nil, err
	}
	return result, nil
}

// leaderApplied returns the index that the leader has applied.
func (p *Peers) leaderApplied(ctx context.Context) (uint64, error) {
	if p.views.IsLeader() {
		if err := p.views.Raft.Barrier(ctx); err != nil {
			return 0, err
		}
		return p.views.Store.View().Applied, nil
	}
	leader, err := p.LeaderClient()
	if err != nil {
		return 0, err
	}
	return p.queryAppliedIndex(ctx, leader)
}

// queryAppliedIndex queries the leader, and also sets the clock from its response. After a start
// the log cannot do that, because its newest entry may be of any age.
func (p *Peers) queryAppliedIndex(ctx context.Context, leader *api.Client) (uint64, error) {
	r, err := leader.Committed(ctx)
	if err == nil && r.Now != 0 {
		p.clock.observe(r.Now, liveStamp, time.Now())
	}
	return r.AppliedIndex, err
}

// WaitCaughtUp waits until this node has applied everything that was committed before the call.
func (p *Peers) WaitCaughtUp(ctx context.Context) error {
	for {
		index, err := p.leaderApplied(ctx)
		if err == nil {
			return p.views.WaitFor(ctx, func(v *fsm.State) bool { return v.Applied >= index })
		}
		if !backoff.Sleep(ctx, leaderRetryInterval) {
			return fmt.Errorf("catch up with the leader: %w", context.Cause(ctx))
		}
	}
}

// leaderRetryInterval is the wait for a leader between attempts, a third of an election in the lan
// profile.
const leaderRetryInterval = 100 * time.Millisecond

// fetchReport returns a node's report about itself.
func (p *Peers) fetchReport(ctx context.Context, id string) (api.Report, error) {
	if id == p.views.Self {
		return p.localReport(), nil
	}
	c, err := p.Client(id)
	if err != nil {
		return api.Report{}, err
	}
	r, err := c.Report(ctx)
	if err == nil && r.Node != id {
		err = fmt.Errorf("node %q responded at the address of %q", r.Node, id)
	}
	return r, err
}

// reportTimeout bounds a query for reports while a user is waiting.
const reportTimeout = 300 * time.Millisecond

// Reports returns the reports of the nodes that respond within reportTimeout.
func (p *Peers) Reports(ctx context.Context, v *fsm.State) map[string]api.Report {
	ctx, cancel := p.WithTimeout(ctx, reportTimeout)
	defer cancel()
	return p.FetchReports(ctx, v)
}

// FetchReports queries all nodes that have not left, concurrently. It omits those that do not
// respond in time.
func (p *Peers) FetchReports(ctx context.Context, v *fsm.State) map[string]api.Report {
	var mu sync.Mutex
	var wg sync.WaitGroup
	out := map[string]api.Report{}
	for _, o := range v.Nodes {
		if o.Status == fsm.NodeLeft {
			continue
		}

		wg.Go(func() {
			r, err := p.fetchReport(ctx, o.ID)
			if err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			out[o.ID] = r
		})
	}
	wg.Wait()

	return out
}

// Report implements control.Peers.
func (p *Peers) Report(ctx context.Context, id string) (control.Report, error) {
	r, err := p.fetchReport(ctx, id)
	out := control.Report{Applied: r.AppliedIndex, Serving: r.ServingIndex, Fenced: r.Fenced, NoLeader: r.NoLeader, Trust: r.TrustIndex}
	out.SinceSuccess = r.SinceSuccess
	out.Origins = r.Origins
	for _, l := range r.InFlight {
		out.Loads = append(out.Loads, control.Load(l))
	}
	return out, err
}

// ProbeFrom implements control.Peers.
func (p *Peers) ProbeFrom(ctx context.Context, id string, row fsm.Container) error {
	return p.probe(ctx, id, row, "")
}

// CheckFrom implements control.Config.CheckFrom.
func (p *Peers) CheckFrom(ctx context.Context, row fsm.Container, check control.Check) error {
	return p.probe(ctx, row.Node, row, check)
}

// ConnectsFrom reports whether a node is known to be able to connect to a row.
func (p *Peers) ConnectsFrom(ctx context.Context, id string, row fsm.Container) bool {
	return p.probe(ctx, id, row, control.ConnectCheck) == nil
}

func (p *Peers) probe(ctx context.Context, id string, row fsm.Container, check control.Check) error {
	c, err := p.Client(id)
	if err != nil {
		return err
	}
	v, err := c.Probe(ctx, api.RowRef{Service: row.Service, Number: row.Number, Generation: row.Generation, Check: string(check)})
	if err == nil && !v.Healthy {
		err = &probe.Unhealthy{Reason: v.Reason, Code: v.Code, Silent: v.Silent, Refused: v.Refused}
	}
	return err
}
