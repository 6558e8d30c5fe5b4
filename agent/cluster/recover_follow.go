package cluster

import (
	"context"
	"fmt"
	"time"

	"orch/agent/api"
)

// Follow makes this node follow a recovered one. It sets its own log aside, because that may have
// entries that the recovered log lacks.
func (r *Recoverer) Follow(ctx context.Context, req api.FollowRequest) error {
	r.identity.Transition.Lock()
	defer r.identity.Transition.Unlock()

	me := r.identity.Get()
	switch leader, _ := r.views.Raft.Leader(); {
	case ctx.Err() != nil: // the caller has given up on this node
		return context.Cause(ctx)
	case req.ClusterID != me.ClusterID:
		return fmt.Errorf("%w: this node is in cluster %q, not in %q", api.ErrBadRequest, me.ClusterID, req.ClusterID)
	case req.Epoch == me.Epoch:
		return nil // already following
	case req.Epoch < me.Epoch:
		return fmt.Errorf("%w: this node belongs to a later recovery of the cluster than node %s: 'orchctl status' here shows the leader",
			api.ErrBadRequest, req.Node)
	case leader != "" && leader != req.Node: // the caller is no longer the leader, or it would not ask
		return fmt.Errorf("%w: node %s is the leader here: the cluster has a quorum and needs no recovery", api.ErrBadRequest, leader)
	}

	r.views.relayed.Store(nil)
	backupDir, err := r.views.Raft.ResetLog(ctx)
	if err != nil {
		return err
	}

	r.log.Warn("following a recovered cluster; the log was set aside", "recovered", req.Node, "epoch", req.Epoch, "folder", backupDir)
	if err := r.identity.SetEpoch(req.Epoch); err != nil {
		return err
	}

	r.gossip.announceEpoch(req.Epoch)
	return nil
}

// WatchEpoch excludes this node from Raft when gossip reports a recovery that it was not part of.
// Otherwise a majority of such nodes could continue the old cluster next to the recovered one.
func (r *Recoverer) WatchEpoch(ctx context.Context) error {
	poll := time.NewTicker(checkInterval)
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

// applyEpoch acts on the newest epoch in gossip, reported by peer. excludedBy is the epoch that
// excludes this node, or 0, and the result is its new value. A survivor may learn of a recovery
// from another one before it is asked to follow, so an exclusion can be lifted.
func (r *Recoverer) applyEpoch(excludedBy uint64, peer string, gossiped uint64) uint64 {
	if !r.identity.Transition.TryLock() {
		return excludedBy // it may be about to follow that recovery; check again later
	}
	defer r.identity.Transition.Unlock()
	switch own := r.identity.Epoch(); {
	case gossiped > own:
		r.identity.Excluded.Store(true)
		if r.views.Raft.Exclude(fmt.Sprintf("the cluster was recovered without this node (reported by node %s): stop orchd, move %s away, start it and join again", peer, r.cfg.DataDir)) || excludedBy != 0 {
			return max(excludedBy, gossiped)
		}
	case excludedBy != 0 && own >= excludedBy:
		r.views.Raft.Include("this node has joined the recovery")
		r.identity.Excluded.Store(false)
		return 0
	}
	return excludedBy
}
