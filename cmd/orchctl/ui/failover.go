package ui

import (
	"context"
	"fmt"
	"slices"
	"time"

	"orch/agent/api"
)

const (
	// slowAfter is how long a poll may take before other nodes are tried as well.
	slowAfter = time.Second
	// maxCandidates is how many other nodes are tried at once, each for candidateTimeout.
	maxCandidates    = 3
	candidateTimeout = 3 * time.Second
	// failoverWait is how long a request waits for a node that responds. It is short, because the
	// request occupies one of the browser's six connections.
	failoverWait    = 5 * time.Second
	maxReadAttempts = 3
)

// node is the connection to one node.
type node struct {
	addr   string
	client *api.Client
	inUse  context.Context // done after close
	cancel context.CancelFunc
}

func (m *monitor) newNode(ctx context.Context, addr string) (*node, error) {
	client, err := m.cfg.Connect(addr)
	if err != nil {
		return nil, err
	}
	inUse, cancel := context.WithCancel(ctx)
	return &node{addr, client, inUse, cancel}, nil
}

func (n *node) close() {
	n.cancel()
	n.client.Close()
}

// connect makes the first poll, which decides the cluster that the dashboard shows.
func (m *monitor) connect(ctx context.Context) error {
	n, err := m.newNode(ctx, m.cfg.Addrs[0])
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, m.cfg.Timeout)
	defer cancel()
	result := m.fetchOverview(ctx, n)
	if result.err != nil {
		n.close()
		return result.err
	}
	m.update(nil, func(s *state) { s.record(result) })
	return nil
}

// The ranks of a node, worst first. A node without a leader may be cut off from the others.
const (
	rankFailed = iota
	rankLeaderless
	rankGood
)

// rank counts a denial as a good response, so that a revoked user is not taken to a node that has
// yet to learn of the revocation.
func rank(o api.Overview, err error) int {
	switch {
	case isDenial(err):
		return rankGood
	case err != nil:
		return rankFailed
	case o.Status.Leader == "":
		return rankLeaderless
	}
	return rankGood
}

func (s state) rank() int {
	if !s.waitingSince.IsZero() && time.Since(s.waitingSince) > slowAfter {
		return rankFailed
	}
	return rank(s.overview, s.err)
}

// failOver changes to the first node whose response is better than that of the node in use.
func (m *monitor) failOver(ctx context.Context) {
	before := m.current()
	if before.rank() == rankGood {
		return
	}

	search, endSearch := context.WithTimeout(ctx, candidateTimeout)
	defer endSearch()

	results, started := make(chan pollResult), 0
	for _, addr := range m.candidates(before) {
		if n, err := m.newNode(ctx, addr); err == nil { // polls report expired credentials
			started++
			go func() { results <- m.fetchOverview(search, n) }()
		}
	}

	for range started {
		result := <-results
		unused := result.node
		m.update(before.node, func(s *state) {
			// On a slow link, the node in use has responded meanwhile and is waiting again.
			current := s.rank()
			if s.received.After(result.requested) {
				current = rank(s.overview, s.err)
			}
			if rank(result.overview, result.err) > current {
				unused = s.node
				s.record(result)
				endSearch()
			}
		})

		unused.close()
	}
}

// candidates returns the next few of the other nodes' addresses.
func (m *monitor) candidates(s state) (next []string) {
	addrs := slices.Clone(m.cfg.Addrs)
	if m.cfg.Remote {
		addrs = append(addrs, s.overview.Addrs...)
	}
	slices.Sort(addrs)
	addrs = slices.DeleteFunc(slices.Compact(addrs), func(addr string) bool { return addr == s.node.addr })
	for range min(maxCandidates, len(addrs)) {
		next = append(next, addrs[m.nextCandidate%len(addrs)])
		m.nextCandidate++
	}
	return next
}

// stateAfter waits for the success of a poll that began after a given time.
func (m *monitor) stateAfter(ctx context.Context, t time.Time) (state, error) {
	ctx, cancel := context.WithTimeout(ctx, failoverWait)
	defer cancel()
	s, ok := m.waitFor(ctx, func(s state) bool {
		isFresh := s.err == nil && s.requested.After(t)
		return isFresh || s.denial != nil
	})
	if !ok {
		return s, s.staleReason()
	}
	return s, s.denial
}

func (s state) staleReason() error {
	if s.err != nil {
		return s.err
	}
	return fmt.Errorf("node %s does not respond", s.overview.Node)
}

// read calls f, which must be safe to repeat, and calls it again if its node fails or is replaced.
func (m *monitor) read(ctx context.Context, f func(context.Context, state) error) error {
	after := time.Now().Add(-staleAfter)
	for attempt := 1; ; attempt++ {
		s, err := m.stateAfter(ctx, after)
		if err != nil {
			return err
		}
		attemptCtx, cancel := context.WithCancel(ctx)
		stop := context.AfterFunc(s.node.inUse, cancel)
		err = f(attemptCtx, s)
		stop()
		cancel()
		if !isConnectionError(err) || attempt == maxReadAttempts || ctx.Err() != nil {
			return err
		}
		after = time.Now()
	}
}
