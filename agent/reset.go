package agent

import (
	"context"
	"errors"
	"time"

	"orch/agent/cluster"
	"orch/agent/cluster/datadir"
)

// resetLockTimeout is how long ResetState waits for the data directory. systemd restarts a failing
// node again and again, and each attempt holds the lock for a moment.
const resetLockTimeout = 5 * time.Second

// ResetState sets aside the Raft log and snapshots of a node, for example because they are damaged,
// so that it gets the state from the other nodes when it joins again. Its key, volumes and containers
// stay. It returns the new directory and the API address of a node to join through.
//
// It fails, and changes nothing, while the node's daemon runs or the other nodes have no leader.
func ResetState(ctx context.Context, cfg Config) (backupDir, leaderAddr string, err error) {
	dir, err := datadir.Open(cfg.DataDir)
	deadline := time.Now().Add(resetLockTimeout)
	for tick := time.Tick(20 * time.Millisecond); errors.Is(err, datadir.ErrInUse) && time.Now().Before(deadline); <-tick {
		dir, err = datadir.Open(cfg.DataDir)
	}
	if err != nil {
		return "", "", err
	}
	defer dir.Close()
	return cluster.ResetState(ctx, dir, cfg.NodeID)
}
