package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"orch/fsm"
)

// resetLockTimeout is how long Anew waits for the data folder: a service manager starts a node that
// fails again and again, and each time it has the folder for a moment.
const resetLockTimeout = 5 * time.Second

// Anew sets aside what the data folder has of its cluster, so that the node gets all of it from
// the others when it joins again: for one whose log or snapshots are damaged. Its key stays, by
// which the others know it, and so do volumes and containers. via is the API of a node to join by.
//
// It refuses while the node's daemon runs, and where the others have no leader: then this folder
// may be needed to recover the cluster. Nothing has been touched then.
func Anew(ctx context.Context, cfg Config) (aside, via string, err error) {
	f, err := Open(cfg.DataDir)
	for begun, tick := time.Now(), time.Tick(20*time.Millisecond); errors.Is(err, ErrInUse) && time.Since(begun) < resetLockTimeout; <-tick {
		f, err = Open(cfg.DataDir)
	}
	if err != nil {
		return "", "", err
	}
	defer f.Close()
	id, ok, err := f.ReadIdentity(cfg.NodeID)
	if err != nil {
		return "", "", err
	}
	if !ok {
		return "", "", fmt.Errorf("%w: %s is of no cluster: start orchd, and type 'orchctl join'", ErrUnusable, f.Path)
	}
	view, err := f.LoadView()
	if err != nil || view == nil { // damaged too, perhaps
		view = &fsm.State{Nodes: id.Peers}
	}
	t := NewManager(id.NodeID, f, func() *fsm.State { return view }, slog.New(slog.DiscardHandler))
	if err := t.Load(id); err != nil {
		return "", "", err
	}
	now, err := t.newest(ctx, view.Nodes, id.ClusterID)
	if err != nil {
		return "", "", fmt.Errorf("nothing was changed: the other nodes must have a leader first, and know node %s: 'orchctl status' there says more: %w", id.NodeID, err)
	}
	leader, _ := now.view.Node(now.leader)
	aside, err = f.moveAside(id.ClusterID, slices.DeleteFunc(slices.Clone(clusterFiles), func(name string) bool { return name == keyFile || name == CrashLogDir }))
	return aside, leader.APIAddr, err
}

// explainCorruptLog adds what to do to an error of a log that can not be read.
func (n *Node) explainCorruptLog(err error) error {
	if !errors.Is(err, fsm.ErrCorrupt) {
		return err
	}
	return fmt.Errorf("%w: the log in %s is damaged: if the other nodes are well, 'orchd anew' has this one get all from them", err, n.cfg.DataDir)
}
