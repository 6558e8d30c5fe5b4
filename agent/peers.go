package agent

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	"orch/agent/api"
	"orch/agent/control"
	"orch/fsm"
)

// Peers asks other nodes, over one connection pool. A node's address is that of the
// table, so a node that moved is found again.
type Peers struct {
	views       *Views
	auth        *Manager
	clock       *Clock
	localReport func() api.Report // what this node says of itself
	transport   *http.Transport

	mu      sync.Mutex
	clients map[string]*api.Client // by API address
}

// peerDialTimeout bounds a connection to another node, handshake and all: a lost host answers nothing at all.
const peerDialTimeout = 500 * time.Millisecond

func newPeers(v *Views, t *Manager, c *Clock, own func() api.Report) *Peers {
	p := &Peers{views: v, auth: t, clock: c, localReport: own, clients: map[string]*api.Client{}}
	p.transport = &http.Transport{DialContext: p.dial, MaxIdleConnsPerHost: 16, IdleConnTimeout: 30 * time.Second}
	return p
}

// dial connects to the node that the table has at an address, by TLS.
func (p *Peers) dial(ctx context.Context, _, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, peerDialTimeout)
	defer cancel()
	c, err := p.auth.Dial(ctx, addr, nodeAt(p.views.KnownNodes(), addr))
	if err != nil { // a handshake that fails too: nothing has been asked yet
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	return c, nil
}

// nodeAt is the node that the table has at an API address, or empty. One that is dead may
// have lost its address to another, and is meant only where there is no other.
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

func (p *Peers) Close() { p.transport.CloseIdleConnections() }

func (p *Peers) clientAt(addr string) *api.Client {
	p.mu.Lock()
	defer p.mu.Unlock()
	c := p.clients[addr]
	if c == nil {
		c = api.NewClient(addr, p.transport)
		p.clients[addr] = c
	}
	return c
}

func (p *Peers) Client(id string) (*api.Client, error) {
	n, ok := p.views.view().Node(id)
	if !ok {
		return nil, fmt.Errorf("%w: %q", fsm.ErrNoSuchNode, id)
	}
	return p.clientAt(n.APIAddr), nil
}

// LeaderClient returns a client of the leader, when that is another node.
func (p *Peers) LeaderClient() (*api.Client, error) {
	id := p.views.Leader()
	if id == "" {
		return nil, fmt.Errorf("%w is known to node %s", api.ErrNoLeader, p.views.Self)
	}
	if id == p.views.Self {
		return nil, fmt.Errorf("%w: node %s has just become it; try again", api.ErrNoLeader, id)
	}
	if c, err := p.Client(id); err == nil {
		return c, nil
	}
	// This node has not caught up with its own table yet: those it was told of when
	// it joined will do.
	for _, n := range p.views.KnownNodes() {
		if n.ID == id {
			return p.clientAt(n.APIAddr), nil
		}
	}
	return nil, fmt.Errorf("%w: the address of node %s is not known here yet", api.ErrNoLeader, id)
}

func (p *Peers) forwardProposal(ctx context.Context, c fsm.Command) (any, error) {
	leader, err := p.LeaderClient()
	if err != nil {
		return nil, err
	}
	turn, err := leader.Propose(ctx, c)
	if _, takes := c.(fsm.TakeTurns); !takes || err != nil {
		return nil, err
	}
	return turn, nil
}

// leaderApplied is the index that the leader has applied.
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

// queryAppliedIndex asks the leader, and takes the cluster's time from it. After a start the log does not
// tell that: its newest entry may be of any age.
func (p *Peers) queryAppliedIndex(ctx context.Context, leader *api.Client) (uint64, error) {
	r, err := leader.Committed(ctx)
	if err == nil && r.Now != 0 {
		p.clock.observe(r.Now, true, time.Now())
	}
	return r.AppliedIndex, err
}

// WaitCaughtUp waits until this node has applied all that was committed when it
// asked the leader.
func (p *Peers) WaitCaughtUp(ctx context.Context) error {
	for {
		index, err := p.leaderApplied(ctx)
		if err == nil {
			return p.views.WaitFor(ctx, func(v *fsm.State) bool { return v.Applied >= index })
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("catch up with the leader: %w", context.Cause(ctx))
		case <-time.After(leaderRetryInterval):
		}
	}
}

// leaderRetryInterval is the wait between questions to a leader that is not there
// yet: a third of the lan profile's election.
const leaderRetryInterval = 100 * time.Millisecond

// fetchReport is what a node says of itself.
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
		err = fmt.Errorf("node %q answers at the address of %q", r.Node, id)
	}
	return r, err
}

// reportTimeout bounds the question how far another node has applied.
const reportTimeout = 300 * time.Millisecond

// Reports is reports for one who waits.
func (p *Peers) Reports(ctx context.Context, v *fsm.State) map[string]api.Report {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	return p.fetchReports(ctx, v)
}

// fetchReports asks every node that has not left at once; one that does not answer in time is
// not among them.
func (p *Peers) fetchReports(ctx context.Context, v *fsm.State) map[string]api.Report {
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
	for _, l := range r.InFlight {
		out.Loads = append(out.Loads, control.Load(l))
	}
	return out, err
}

// ProbeFrom implements control.Peers.
func (p *Peers) ProbeFrom(ctx context.Context, id string, row fsm.Container) error {
	c, err := p.Client(id)
	if err != nil {
		return err
	}
	v, err := c.Probe(ctx, api.RowRef{Service: row.Service, Number: row.Number, Generation: row.Generation})
	if err == nil && !v.Healthy {
		err = &control.Unhealthy{Reason: v.Reason, Silent: v.Silent}
	}
	return err
}
