package cluster

import (
	"context"
	"fmt"
	"log/slog"

	"orch/agent/cluster/auth"
	"orch/agent/cluster/datadir"
	"orch/fsm"
)

// ResetState sets a stopped node's copy of the cluster's state aside, so that the node gets it from
// the others when it joins again. It returns the new directory and the leader's API address.
//
// It changes nothing unless the other nodes have a leader, since this copy may otherwise be needed
// for a recovery.
func ResetState(ctx context.Context, dir *datadir.Dir, nodeID string) (backupDir, leaderAddr string, err error) {
	id, ok, err := dir.ReadIdentity(nodeID)
	if err != nil {
		return "", "", err
	}
	if !ok {
		return "", "", fmt.Errorf("%w: %s does not belong to a cluster: start orchd and run 'orchctl join'", datadir.ErrUnusable, dir.Path)
	}

	view, err := dir.LoadView()
	if err != nil || view == nil { // the saved view may be damaged too
		view = &fsm.State{Nodes: id.Peers}
	}

	keys := auth.NewManager(id.NodeID, dir, func() *fsm.State { return view }, slog.New(slog.DiscardHandler))
	if err := keys.Load(id); err != nil {
		return "", "", err
	}

	current, err := waitForLeaderState(ctx, keys, id.NodeID, view.Nodes, id.ClusterID)
	if err != nil {
		return "", "", fmt.Errorf("nothing was changed: the other nodes must have a leader and know node %s (see 'orchctl status' there): %w",
			id.NodeID, err)
	}

	leader, _ := current.view.Node(current.leader)
	backupDir, err = dir.SetAsideForRejoin(id.ClusterID)
	return backupDir, leader.APIAddr, err
}
