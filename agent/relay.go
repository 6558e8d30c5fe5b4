package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

// A node whose disk takes no writes, or whose Raft port is shut, hears of no change by the
// log. It has no vote then, but it proxies, and it owns containers: from an old table it
// would send requests to what is to stop, and would end nothing. So it asks the leader for
// the table, and goes by that until its log has caught up.

// relayedState is a table that a leader has given.
type relayedState struct {
	leader string
	view   *fsm.State
}

const (
	// RelayAfter is how long no leader is heard of before one is asked: elections of the
	// lan profile are over by then.
	RelayAfter = time.Second
	// relayInterval is the time between two questions: a drain waits for it, and the table
	// of a busy cluster is under 2 MiB.
	relayInterval = 250 * time.Millisecond
	// relayTimeout bounds one of them.
	relayTimeout = time.Second
)

// stateRelay asks the leader for its table while the log does not bring it.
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
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(wait):
		}
		next := time.Now().Add(relayInterval)
		at := r.views.Store.View().Applied
		switch since, old := r.views.Raft.Leaderless(), r.views.relayed.Load(); {
		case since.IsZero() && old != nil && at >= old.view.Applied:
			if r.views.relayed.CompareAndSwap(old, nil) {
				r.log.Info("the log has caught up; the leader's table is asked for no more", "index", at)
			}
		case old != nil, !since.IsZero() && time.Since(since) >= RelayAfter: // also while the log catches up
			r.refresh(ctx)
		case since.IsZero(): // a leader that is lost now is not asked for sooner
			next = time.Now().Add(RelayAfter)
		}
		wait = time.Until(next)
	}
}

// leaderCandidates are the nodes that may lead, in the order in which they are asked.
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

// fetchLeaderState asks nodes, one after the other: only the one that leads gives its table, and only
// while a majority follows it.
func fetchLeaderState(ctx context.Context, nodes []fsm.Node, cluster string, at func(addr string) *api.Client) (*relayedState, error) {
	failed := errors.New("no node that leads gives its table")
	for _, o := range nodes {
		limited, cancel := context.WithTimeout(ctx, relayTimeout)
		v, err := at(o.APIAddr).Table(limited)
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

// refresh takes the table of whoever leads: the one that did a moment ago is asked first.
func (r *stateRelay) refresh(ctx context.Context) {
	old, epoch := r.views.relayed.Load(), r.views.identity.Epoch()
	now, err := fetchLeaderState(ctx, r.leaderCandidates(old), r.views.identity.ClusterID(), r.peers.clientAt)
	if err != nil {
		if old != nil && old.leader != "" {
			r.views.relayed.CompareAndSwap(old, &relayedState{"", old.view}) // its word still counts, but it leads no more
		}
		return
	}
	if r.views.identity.Epoch() != epoch || !r.views.relayed.CompareAndSwap(old, now) {
		return // the cluster was recovered meanwhile: that table may be of before
	}
	if old == nil {
		r.log.Warn("no leader is heard by Raft; going by the table that it gives over the API", "leader", now.leader, "index", now.view.Applied)
	}
	if old == nil || now.view.Applied != old.view.Applied {
		r.views.Store.Poke()
	}
}
