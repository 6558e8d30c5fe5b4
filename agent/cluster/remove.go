package cluster

import (
	"context"
	"fmt"

	"orch/agent/api"
	"orch/fsm"
)

// RemoveNode removes a lost node as a voter now instead of after a day, and deletes its record if
// it has no containers. With force it also removes a live node.
func (l *Leaver) RemoveNode(ctx context.Context, id string, force bool, by string) error {
	v := l.views.Committed()
	node, ok := v.Node(id)
	switch {
	case !ok:
		return fmt.Errorf("%w: %q", fsm.ErrNoSuchNode, id)
	case force && id == l.cfg.NodeID:
		return fmt.Errorf("%w: node %s cannot remove itself: run this on another node, or use 'orchctl leave'", api.ErrBadRequest, id)
	case force:
		if err := l.quorum.demoteVoter(ctx, v, id); err != nil {
			return err
		}
	case node.Status == fsm.NodeDraining:
		return fmt.Errorf("%w: node %s is already leaving; 'orchctl status' shows the progress", api.ErrBadRequest, id)
	case node.Status != fsm.NodeDead && node.Status != fsm.NodeLeft:
		return fmt.Errorf("%w: node %s is %s: run 'orchctl leave' on it, so that no request fails; a lost node can be removed once 'orchctl node ls' shows it as dead, and a compromised one immediately with --force",
			api.ErrBadRequest, id, node.Status)
	}

	var c fsm.Command = fsm.SetNodeStatus{
		ID: id, Seen: node.Index, Status: fsm.NodeLeft, Reason: "it was removed by an operator", Revoke: true, By: by,
	}
	if len(v.RowsOn(id)) == 0 {
		c = fsm.RemoveNode{ID: id, By: by}
	}
	if _, err := l.proposer.Propose(ctx, c); err != nil {
		return err
	}

	l.proposer.waitForAllNodes(ctx, func(v *fsm.State) bool { now, ok := v.Node(id); return !ok || now.Status == fsm.NodeLeft })
	return nil
}
