package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"time"

	"orch/agent/api"
	"orch/agent/cluster/auth"
	"orch/agent/lib/backoff"
	"orch/fsm"
)

// A node whose disk is not writable, or whose Raft port is blocked, receives no log entries. It
// still proxies requests and owns containers, and with an old state it would route to containers
// that should stop and never stop them. So it fetches the state from the leader's API and uses that
// until its log has caught up. So does a node that hears the leader but gets no entries, as when a
// snapshot does not fit on its disk. It would otherwise refuse even 'orchctl status' as not ready.

// relayedState is a state that was fetched from a leader.
type relayedState struct {
	leader string
	view   *fsm.State
}

const (
	// RelayAfter is how long Raft must have had no leader before the state is fetched. An election
	// in the lan profile is over by then.
	RelayAfter = time.Second
	// relayInterval is the time between two fetches. Drains wait for it, and the state of a busy
	// cluster is under 2 MiB.
	relayInterval = 250 * time.Millisecond
	// relayTimeout bounds one fetch.
	relayTimeout = time.Second
	// firstFetchTimeout is for a stopped node, whose profile is unknown. It allows for a new connection in any.
	firstFetchTimeout = 2 * time.Second
)

// stateRelay fetches the leader's state while the log does not deliver it.
type stateRelay struct {
	views *Views
	peers *Peers
	log   *slog.Logger
}

func (r *stateRelay) run(ctx context.Context) error {
	if !r.views.identity.WaitJoined(ctx) {
		return nil
	}

	for wait := relayInterval; ; {
		if !backoff.Sleep(ctx, wait) {
			return nil
		}

		next := time.Now().Add(relayInterval)
		applied := r.views.Store.View().Applied
		stalled := r.peers.logStalled.Swap(false)
		switch since, old := r.views.Raft.LeaderlessSince(), r.views.relayed.Load(); {
		case since.IsZero() && old != nil && applied >= old.view.Applied:
			if r.views.relayed.CompareAndSwap(old, nil) {
				r.log.Info("the log has caught up; no longer fetching the state from the leader", "index", applied)
			}
		case old != nil, stalled, !since.IsZero() && time.Since(since) >= RelayAfter: // also while the log catches up
			r.refresh(ctx)
		case since.IsZero(): // even if the leader fails now, no fetch is due before then
			next = time.Now().Add(RelayAfter)
		}

		wait = time.Until(next)
	}
}

// leaderCandidates returns the nodes that may be the leader, the last known one first.
func (r *stateRelay) leaderCandidates(old *relayedState) []fsm.Node {
	var out []fsm.Node
	for _, o := range r.views.KnownNodes() {
		switch {
		case o.ID == r.views.Self || o.Status == fsm.NodeLeft:
		case old != nil && o.ID == old.leader:
			out = append([]fsm.Node{o}, out...)
		default:
			out = append(out, o)
		}
	}
	return out
}

// fetchLeaderState tries the nodes in turn. Only a leader that has a quorum returns its state.
func fetchLeaderState(ctx context.Context, nodes []fsm.Node, cluster string, timeout time.Duration,
	clientAt func(addr string) *api.Client) (*relayedState, error) {
	failed := errors.New("no leader returned its state")
	for _, o := range nodes {
		timeoutCtx, cancel := context.WithTimeout(ctx, timeout)
		v, err := clientAt(o.APIAddr).Table(timeoutCtx)
		cancel()
		switch {
		case err != nil:
			failed = errors.Join(failed, fmt.Errorf("node %s: %w", o.ID, err))
		case v.ClusterID == cluster:
			return &relayedState{o.ID, v}, nil
		}
	}
	return nil, failed
}

// refresh fetches the state from the current leader.
func (r *stateRelay) refresh(ctx context.Context) {
	old, epoch := r.views.relayed.Load(), r.views.identity.Epoch()
	current, err := fetchLeaderState(ctx, r.leaderCandidates(old), r.views.identity.ClusterID(),
		relayTimeout+r.peers.delay, r.peers.ClientAt)
	if err != nil {
		if old != nil && old.leader != "" {
			r.views.relayed.CompareAndSwap(old, &relayedState{"", old.view}) // the state stays valid, but its source is no longer the leader
		}
		return
	}
	if r.views.identity.Epoch() != epoch || !r.views.relayed.CompareAndSwap(old, current) {
		return // the cluster was recovered meanwhile, so the state may be obsolete
	}
	if old == nil {
		r.log.Warn("Raft delivers no entries from the leader; using the state from its API",
			"leader", current.leader, "index", current.view.Applied)
	}
	if old == nil || current.view.Applied != old.view.Applied {
		r.views.Store.Poke()
	}
}

// waitForLeaderState fetches the leader's state for a node that has credentials but no state of its
// own. It waits for an election if necessary.
func waitForLeaderState(ctx context.Context, keys *auth.Manager, self string, nodes []fsm.Node, cluster string) (*relayedState, error) {
	ctx, cancel := context.WithTimeout(ctx, leaderStateTimeout)
	defer cancel()
	others := slices.DeleteFunc(slices.Clone(nodes), func(o fsm.Node) bool { return o.ID == self || o.Status == fsm.NodeLeft })
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
		return keys.DialRaft(ctx, addr, "") // without a state, the node at an address is unknown
	}}
	for {
		current, err := fetchLeaderState(ctx, others, cluster, firstFetchTimeout,
			func(addr string) *api.Client { return api.NewClient(addr, transport) })
		if err == nil {
			return current, nil
		}
		if !backoff.Sleep(ctx, relayInterval) {
			return nil, err
		}
	}
}

// leaderStateTimeout allows for two elections in the cloud profile.
const leaderStateTimeout = 5 * time.Second
