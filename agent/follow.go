package agent

import (
	"context"
	"fmt"
	"time"

	"orch/agent/api"
)

// Follow implements api.Recoverer: this node's log may hold what the recovered one's
// does not, and it has no say in which counts.
func (r *Recoverer) Follow(ctx context.Context, o api.FollowOrder) error {
	r.identity.Transition.Lock()
	defer r.identity.Transition.Unlock()
	me := r.identity.Get()
	switch leader, _ := r.views.Raft.Leader(); {
	case ctx.Err() != nil: // who asked has left this node behind meanwhile
		return context.Cause(ctx)
	case o.ClusterID != me.ClusterID:
		return fmt.Errorf("%w: this node is in cluster %q, not in %q", api.ErrBad, me.ClusterID, o.ClusterID)
	case o.Epoch == me.Epoch:
		return nil // it does already
	case o.Epoch < me.Epoch:
		return fmt.Errorf("%w: this node is of a later recovery of the cluster than that of node %s: 'orchctl status' here says which node leads", api.ErrBad, o.Node)
	case leader != "" && leader != o.Node: // that one leads no more, or would not ask
		return fmt.Errorf("%w: node %s leads here: this cluster has a quorum and needs no recovery", api.ErrBad, leader)
	}
	r.views.relayed.Store(nil)
	aside, err := r.views.Raft.Forget(ctx)
	if err != nil {
		return err
	}
	r.log.Warn("following a recovered cluster; the log was set aside", "recovered", o.Node, "epoch", o.Epoch, "folder", aside)
	if err := r.identity.SetEpoch(o.Epoch); err != nil {
		return err
	}
	r.gossip.announceEpoch(o.Epoch)
	return nil
}

// WatchEpoch ends this node's part in decisions when gossip tells that the cluster
// was recovered without it: its log may hold what the others never heard of, and a
// majority of such nodes could else go on as if nothing had been.
func (r *Recoverer) WatchEpoch(ctx context.Context) error {
	poll := time.NewTicker(probeInterval)
	defer poll.Stop()
	var excludedBy uint64
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-poll.C:
		}
		r.retrySaveEpoch()
		peer, epoch := r.gossip.newestEpoch()
		excludedBy = r.applyEpoch(excludedBy, peer, epoch)
	}
}

// applyEpoch judges by the newest recovery that gossip tells of, and who does. aside is
// the one for which this node stands aside, 0 for none; it returns what that is now. A
// survivor may hear of a recovery from another one before it is asked to follow itself.
func (r *Recoverer) applyEpoch(excludedBy uint64, peer string, gossiped uint64) uint64 {
	if !r.identity.Transition.TryLock() {
		return excludedBy // it may be about to follow that very recovery; the next look comes
	}
	defer r.identity.Transition.Unlock()
	switch own := r.identity.Epoch(); {
	case gossiped > own:
		r.identity.Excluded.Store(true)
		if r.views.Raft.Exclude(fmt.Sprintf("the cluster was recovered without this node (node %s says so): stop orchd, move %s away, start it and join anew", peer, r.cfg.DataDir)) || excludedBy != 0 {
			return max(excludedBy, gossiped)
		}
	case excludedBy != 0 && own >= excludedBy:
		r.views.Raft.Include("it is of that recovery now")
		r.identity.Excluded.Store(false)
		return 0
	}
	return excludedBy
}
