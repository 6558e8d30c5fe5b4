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

// Leaver is how nodes go: this one by leaving, others by being drained or removed.
type Leaver struct {
	cfg       Config
	identity  *IdentityStore
	views     *Views
	peers     *Peers
	proposer  *Proposer
	quorum    *Quorum
	gossip    *Gossip
	clock     *Clock
	log       *slog.Logger
	stopNode  context.CancelCauseFunc // ends the node's run after it has left the cluster
	wasMember bool                    // its own table has had this node; of departs alone
}

// WaitUntilRemoved waits until the cluster has let this node go, then ends its run.
func (e *Leaver) WaitUntilRemoved(ctx context.Context) error {
	changed, end := e.views.Store.Subscribe()
	defer end()
	tick := time.NewTicker(probeInterval)
	defer tick.Stop()
	for {
		switch e.checkWithPeers(ctx) {
		case verdictLeft:
			e.announceLeave(ctx)
			e.stopNode(ErrLeft)
			return nil
		case verdictExcluded:
			e.identity.Excluded.Store(true)
			e.identity.Notify()
			e.views.Raft.Exclude(fmt.Sprintf("the others take this node for one that has left (it was lost for too long, or left behind by a recovery): stop orchd, move %s away, start it and join anew", e.cfg.DataDir))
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

// peerVerdict is what the other nodes say of this one.
type peerVerdict int

const (
	verdictNone     peerVerdict = iota
	verdictLeft                 // it has left as it was to, or was removed: it ends
	verdictExcluded             // it has left, and knows nothing of it: a person must look
)

// announceLeave has gossip call this node left rather than dead.
func (e *Leaver) announceLeave(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	if err := e.gossip.leave(ctx); err != nil {
		e.log.Warn("the others will take this node for dead before they call it left", "reason", err)
	}
}

// checkWithPeers asks the other nodes whether this one has left, where that may be: its own
// table says so, or it knows no leader. That table may be old: the last word does not
// reach one that has no vote any more, nor one that was removed by hand, and one that
// joins anew first reads that it had left. So it takes the word of at least one other,
// and of every one that answers.
func (e *Leaver) checkWithPeers(ctx context.Context) peerVerdict {
	self, ok := e.views.Committed().Node(e.cfg.NodeID)
	expected := ok && (self.Status == fsm.NodeLeft || self.Status == fsm.NodeDraining)
	if e.wasMember = e.wasMember || ok; e.wasMember && !ok { // removed, whoever may be heard by Raft still
		expected = true
	}
	if !expected {
		if leader, _ := e.views.Raft.Leader(); leader != "" || e.identity.ClusterID() == "" {
			return verdictNone
		}
	}
	return e.queryPeers(ctx, expected)
}

func (e *Leaver) queryPeers(ctx context.Context, expected bool) peerVerdict {
	ctx, cancel := context.WithTimeout(ctx, probeInterval)
	defer cancel()
	verdict := verdictNone
	for _, o := range e.views.KnownNodes() {
		if o.ID == e.cfg.NodeID || o.Status == fsm.NodeLeft || o.Status == fsm.NodeDead && expected {
			continue
		}
		nodes, err := e.peers.clientAt(o.APIAddr).Nodes(ctx)
		switch {
		case errors.Is(err, api.ErrRemoved), errors.Is(err, api.ErrLeft) && expected:
			verdict = max(verdict, verdictLeft)
		case errors.Is(err, api.ErrLeft):
			verdict = verdictExcluded
		case err != nil:
		case !expected || hasNodeWithStatus(nodes, e.cfg.NodeID, func(s fsm.NodeStatus) bool { return s != fsm.NodeLeft }):
			return verdictNone
		default:
			verdict = max(verdict, verdictLeft)
		}
	}
	return verdict
}

// hasNodeWithStatus says whether a list has a node whose status is so.
func hasNodeWithStatus(nodes []api.NodeInfo, id string, is func(fsm.NodeStatus) bool) bool {
	for _, x := range nodes {
		if x.ID == id && is(x.Status) {
			return true
		}
	}
	return false
}

// Leave has this node's containers made elsewhere, then takes it out of the cluster
// and ends its daemon.
func (e *Leaver) Leave(ctx context.Context, by string) error {
	v := e.views.Committed()
	self, ok := v.Node(e.cfg.NodeID)
	if !ok {
		return fmt.Errorf("%w", api.ErrNotMember)
	}
	others := 0
	for _, o := range v.Nodes {
		if o.ID != self.ID && o.Status == fsm.NodeAlive {
			others++
		}
	}
	if others == 0 {
		return fmt.Errorf("%w: no other node is alive to take over its containers: start or join one first", api.ErrBad)
	}
	voters, why, err := e.quorum.checkVoters(ctx, v)
	if err != nil {
		return err
	}
	if lost := QuorumObstacle(voters, why, self.ID); lost != "" {
		return fmt.Errorf("%w: without this node's vote the others would have no majority, for %s: start or mend what is lost, or take it out with 'orchctl remove', then leave", api.ErrBad, lost)
	}
	_, err = e.proposer.Propose(ctx, fsm.SetNodeStatus{ID: self.ID, Seen: self.Index, Status: fsm.NodeDraining, Reason: "it was told to leave", By: by})
	if errors.Is(err, api.ErrUnknown) && e.leaveAccepted(ctx) {
		return nil
	}
	return err
}

// leaveAccepted asks the others whether this node leaves, or has left. One without containers is let go
// so soon that the leader may shut it out before it has answered, and its run may end before it
// has asked: so the question outlasts ctx.
func (e *Leaver) leaveAccepted(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), probeInterval)
	defer cancel()
	leaving := func(s fsm.NodeStatus) bool { return s == fsm.NodeDraining || s == fsm.NodeLeft }
	for _, o := range e.views.KnownNodes() {
		if o.ID == e.cfg.NodeID || o.Status == fsm.NodeLeft || o.Status == fsm.NodeDead {
			continue
		}
		nodes, err := e.peers.clientAt(o.APIAddr).Nodes(ctx)
		if errors.Is(err, api.ErrRemoved) || errors.Is(err, api.ErrLeft) || hasNodeWithStatus(nodes, e.cfg.NodeID, leaving) {
			return true
		}
	}
	return false
}
