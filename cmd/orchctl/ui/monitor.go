package ui

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"orch/agent/api"
)

const (
	// pollInterval and the page's own interval add up to less than a second.
	pollInterval  = 400 * time.Millisecond
	statsInterval = time.Second
	// pollTimeout is generous, because the search for another node does not wait for it.
	pollTimeout = 10 * time.Second
	// idleAfter is how long polling continues after the last request of a page.
	idleAfter = 3 * time.Second
)

// monitor polls the cluster for all pages, and chooses the node that every request goes to.
type monitor struct {
	cfg Config

	mu          sync.Mutex
	state       state
	changed     chan struct{} // closed and replaced when state changes
	requests    int           // in progress
	lastRequest time.Time

	nextCandidate int // used only by failOver
}

// state is what the monitor knows. What it refers to is never modified.
type state struct {
	version uint64
	node    *node
	// overview is the last good one. requested and received are the times of its poll.
	overview            api.Overview
	requested, received time.Time
	// waitingSince is when the poll in progress began, or zero.
	waitingSince time.Time
	err          error // of the last poll
	denial       error // stays set until a node accepts the user again

	stats         json.RawMessage
	statsErr      error
	statsReceived time.Time
}

func newMonitor(cfg Config) *monitor { return &monitor{cfg: cfg, changed: make(chan struct{})} }

// run polls until ctx is done. The loops are separate, so that one that waits delays no other.
func (m *monitor) run(ctx context.Context) {
	var loops sync.WaitGroup
	loops.Go(func() { m.whileActive(ctx, pollInterval, m.pollOverview) })
	loops.Go(func() { m.whileActive(ctx, statsInterval, m.pollStats) })
	loops.Go(func() { m.whileActive(ctx, pollInterval, func() { m.failOver(ctx) }) })
	loops.Wait()
	m.current().node.close()
}

func (m *monitor) whileActive(ctx context.Context, interval time.Duration, pass func()) {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		m.mu.Lock()
		active := m.requests > 0 || time.Since(m.lastRequest) < idleAfter
		m.mu.Unlock()
		if active {
			pass()
		}
	}
}

// keepActive makes the monitor poll until shortly after release is called.
func (m *monitor) keepActive() (release func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.requests++
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.requests--
		m.lastRequest = time.Now()
	}
}

func (m *monitor) current() state {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state
}

// update changes the state, unless another node has replaced n.
func (m *monitor) update(n *node, change func(*state)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.state.node == n {
		change(&m.state)
		close(m.changed)
		m.changed = make(chan struct{})
	}
}

// waitFor returns the state once it meets a condition, or with false once ctx is done.
func (m *monitor) waitFor(ctx context.Context, condition func(state) bool) (state, bool) {
	for {
		m.mu.Lock()
		s, changed := m.state, m.changed
		m.mu.Unlock()
		if condition(s) {
			return s, true
		}
		select {
		case <-ctx.Done():
			return s, false
		case <-changed:
		}
	}
}

// pollResult is a node's response to a request for the overview.
type pollResult struct {
	node      *node
	requested time.Time
	overview  api.Overview
	err       error
}

func (s *state) record(r pollResult) {
	s.version++
	s.node = r.node
	s.err = r.err
	s.waitingSince = time.Time{}
	if r.err == nil {
		s.overview = r.overview
		s.requested = r.requested
		s.received = time.Now()
		s.denial = nil
	} else if isDenial(r.err) {
		s.denial = r.err
	}
}

func (m *monitor) pollOverview() {
	n := m.current().node
	ctx, cancel := context.WithTimeout(n.inUse, pollTimeout)
	defer cancel()
	m.update(n, func(s *state) { s.waitingSince = time.Now() })
	result := m.fetchOverview(ctx, n)
	m.update(n, func(s *state) { s.record(result) })
}

func (m *monitor) fetchOverview(ctx context.Context, n *node) pollResult {
	r := pollResult{node: n, requested: time.Now()}
	if end := m.cfg.Expires; !end.IsZero() && r.requested.After(end) {
		r.err = errorf("forbidden", "your certificate expired at %s: ask an admin for a new bundle ('orchctl grant %s --role %s')",
			end.Local().Format(time.DateTime), m.cfg.User, m.cfg.Role)
		return r
	}

	r.overview, r.err = n.client.Overview(ctx)

	got, want := r.overview.Status.ClusterID, m.current().overview.Status.ClusterID
	switch {
	case r.err != nil:
	case got == "":
		r.err = errorf("not_member", "node %s is not in a cluster: run 'orchctl init' or 'orchctl join ADDR'", r.overview.Node)
	case want != "" && got != want:
		r.err = errorf("foreign", "node %s is now in another cluster: run 'orchctl ui' again to see that one", r.overview.Node)
	}

	return r
}

func (m *monitor) pollStats() {
	before := m.current()
	if before.err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(before.node.inUse, pollTimeout)
	defer cancel()
	stats, err := before.node.client.Get(ctx, "/v1/stats")
	if isConnectionError(err) {
		return // the last figures stay until they are too old
	}
	m.update(before.node, func(s *state) {
		s.version++
		s.stats = stats
		s.statsErr = err
		s.statsReceived = time.Now()
	})
}
