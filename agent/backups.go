package agent

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"time"

	"orch/agent/api"
	"orch/agent/backup"
	"orch/agent/cluster"
	"orch/agent/datadir"
	"orch/fsm"
)

// snapshotService writes the whole state as a snapshot file.
type snapshotService struct {
	cfg      Config
	identity *datadir.IdentityStore
	views    *cluster.Views
	peers    *cluster.Peers
}

// Archive returns the current state as a snapshot file. With stale set it returns this node's copy
// without catching up with the leader.
func (s *snapshotService) Archive(ctx context.Context, stale bool) ([]byte, error) {
	if s.identity.ClusterID() == "" {
		return nil, api.ErrNotMember
	}
	v := s.views.View()
	if !stale {
		if id, _ := s.views.Raft.Leader(); id == "" {
			return nil, fmt.Errorf("%w is known, so this node may be behind: use --stale to save its local copy", api.ErrNoLeader)
		}
		if err := s.peers.WaitCaughtUp(ctx); err != nil {
			return nil, err
		}
		v = s.views.Store.View()
	}
	var b bytes.Buffer
	_, err := backup.Write(&b, v, s.cfg.NodeID, s.cfg.Version, time.Now())
	return b.Bytes(), err
}

// backupSource adapts this node to the snapshot schedule.
type backupSource struct{ *snapshotService }

func (s backupSource) Leads() bool { return s.views.IsLeader() }

func (s backupSource) View(ctx context.Context) (*fsm.State, error) {
	if err := s.peers.WaitCaughtUp(ctx); err != nil {
		return nil, err
	}
	return s.views.Store.View(), nil
}

// newBackupSchedule returns nil if --snapshot-to is not set.
func newBackupSchedule(snapshots *snapshotService, log *slog.Logger) *backup.Schedule {
	if snapshots.cfg.SnapshotTo == "" {
		return nil
	}
	cfg := snapshots.cfg
	return backup.NewSchedule(backup.Config{
		To: cfg.SnapshotTo, Every: cfg.SnapshotEvery, Keep: cfg.SnapshotKeep, Node: cfg.NodeID, Version: cfg.Version,
		Logger: log, Registry: cfg.Registry,
	}, backupSource{snapshots})
}
