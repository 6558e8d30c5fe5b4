package agent

import (
	"context"
	"slices"
	"time"

	"orch/fsm"
)

// propagationTimeout bounds the wait until every node knows: two commits of the lan profile and
// a slow disk.
const propagationTimeout = time.Second

// waitForAllNodes waits until this node's table says so, and every node that answers is as far:
// what is handed out then works at once, everywhere.
func (p *Proposer) waitForAllNodes(ctx context.Context, condition func(*fsm.State) bool) {
	until, cancel := context.WithTimeout(ctx, propagationTimeout)
	defer cancel()
	if p.views.WaitFor(until, condition) == nil {
		p.Unconfirmed(until)
	}
}

// Unconfirmed implements api.Truster: the nodes that do not answer, and those that do not
// say within a second that they have applied what the leader has; this one is none of the
// exceptions.
func (p *Proposer) Unconfirmed(ctx context.Context) []string {
	ctx, cancel := context.WithTimeout(ctx, propagationTimeout)
	defer cancel()
	goal, err := p.peers.leaderApplied(ctx)
	if err != nil {
		goal = p.views.Committed().Applied // the leader has just died: what is known here
	}
	for {
		v := p.views.Committed()
		reports := p.peers.fetchReports(ctx, v)
		var unreachable, behind []string
		for _, o := range v.Nodes {
			r, ok := reports[o.ID]
			if o.ID == p.views.Self {
				r.AppliedIndex, ok = v.Applied, true
			}
			switch {
			case o.Status == fsm.NodeLeft:
			case !ok:
				unreachable = append(unreachable, o.ID)
			case r.AppliedIndex < goal:
				behind = append(behind, o.ID)
			}
		}
		if len(behind) == 0 || ctx.Err() != nil {
			return slices.Sorted(slices.Values(append(unreachable, behind...)))
		}
		select {
		case <-ctx.Done():
		case <-time.After(pollInterval):
		}
	}
}
