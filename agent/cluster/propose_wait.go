package cluster

import (
	"context"
	"slices"
	"time"

	"orch/agent/lib/backoff"
	"orch/fsm"
)

// propagationTimeout bounds the wait for a change to reach every node. It allows for two commits in
// the lan profile and a slow disk.
const propagationTimeout = time.Second

// waitForAllNodes waits until this node's state meets the condition and every reachable node has
// caught up, so that a credential that is returned afterwards works on all nodes.
func (p *Proposer) waitForAllNodes(ctx context.Context, condition func(*fsm.State) bool) {
	timeoutCtx, cancel := p.peers.WithTimeout(ctx, propagationTimeout)
	defer cancel()
	if p.views.WaitFor(timeoutCtx, condition) == nil {
		p.Unconfirmed(timeoutCtx)
	}
}

// Unconfirmed returns the nodes, including this one, that are unreachable or have not applied the
// leader's latest entry within propagationTimeout.
func (p *Proposer) Unconfirmed(ctx context.Context) []string {
	ctx, cancel := p.peers.WithTimeout(ctx, propagationTimeout)
	defer cancel()

	goal, err := p.peers.leaderApplied(ctx)
	if err != nil {
		goal = p.views.Committed().Applied // the leader has just died: use the local index
	}

	for {
		v := p.views.Committed()
		reports := p.peers.FetchReports(ctx, v)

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
		backoff.Sleep(ctx, pollInterval)
	}
}
