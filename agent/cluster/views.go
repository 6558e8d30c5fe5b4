package cluster

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"orch/agent/api"
	"orch/agent/cluster/consensus"
	"orch/agent/cluster/datadir"
	"orch/fsm"
)

// Views gives access to the versions of the state that a node has:
//
//   - Store holds what the node's own log has delivered. Its commands are checked against it.
//   - Committed is the state in Store or, while the log is stalled by a full disk or a blocked port,
//     the state fetched from the leader. The runner and all decisions use it.
//   - View is Committed or, until the log has caught up after a restart, the saved view. The proxy
//     and 'orchctl ps' use it.
type Views struct {
	Self     string
	identity *datadir.IdentityStore
	Store    *fsm.Store
	Raft     *consensus.Node // nil until the log is open
	Saved    *fsm.State      // the view from before the restart, or nil
	// relayed is the leader's state while the log does not deliver it, and otherwise nil.
	relayed atomic.Pointer[relayedState]
}

// Committed returns the newest committed state, from the log or from the leader. Unlike View, it
// never returns the saved view.
func (vs *Views) Committed() *fsm.State {
	v := vs.Store.View()
	if r := vs.relayed.Load(); r != nil && r.view.Changed > v.Changed {
		return r.view
	}
	return v
}

// View returns the newest state that this node knows, which may be the view saved before its
// restart.
func (vs *Views) View() *fsm.State {
	v := vs.Committed()
	if vs.Saved != nil && vs.Saved.Changed > v.Changed {
		return vs.Saved
	}
	return v
}

// ServingView returns View, and whether requests may be routed by it. They may not while a joining
// node replays the log from before its admission, whose services and access rules are outdated.
func (vs *Views) ServingView() (v *fsm.State, ok bool) {
	id := vs.identity.Get() // first, so that the view is not from before an init or a join
	v = vs.View()
	for _, admitted := range id.Peers {
		if admitted.ID == vs.Self && v.Applied < admitted.Index {
			return v, false
		}
	}
	return v, id.ClusterID != "" && len(v.Nodes) > 0
}

// KnownNodes returns the nodes in the state or, until there is one, the members from when this node
// joined.
func (vs *Views) KnownNodes() []fsm.Node {
	if v := vs.View(); len(v.Nodes) > 0 {
		return v.Nodes
	}
	return vs.identity.InitialPeers()
}

// Leader returns the leader's ID as known from Raft or else from the API, or "".
func (vs *Views) Leader() string {
	id, _ := vs.Raft.Leader()
	since, r := vs.Raft.LeaderlessSince(), vs.relayed.Load()
	switch {
	case since.IsZero():
		return id
	case r != nil:
		return r.leader
	case time.Since(since) < RelayAfter:
		return id // the last known leader, which most likely still is
	}
	return ""
}

// IsLeader reports whether this node is the Raft leader.
func (vs *Views) IsLeader() bool {
	id, _ := vs.Raft.Leader()
	return id == vs.Self
}

// isSingleNodeLog reports whether the Raft configuration has this node alone. Such a log belongs to
// a cluster of its own and must not be carried into another. A log that came from a leader lists
// that leader.
func (vs *Views) isSingleNodeLog() (bool, error) {
	members, err := vs.Raft.Members()
	if err != nil {
		return false, err
	}
	return vs.Raft.HasState() && len(members) == 1 && members[0].ID == vs.Self, nil
}

// Subscribe returns a channel that signals changes of the state, and a function that unsubscribes.
func (vs *Views) Subscribe() (<-chan struct{}, func()) { return vs.Store.Subscribe() }

// Next returns a channel that is closed at the next log entry.
func (vs *Views) Next() <-chan struct{} { return vs.Store.Next() }

// LeaderView returns the state with all committed entries applied. It fails unless this node is the
// leader.
func (vs *Views) LeaderView(ctx context.Context) (*fsm.State, error) {
	if !vs.IsLeader() {
		return nil, fmt.Errorf("%w: node %s is not the leader", api.ErrNoLeader, vs.Self)
	}
	if err := vs.Raft.Barrier(ctx); err != nil {
		return nil, fmt.Errorf("%w: %w", api.ErrNoLeader, err)
	}
	return vs.Store.View(), nil
}

// WaitFor waits until the committed state meets a condition. Unlike Subscribe it also wakes for
// turns, which may be all that a busy cluster writes.
func (vs *Views) WaitFor(ctx context.Context, condition func(*fsm.State) bool) error {
	for {
		next := vs.Store.Next()
		if condition(vs.Committed()) {
			return nil
		}
		select {
		case <-next:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// CommittedViews is a Views whose View method never returns the saved view.
type CommittedViews struct{ *Views }

// View returns the committed state.
func (v CommittedViews) View() *fsm.State { return v.Committed() }

// leaderlessGrace allows for several elections in the lan profile, so that a node restarts
// containers on its own only if there is no leader to do it.
const leaderlessGrace = 3 * time.Second

// LeaderLost reports whether the cluster has had no leader for so long that this node should
// restart its containers on its own.
func (vs *Views) LeaderLost() bool {
	since := vs.Raft.LeaderlessSince()
	return !since.IsZero() && time.Since(since) >= leaderlessGrace && vs.Leader() == "" && !vs.identity.Excluded.Load()
}

// Unavailable reports whether new clients should use other nodes.
func (vs *Views) Unavailable() bool {
	self, _ := vs.View().Node(vs.Self)
	isMember := vs.identity.ClusterID() != "" && !vs.identity.Excluded.Load() && self.Status != fsm.NodeLeft
	return !isMember || self.LeaveRequested() || self.Rebooting || vs.identity.Get().Clone
}
