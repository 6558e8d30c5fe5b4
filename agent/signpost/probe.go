package signpost

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync"
	"time"
)

// nodeHistory is what a leader remembers of a node. The next one begins anew with what the post
// says.
type nodeHistory struct {
	state         nodeState
	since         time.Time
	published     bool
	holdDown      time.Duration
	withdrawn     bool      // clients were led elsewhere before
	republishedAt time.Time // when they were led to it again
}

// observe asks all nodes at once.
func (k *Keeper) observe(ctx context.Context, nodes []Node) []observation {
	states := make([]nodeState, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() { states[i] = k.probe(ctx, n.Public) })
	}
	wg.Wait()
	now, next, out := time.Now(), map[string]nodeHistory{}, make([]observation, len(nodes))
	for i, n := range nodes {
		state := states[i]
		if state == stateServing && n.Goes {
			state = stateLeaving
		}
		m, known := k.history[n.ID]
		if !known {
			m.holdDown = k.cfg.Pause
		}
		if !known || m.state != state {
			m.state, m.since = state, now
		}
		next[n.ID] = m
		out[i] = observation{Node: n, Is: state, For: now.Sub(m.since), In: m.published, Pause: m.holdDown}
	}
	k.history = next
	return out
}

// PublicPort is where a node can be asked for requests: one whose proxy listens on every address
// of its machine has named none of them.
func PublicPort(addr, proxyAddr string) string {
	host, port, err := net.SplitHostPort(proxyAddr)
	if ip := net.ParseIP(host); err == nil && (host == "" || ip != nil && ip.IsUnspecified()) {
		return net.JoinHostPort(addr, port)
	}
	return proxyAddr
}

const (
	// stablePeriod is how long a node has to last for its next pause to be the shortest again.
	stablePeriod = 5 * time.Minute
	// maxHoldDown of a node that comes and goes.
	maxHoldDown = 2 * time.Minute
)

// setPublished remembers whether clients are led to a node. One that goes soon after it was let in
// waits twice as long the next time.
func (k *Keeper) setPublished(id string, published bool) {
	m := k.history[id]
	switch {
	case published == m.published:
	case published && m.withdrawn:
		m.republishedAt = time.Now()
	case published:
	case time.Since(m.republishedAt) < stablePeriod:
		m.holdDown = min(2*m.holdDown, maxHoldDown)
	default:
		m.holdDown = k.cfg.Pause
	}
	m.published, m.withdrawn = published, m.withdrawn || !published
	k.history[id] = m
}

// probeTimeout bounds a question to a node; a part of it is for the connection.
const probeTimeout = time.Second

// probeNode learns how a node is from its public port.
func probeNode(ctx context.Context, addr string) nodeState {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+"/-/alive", nil)
	if err != nil {
		return stateUnreachable
	}
	t := &http.Transport{DisableKeepAlives: true, DialContext: (&net.Dialer{Timeout: probeTimeout / 2}).DialContext}
	resp, err := t.RoundTrip(req)
	var dial *net.OpError
	switch {
	case errors.As(err, &dial) && dial.Op == "dial":
		return stateUnreachable
	case err != nil:
		return stateUnresponsive
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return stateLeaving
	}
	return stateServing
}
