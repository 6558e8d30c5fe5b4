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

// exit is how nodes go: this one by leaving, others by being drained or removed.
type exit struct {
	cfg       Config
	seat      *seat
	views     *views
	peers     *peers
	proposals *proposals
	ballot    *ballot
	gossip    *gossip
	clock     *clock
	log       *slog.Logger
	end       context.CancelCauseFunc // ends the node's run after it has left the cluster
	member    bool                    // its own table has had this node; of departs alone
}

// departs waits until the cluster has let this node go, then ends its run.
func (e *exit) departs(ctx context.Context) error {
	poke, end := e.views.store.Subscribe()
	defer end()
	tick := time.NewTicker(probeInterval)
	defer tick.Stop()
	for {
		switch e.othersSay(ctx) {
		case saidGone:
			e.sayGoodBye(ctx)
			e.end(errLeft)
			return nil
		case saidLost:
			e.seat.outcast.Store(true)
			e.seat.poke()
			e.views.raft.Exclude(fmt.Sprintf("the others take this node for one that has left (it was lost for too long, or left behind by a recovery): stop orchd, move %s away, start it and join anew", e.cfg.DataDir))
			return nil
		}
		select {
		case <-ctx.Done():
			return nil
		case <-poke:
		case <-tick.C:
		}
	}
}

// verdict is what the other nodes say of this one.
type verdict int

const (
	saidNothing verdict = iota
	saidGone            // it has left as it was to, or was removed: it ends
	saidLost            // it has left, and knows nothing of it: a person must look
)

// sayGoodBye has gossip call this node left rather than dead.
func (e *exit) sayGoodBye(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, handOver)
	defer cancel()
	if err := e.gossip.leave(ctx); err != nil {
		e.log.Warn("the others will take this node for dead before they call it left", "reason", err)
	}
}

// othersSay asks the other nodes whether this one has left, where that may be: its own
// table says so, or it knows no leader. That table may be old: the last word does not
// reach one that has no vote any more, nor one that was removed by hand, and one that
// joins anew first reads that it had left. So it takes the word of at least one other,
// and of every one that answers.
func (e *exit) othersSay(ctx context.Context) verdict {
	self, ok := e.views.committed().Node(e.cfg.NodeID)
	expected := ok && (self.Status == fsm.NodeLeft || self.Status == fsm.NodeDraining)
	if e.member = e.member || ok; e.member && !ok { // removed, whoever may be heard by Raft still
		expected = true
	}
	if !expected {
		if leader, _ := e.views.raft.Leader(); leader != "" || e.seat.clusterID() == "" {
			return saidNothing
		}
	}
	return e.hear(ctx, expected)
}

func (e *exit) hear(ctx context.Context, expected bool) verdict {
	ctx, cancel := context.WithTimeout(ctx, probeInterval)
	defer cancel()
	said := saidNothing
	for _, o := range e.views.known() {
		if o.ID == e.cfg.NodeID || o.Status == fsm.NodeLeft || o.Status == fsm.NodeDead && expected {
			continue
		}
		nodes, err := e.peers.at(o.APIAddr).Nodes(ctx)
		switch {
		case errors.Is(err, api.ErrRemoved), errors.Is(err, api.ErrLeft) && expected:
			said = max(said, saidGone)
		case errors.Is(err, api.ErrLeft):
			said = saidLost
		case err != nil:
		case !expected || showsAs(nodes, e.cfg.NodeID, func(s fsm.NodeStatus) bool { return s != fsm.NodeLeft }):
			return saidNothing
		default:
			said = max(said, saidGone)
		}
	}
	return said
}

// showsAs says whether a list has a node whose status is so.
func showsAs(nodes []api.NodeInfo, id string, is func(fsm.NodeStatus) bool) bool {
	for _, x := range nodes {
		if x.ID == id && is(x.Status) {
			return true
		}
	}
	return false
}

// Leave has this node's containers made elsewhere, then takes it out of the cluster
// and ends its daemon.
func (e *exit) Leave(ctx context.Context, by string) error {
	v := e.views.committed()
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
	voters, why, err := e.ballot.judge(ctx, v)
	if err != nil {
		return err
	}
	if lost := lacking(voters, why, self.ID); lost != "" {
		return fmt.Errorf("%w: without this node's vote the others would have no majority, for %s: start or mend what is lost, or take it out with 'orchctl remove', then leave", api.ErrBad, lost)
	}
	_, err = e.proposals.Propose(ctx, fsm.SetNodeStatus{ID: self.ID, Seen: self.Index, Status: fsm.NodeDraining, Reason: "it was told to leave", By: by})
	if errors.Is(err, api.ErrUnknown) && e.onItsWay(ctx) {
		return nil
	}
	return err
}

// onItsWay asks the others whether this node leaves, or has left. One without containers is let go
// so soon that the leader may shut it out before it has answered, and its run may end before it
// has asked: so the question outlasts ctx.
func (e *exit) onItsWay(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), probeInterval)
	defer cancel()
	going := func(s fsm.NodeStatus) bool { return s == fsm.NodeDraining || s == fsm.NodeLeft }
	for _, o := range e.views.known() {
		if o.ID == e.cfg.NodeID || o.Status == fsm.NodeLeft || o.Status == fsm.NodeDead {
			continue
		}
		nodes, err := e.peers.at(o.APIAddr).Nodes(ctx)
		if errors.Is(err, api.ErrRemoved) || errors.Is(err, api.ErrLeft) || showsAs(nodes, e.cfg.NodeID, going) {
			return true
		}
	}
	return false
}
