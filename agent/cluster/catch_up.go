package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"orch/agent/api"
	"orch/agent/lib/backoff"
	"orch/fsm"
)

// IsCurrent reports whether this node has had the leader's state since it was last out of contact. A node that is
// in no cluster has nothing to miss.
func (p *Peers) IsCurrent() bool {
	if p.views.identity.ClusterID() == "" {
		return true
	}
	at := p.caughtUpAt.Load()
	return at != nil && !at.Before(p.views.Raft.ContactResumed())
}

// WaitCurrent waits briefly for the leader's state, and returns api.ErrNotReady if this node stays behind it.
// Without a leader it returns nil, because the operator then needs whatever the node has. It waits for a leader
// only if the node has just started, or has just been behind one.
func (p *Peers) WaitCurrent(ctx context.Context) error {
	var searchEnd time.Time
	if at := p.behindAt.Load(); at != nil {
		searchEnd = at.Add(p.electionTime)
	}

	ctx, cancel := p.WithTimeout(ctx, max(CatchUpTimeout, time.Until(searchEnd)))
	defer cancel()
	return api.IgnoreNoLeader(p.catchUp(ctx, searchEnd))
}

func (p *Peers) markBehind() {
	p.behindAt.Store(new(time.Now()))
	p.caughtUpAt.Store(nil)
}

// catchUp waits until this node has what the leader has applied. It looks for a leader at least once, and until
// searchEnd. Its error is api.ErrNoLeader or api.ErrNotReady.
func (p *Peers) catchUp(ctx context.Context, searchEnd time.Time) error {
	for {
		asked := time.Now()
		index, err := p.leaderApplied(ctx)
		if err == nil {
			return p.waitForIndex(ctx, index, asked)
		}

		if time.Now().After(searchEnd) || !backoff.Sleep(ctx, leaderRetryInterval) {
			return fmt.Errorf("%w has responded to node %s, so its state may be out of date", api.ErrNoLeader, p.views.Self)
		}
	}
}

// waitForIndex waits for the index that the leader had applied when it was asked.
func (p *Peers) waitForIndex(ctx context.Context, index uint64, asked time.Time) error {
	before := p.views.Store.View().Applied
	if p.views.WaitFor(ctx, func(*fsm.State) bool { return p.views.newestIndex() >= index }) == nil {
		p.caughtUpAt.Store(&asked)
		return nil
	}

	p.markBehind()
	if errors.Is(ctx.Err(), context.DeadlineExceeded) && p.views.Store.View().Applied == before {
		p.logStalled.Store(true) // a log that is only slow needs no further load
	}

	return fmt.Errorf("%w: node %s is still catching up with the cluster (at log index %d of %d): "+
		"try again in a few seconds, or use another node", api.ErrNotReady, p.views.Self, p.views.newestIndex(), index)
}

// newestIndex returns the index up to which this node knows the state, from its log or from the leader. That of
// Committed is lower if the later entries have left State.Changed as it is, as turns do.
func (vs *Views) newestIndex() uint64 {
	index := vs.Store.View().Applied
	if r := vs.relayed.Load(); r != nil {
		return max(index, r.view.Applied)
	}
	return index
}
