package cluster

import (
	"context"
	"fmt"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

// DrainNode marks a node as drained. The leader then moves its containers.
func (l *Leaver) DrainNode(ctx context.Context, id string, within time.Duration, by string) error {
	v := l.views.Committed()
	node, ok := v.Node(id)
	if !ok {
		return fmt.Errorf("%w: %q", fsm.ErrNoSuchNode, id)
	}

	others := 0
	for _, o := range v.Nodes {
		if o.ID != id && o.Status == fsm.NodeAlive && !o.Leaving() {
			others++
		}
	}

	switch {
	case node.Status == fsm.NodeDraining:
		return fmt.Errorf("%w: node %s is already leaving, which also moves its containers; 'orchctl status' shows the progress",
			api.ErrBadRequest, id)
	case others == 0:
		return fmt.Errorf("%w: no other node is available for the containers of %s: start or join one first, or run 'orchctl node undrain'",
			api.ErrBadRequest, id)
	}

	_, err := l.proposer.Propose(ctx, fsm.DrainNode{ID: id, Deadline: l.clock.Now() + max(1, within.Milliseconds()), By: by})
	return err
}
