package cluster

import (
	"context"
	"fmt"
	"log/slog"

	"orch/agent/auth"
	"orch/agent/datadir"
	"orch/fsm"
)

// ResetState sets a stopped node's copy of the cluster's state aside, so that the node gets it from
// the others when it joins again. It returns the new directory and the leader's API address.
//
// It changes nothing unless the other nodes have a leader, since this copy may otherwise be needed
// for a recovery.
func ResetState(ctx context.Context, f *datadir.Dir, nodeID string) (aside, via string, err error) {
	id, ok, err := f.ReadIdentity(nodeID)
	if err != nil {
		return "", "", err
	}
	if !ok {
		return "", "", fmt.Errorf("%w: %s does not belong to a cluster: start orchd and run 'orchctl join'", datadir.ErrUnusable, f.Path)
	}
	view, err := f.LoadView()
	if err != nil || view == nil { // the saved view may be damaged too
		view = &fsm.State{Nodes: id.Peers}
	}
	t := auth.NewManager(id.NodeID, f, func() *fsm.State { return view }, slog.New(slog.DiscardHandler))
	if err := t.Load(id); err != nil {
		return "", "", err
	}
	now, err := waitForLeaderState(ctx, t, id.NodeID, view.Nodes, id.ClusterID)
	if err != nil {
		return "", "", fmt.Errorf("nothing was changed: the other nodes must have a leader and know node %s (see 'orchctl status' there): %w", id.NodeID, err)
	}
	leader, _ := now.view.Node(now.leader)
	aside, err = f.SetAsideForRejoin(id.ClusterID)
	return aside, leader.APIAddr, err
}
