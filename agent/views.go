package agent

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"orch/agent/api"
	"orch/agent/consensus"
	"orch/fsm"
)

// Views are the tables that a node can ask, each newer or older than the others:
//
//   - store: what its own log has brought. Commands of this node's are judged by it.
//   - committed: that, or where the log stands still (a full disk, a shut port) what the
//     leader has given over the API. The worker and every decision go by it.
//   - view: that, or until the log has caught up after a restart the table that this node
//     served last. The proxy and `orchctl ps` go by it.
//   - known: the nodes of it, or before there is one those that it was told of when it joined.
type Views struct {
	Self     string
	identity *IdentityStore
	Store    *fsm.Store
	Raft     *consensus.Node // nil until the log is open
	Saved    *fsm.State      // what this node served before its restart, or nil
	// relayed is the leader's table while the log does not bring it, else nil.
	relayed atomic.Pointer[relayedState]
}

// Committed is the newest table that was committed, by the log or by the leader's word;
// unlike view, never what this node served before a restart.
func (t *Views) Committed() *fsm.State {
	v := t.Store.View()
	if r := t.relayed.Load(); r != nil && r.view.Changed > v.Changed {
		return r.view
	}
	return v
}

// view is the newest table this node knows: the replicated one, or until that
// has caught up the one it served before its restart.
func (t *Views) view() *fsm.State {
	v := t.Committed()
	if t.Saved != nil && t.Saved.Changed > v.Changed {
		return t.Saved
	}
	return v
}

// KnownNodes are the nodes of the table, or until there is one those of the admission.
func (t *Views) KnownNodes() []fsm.Node {
	if v := t.view(); len(v.Nodes) > 0 {
		return v.Nodes
	}
	return t.identity.InitialPeers()
}

// longestDrain is what connections get that this process ends for another one of its node.
func (t *Views) longestDrain() time.Duration {
	longest := drainTimeout
	for _, s := range t.view().Services {
		longest = max(longest, time.Duration(s.Spec.Drain))
	}
	return longest
}

// Leader is who leads, as far as this node knows by Raft or else by the API.
func (t *Views) Leader() string {
	id, _ := t.Raft.Leader()
	since, r := t.Raft.Leaderless(), t.relayed.Load()
	switch {
	case since.IsZero():
		return id
	case r != nil:
		return r.leader
	case time.Since(since) < RelayAfter:
		return id // the last one; most likely it leads on
	}
	return ""
}

// IsLeader says whether this node does, by Raft.
func (t *Views) IsLeader() bool {
	id, _ := t.Raft.Leader()
	return id == t.Self
}

// isSingleNodeLog says whether this node's log is that of a cluster of its own, which
// begins with a configuration of this node alone: in another cluster its entries would
// be taken for that one's. A log that has come from a leader names that leader.
func (t *Views) isSingleNodeLog() (bool, error) {
	members, err := t.Raft.Members()
	if err != nil {
		return false, err
	}
	return t.Raft.HasState() && len(members) == 1 && members[0].ID == t.Self, nil
}

// View implements api.Table: the newest table this node knows.
func (t *Views) View() *fsm.State { return t.view() }

// Subscribe implements api.Table.
func (t *Views) Subscribe() (<-chan struct{}, func()) { return t.Store.Subscribe() }

// LeaderView implements api.Peer.
func (t *Views) LeaderView(ctx context.Context) (*fsm.State, error) {
	if !t.IsLeader() {
		return nil, fmt.Errorf("%w: node %s does not lead", api.ErrNoLeader, t.Self)
	}
	if err := t.Raft.Barrier(ctx); err != nil {
		return nil, fmt.Errorf("%w: %w", api.ErrNoLeader, err)
	}
	return t.Store.View(), nil
}

// WaitFor waits until the table says so: the log's, or where that does not come the
// leader's. Turns count, which poke no subscriber: a busy cluster may write nothing else.
func (t *Views) WaitFor(ctx context.Context, condition func(*fsm.State) bool) error {
	for {
		next := t.Store.Next()
		if condition(t.Committed()) {
			return nil
		}
		select {
		case <-next:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// CommittedViews is the table by which this node's worker goes.
type CommittedViews struct{ *Views }

func (o CommittedViews) View() *fsm.State { return o.Committed() }
