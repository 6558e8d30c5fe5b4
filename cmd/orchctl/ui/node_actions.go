package ui

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/fsm"
	"orch/fsm/appspec"
)

// drainDeadline is the default of 'orchctl drain', so that the command in the preview does the same.
const drainDeadline = 10 * time.Minute

func (s state) checkNodeExists(id string) error {
	if !slices.ContainsFunc(s.overview.Status.Nodes, func(n api.NodeInfo) bool { return n.ID == id }) {
		return errorf("no_such_node", "no such node: %.80q; run 'orchctl node ls' to list nodes", id)
	}
	return nil
}

func (p *preview) planDrain(ctx context.Context, s state) error {
	id := p.request.Node
	if err := s.checkNodeExists(id); err != nil {
		return err
	}

	const measureSizes = false
	volumes, err := s.node.client.Volumes(ctx, measureSizes)
	if errors.Is(err, fsm.ErrLevel) {
		p.warn("Volumes cannot be listed or moved until 'orchctl upgrade --finish'.")
	} else if err != nil {
		return err
	}

	containers := 0
	for _, row := range s.overview.Containers {
		if row.Node == id && row.Port != 0 { // finished ones have no port
			containers++
		}
	}

	p.Title, p.args = "Drain "+id, []string{"node", "drain", id}
	p.effect("Node %s stays in the cluster, and gets no new containers until you undrain it.", id)
	if containers > 0 {
		p.effect("It has %s. Containers move one at a time; any left after %.0f minutes move at once.",
			cli.Plural(containers, "container"), drainDeadline.Minutes())
	}
	if !slices.ContainsFunc(s.overview.Status.Nodes, func(n api.NodeInfo) bool { return n.ID != id && n.Status == fsm.NodeAlive }) {
		p.warn("No other node can take its containers.")
	}

	for _, v := range volumes {
		if v.Node == id {
			p.describeDrainedVolume(v)
		}
	}

	p.send = func(ctx context.Context, c *api.Client) error { return c.DrainNode(ctx, id, drainDeadline) }
	p.accepted = fmt.Sprintf("Node %s is draining.", id)
	return nil
}

func (p *preview) describeDrainedVolume(v api.VolumeInfo) {
	switch {
	case !v.Recorded && len(v.Users) == 0:
	case len(v.SharedWith) > 0:
		p.effect("Volume %s needs no copy to a node that shares its directory. Its service may pause while the container moves.", v.Name)
	case v.Recorded && v.Scope == appspec.ScopeReplica:
		p.warn("Volume %s moves to another node, and its replica pauses. If no node can take it, the replica stops until the undrain.", v.Name)
	case v.Recorded:
		p.warn("Volume %s moves to another node. The services that use it pause while the last changes are copied.", v.Name)
	case v.Scope == appspec.ScopeNode:
		p.effect("The data of volume %s stay on %s. Containers use the directory of their new node.", v.Name, v.Node)
	default:
		p.warn("The data of volume %s cannot move. Its containers stay on %s, or with 'if_lost: begin' start elsewhere without them.", v.Name, v.Node)
	}
}

func (p *preview) planUndrain(_ context.Context, s state) error {
	id := p.request.Node
	p.Title, p.args = "Undrain "+id, []string{"node", "undrain", id}
	p.effect("Node %s accepts containers again. Those that can be rebalanced move back one at a time.", id)
	p.send = func(ctx context.Context, c *api.Client) error { return c.UndrainNode(ctx, id) }
	p.accepted = fmt.Sprintf("Node %s accepts containers again.", id)
	return s.checkNodeExists(id)
}
