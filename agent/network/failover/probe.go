package failover

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync"
	"time"
)

// nodeHistory is what the leader remembers about a node. A new leader starts over from the target's
// contents.
type nodeHistory struct {
	state         nodeState
	since         time.Time
	published     bool
	holdDown      time.Duration
	withdrawn     bool      // it has been withdrawn before
	republishedAt time.Time // when it was last published after a withdrawal
}

// observe probes all nodes concurrently.
func (u *Updater) observe(ctx context.Context, nodes []Node) []observation {
	states := make([]nodeState, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() { states[i] = u.probe(ctx, n.ProbeAddr) })
	}
	wg.Wait()

	now := time.Now()
	next := map[string]nodeHistory{}
	out := make([]observation, len(nodes))
	for i, n := range nodes {
		state := states[i]
		if state == stateServing && n.Leaving {
			state = stateLeaving
		}

		history, known := u.history[n.ID]
		if !known {
			history.holdDown = u.cfg.HoldDown
		}
		if !known || history.state != state {
			history.state, history.since = state, now
		}

		next[n.ID] = history
		out[i] = observation{
			Node: n, state: state, duration: now.Sub(history.since), published: history.published,
			holdDown: history.holdDown,
		}
	}

	u.history = next
	return out
}

// ProbeAddress returns the address at which to probe a node's proxy. If the proxy listens on all
// interfaces, it uses the node's own address.
func ProbeAddress(addr, proxyAddr string) string {
	host, port, err := net.SplitHostPort(proxyAddr)
	if err != nil {
		return proxyAddr
	}
	if host == "" || net.ParseIP(host).IsUnspecified() {
		return net.JoinHostPort(addr, port)
	}
	return proxyAddr
}

const (
	// stablePeriod is how long a node must stay published for its hold-down time to be reset.
	stablePeriod = 5 * time.Minute
	// maxHoldDown limits the hold-down time of a flapping node.
	maxHoldDown = 2 * time.Minute
)

// setPublished records whether a node is published. If a node is withdrawn soon after it was
// published again, its hold-down time doubles.
func (u *Updater) setPublished(id string, published bool) {
	history := u.history[id]
	switch {
	case published == history.published:
	case published && history.withdrawn:
		history.republishedAt = time.Now()
	case published:
	case time.Since(history.republishedAt) < stablePeriod:
		history.holdDown = min(2*history.holdDown, maxHoldDown)
	default:
		history.holdDown = u.cfg.HoldDown
	}
	history.published, history.withdrawn = published, history.withdrawn || !published
	u.history[id] = history
}

// probeTimeout limits one probe. Half of it is allowed for connecting.
const probeTimeout = time.Second

// probeNode determines a node's state from its public port.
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
