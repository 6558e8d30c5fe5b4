package agent

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"time"

	"orch/agent/api"
	"orch/agent/backup"
	"orch/fsm"
)

// snapshotService are files of the whole state.
type snapshotService struct {
	cfg      Config
	identity *IdentityStore
	views    *Views
	peers    *Peers
}

// Archive implements api.Self: the state of now as one file. A stale one is what this
// node holds, whatever the others have committed since.
func (a *snapshotService) Archive(ctx context.Context, stale bool) ([]byte, error) {
	if a.identity.ClusterID() == "" {
		return nil, api.ErrNotMember
	}
	v := a.views.view()
	if !stale {
		if id, _ := a.views.Raft.Leader(); id == "" {
			return nil, fmt.Errorf("%w is known, so this node may be behind: --stale takes what it holds", api.ErrNoLeader)
		}
		if err := a.peers.WaitCaughtUp(ctx); err != nil {
			return nil, err
		}
		v = a.views.Store.View()
	}
	var b bytes.Buffer
	_, err := backup.Write(&b, v, a.cfg.NodeID, a.cfg.Version, time.Now())
	return b.Bytes(), err
}

// backupSource is this node as the schedule of snapshot files sees it.
type backupSource struct{ *snapshotService }

func (s backupSource) Leads() bool { return s.views.IsLeader() }

func (s backupSource) View(ctx context.Context) (*fsm.State, error) {
	if err := s.peers.WaitCaughtUp(ctx); err != nil {
		return nil, err
	}
	return s.views.Store.View(), nil
}

// newBackupSchedule returns nil where no place for files is configured.
func newBackupSchedule(a *snapshotService, log *slog.Logger) *backup.Schedule {
	if a.cfg.SnapshotTo == "" {
		return nil
	}
	return backup.NewSchedule(backup.Config{
		To: a.cfg.SnapshotTo, Every: a.cfg.SnapshotEvery, Keep: a.cfg.SnapshotKeep, Node: a.cfg.NodeID, Version: a.cfg.Version,
		Logger: log, Registry: a.cfg.Registry,
	}, backupSource{a})
}
