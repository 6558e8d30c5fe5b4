package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"orch/agent/api"
	"orch/agent/cluster/datadir"
	"orch/fsm"
)

// ErrLeft is the cause with which a node is stopped after it has left the cluster.
var ErrLeft = errors.New("this node has left its cluster")

// announceTimeout bounds the gossip message that announces a leave.
const announceTimeout = 2 * time.Second

// Leaver takes nodes out of the cluster: this one by leaving, others by draining or removing them.
type Leaver struct {
	cfg       Config
	identity  *datadir.IdentityStore
	views     *Views
	peers     *Peers
	proposer  *Proposer
	quorum    *Quorum
	gossip    *Gossip
	clock     *Clock
	log       *slog.Logger
	stopNode  context.CancelCauseFunc // stops this node after it has left
	wasMember bool                    // the local state has listed this node; used by WaitUntilRemoved only

	asOnlyMember atomic.Bool // this node is stopping in order to end its cluster
}

// WaitUntilRemoved waits until this node has left the cluster or was removed, and then stops it.
func (l *Leaver) WaitUntilRemoved(ctx context.Context) error {
	changed, unsubscribe := l.views.Store.Subscribe()
	defer unsubscribe()

	tick := time.NewTicker(checkInterval)
	defer tick.Stop()

	for {
		switch l.checkWithPeers(ctx) {
		case verdictLeft:
			l.announceLeave(ctx)
			l.stopNode(ErrLeft)
			return nil
		case verdictExcluded:
			l.identity.Excluded.Store(true)
			l.identity.Notify()
			l.views.Raft.Exclude(fmt.Sprintf("the other nodes consider this node to have left (it was down for too long, or left out of a recovery): stop orchd, move %s away, start it and join again",
				l.cfg.DataDir))
			return nil
		}

		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-tick.C:
		}
	}
}

// peerVerdict is the other nodes' view of this node's membership.
type peerVerdict int

const (
	verdictNone     peerVerdict = iota
	verdictLeft                 // it left on request or was removed, so it stops
	verdictExcluded             // it was dropped without its knowledge, so an operator must act
)

// announceLeave makes gossip report this node as left instead of dead.
func (l *Leaver) announceLeave(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, announceTimeout)
	defer cancel()
	if err := l.gossip.leave(ctx); err != nil {
		l.log.Warn("failed to announce the leave; other nodes will first see this node as dead", "reason", err)
	}
}

// checkWithPeers asks the other nodes whether this one has left, if its own state says so or it
// knows no leader. The local state is not enough: the last entries do not reach a node that lost
// its vote or was removed, and a node that rejoins first replays its earlier leave. So at least one
// peer must confirm, and no reachable peer may disagree.
func (l *Leaver) checkWithPeers(ctx context.Context) peerVerdict {
	self, listed := l.views.Committed().Node(l.cfg.NodeID)
	l.wasMember = l.wasMember || listed

	isLeaving := listed && (self.Status == fsm.NodeLeft || self.Status == fsm.NodeDraining)
	wasRemoved := l.wasMember && !listed // even if Raft still hears from a leader
	expectsLeave := isLeaving || wasRemoved
	if !expectsLeave {
		if leader, _ := l.views.Raft.Leader(); leader != "" || l.identity.ClusterID() == "" {
			return verdictNone
		}
	}

	return l.queryPeers(ctx, expectsLeave)
}

// queryPeers returns the highest verdict of the peers, or verdictNone if any peer treats this node as a member.
// expectsLeave is whether this node's own state says that it is leaving or gone.
func (l *Leaver) queryPeers(ctx context.Context, expectsLeave bool) peerVerdict {
	ctx, cancel := l.peers.WithTimeout(ctx, checkInterval)
	defer cancel()

	verdict := verdictNone
	for _, peer := range l.views.KnownNodes() {
		isGone := peer.Status == fsm.NodeLeft || (peer.Status == fsm.NodeDead && expectsLeave)
		if peer.ID == l.cfg.NodeID || isGone {
			continue
		}

		nodes, err := l.peers.ClientAt(peer.APIAddr).Nodes(ctx)
		if err != nil {
			verdict = max(verdict, verdictFromError(err, expectsLeave))
			continue
		}

		isMember := hasNodeWithStatus(nodes, l.cfg.NodeID, func(s fsm.NodeStatus) bool { return s != fsm.NodeLeft })
		if isMember || !expectsLeave { // only a refusal proves an unexpected leave
			return verdictNone
		}
		verdict = max(verdict, verdictLeft)
	}
	return verdict
}

