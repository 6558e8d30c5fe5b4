package await

import (
	"context"
	"fmt"
	"slices"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/fsm"
)

// Drain waits until a node can be switched off, and the containers that were healthy on it are healthy
// where they have moved. before lists the containers at the start of the drain.
func Drain(ctx context.Context, session *cli.Session, c *api.Client, node string, before []api.Row, limit time.Duration) error {
	w := drainWatch{node: node, before: before}
	return Poll(ctx, session, c, limit, (*api.Client).Overview, w.check)
}

type drainWatch struct {
	node   string
	before []api.Row
	seen   bool // the responding node, which may lag, has reported the drain
}

func (w *drainWatch) check(o api.Overview) (pending string, err error) {
	i := slices.IndexFunc(o.Status.Nodes, func(n api.NodeInfo) bool { return n.ID == w.node })
	if i < 0 {
		return "", fmt.Errorf("node %s is no longer in the cluster", w.node)
	}

	n, votes := o.Status.Nodes[i], o.Status.Votes
	reported := n.Drained || n.Remaining != ""
	w.seen = w.seen || reported

	needsVote := n.Role != "nonvoter" && n.Status != fsm.NodeDead && votes.MayLose < 1
	switch {
	case o.Status.Leader == "": // this view may be old
		return "the cluster has no leader", nil
	case !reported && w.seen:
		return "", fmt.Errorf("node %s is not draining any more; 'orchctl events' shows who ended the drain", n.ID)
	case !reported:
		return fmt.Sprintf("node %s has not reported the drain yet", o.Node), nil
	case n.Remaining != "" && n.Blocked != "":
		return n.Remaining + "; " + n.Blocked, nil
	case n.Remaining != "":
		return n.Remaining, nil
	case needsVote && votes.All < 3:
		return "", fmt.Errorf("node %s is drained, but a cluster of fewer than three nodes needs its vote: "+
			"while it is off, nothing can be changed, and services with 'if_lost: restore' stop", n.ID)
	case needsVote:
		return fmt.Sprintf("node %s is drained, but the cluster needs its vote until the other nodes are back", n.ID), nil
	}

	return w.unhealthyAfterMove(o.Containers), nil
}

// unhealthyAfterMove describes a container that has moved, with its number, and is not healthy again.
// It skips those that have finished or have no node, such as a replica that stops until the undrain.
func (w *drainWatch) unhealthyAfterMove(rows []api.Row) string {
	for _, row := range rows {
		if row.Status || row.Node == "" || row.Phase == api.PhaseCompleted || row.Phase == api.PhaseFailed {
			continue
		}
		if slices.ContainsFunc(w.before, func(old api.Row) bool {
			return old.Node == w.node && old.Status && old.Service == row.Service && old.Number == row.Number
		}) {
			return describeRow(row)
		}
	}
	return ""
}