// verdictFromError returns what a failed request to a peer says about this node's membership.
func verdictFromError(err error, expectsLeave bool) peerVerdict {
	switch {
	case errors.Is(err, api.ErrRemoved):
		return verdictLeft
	case errors.Is(err, api.ErrLeft) && expectsLeave:
		return verdictLeft
	case errors.Is(err, api.ErrLeft):
		return verdictExcluded
	default:
		return verdictNone // an unreachable peer neither confirms nor disagrees
	}
}

// hasNodeWithStatus reports whether the list has the node with a matching status.
func hasNodeWithStatus(nodes []api.NodeInfo, id string, matches func(fsm.NodeStatus) bool) bool {
	return slices.ContainsFunc(nodes, func(x api.NodeInfo) bool { return x.ID == id && matches(x.Status) })
}

// Leave starts moving this node's containers away. When they are gone, the node leaves the cluster
// and its daemon stops. The only member of an empty cluster stops at once.
func (l *Leaver) Leave(ctx context.Context, by string) error {
	// After a restart, the state does not list this node until the leader has confirmed the log.
	if _, listed := l.views.Committed().Node(l.cfg.NodeID); !listed && l.identity.ClusterID() != "" {
		if err := l.peers.WaitCaughtUp(ctx); err != nil {
			return fmt.Errorf("%w: %w", api.ErrNoLeader, err)
		}
	}

	v := l.views.Committed()
	self, ok := v.Node(l.cfg.NodeID)
	if !ok {
		return fmt.Errorf("%w", api.ErrNotMember)
	}

	if isOnlyMember(v, self.ID) {
		return l.leaveAsOnlyMember(ctx)
	}

	others := 0
	for _, o := range v.Nodes {
		if o.ID != self.ID && o.Status == fsm.NodeAlive {
			others++
		}
	}
	if others == 0 {
		return fmt.Errorf("%w: no other node is alive to take over its containers: start or join one first", api.ErrBadRequest)
	}

	voters, unhealthy, err := l.quorum.checkVoters(ctx, v)
	if err != nil {
		return err
	}
	if lost := QuorumObstacle(voters, unhealthy, self.ID); lost != "" {
		return fmt.Errorf("%w: the other nodes would lose quorum without this one, because %s: start or repair the failed nodes, or remove them with 'orchctl node rm', then leave",
			api.ErrBadRequest, lost)
	}

	_, err = l.proposer.Propose(ctx, fsm.SetNodeStatus{
		ID: self.ID, Seen: self.Index, Status: fsm.NodeDraining, Reason: "it was asked to leave", By: by,
	})
	if errors.Is(err, api.ErrUnknown) && l.leaveAccepted(ctx) {
		return nil
	}

	return err
}

// leaveAccepted asks the other nodes whether this one is leaving or has left. A node without
// containers leaves so quickly that the leader may disconnect it before responding, and the node
// may be stopping already. The query therefore outlives ctx.
func (l *Leaver) leaveAccepted(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), checkInterval)
	defer cancel()
	leaving := func(s fsm.NodeStatus) bool { return s == fsm.NodeDraining || s == fsm.NodeLeft }
	for _, o := range l.views.KnownNodes() {
		if o.ID == l.cfg.NodeID || o.Status == fsm.NodeLeft || o.Status == fsm.NodeDead {
			continue
		}
		nodes, err := l.peers.ClientAt(o.APIAddr).Nodes(ctx)
		if errors.Is(err, api.ErrRemoved) || errors.Is(err, api.ErrLeft) || hasNodeWithStatus(nodes, l.cfg.NodeID, leaving) {
			return true
		}
	}
	return false
}
