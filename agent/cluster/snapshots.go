package cluster

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"orch/agent/api"
	"orch/agent/cluster/datadir"
	"orch/agent/cluster/snapshot"
	"orch/fsm"
)

// Snapshots writes the whole state as a snapshot file.
type Snapshots struct {
	Version  string // of this binary
	Identity *datadir.IdentityStore
	Views    *Views
	Peers    *Peers
}

// Archive returns the current state as a snapshot file. With stale set it returns this node's copy
// without catching up with the leader.
func (s *Snapshots) Archive(ctx context.Context, stale bool) ([]byte, error) {
	if s.Identity.ClusterID() == "" {
		return nil, api.ErrNotMember
	}
	v := s.Views.View()
	if !stale {
		if id, _ := s.Views.Raft.Leader(); id == "" {
			return nil, fmt.Errorf("%w is known, so this node may be behind: use --stale to save its local copy", api.ErrNoLeader)
		}
		if err := s.Peers.WaitCaughtUp(ctx); err != nil {
			return nil, err
		}
		v = s.Views.Store.View()
	}
	var b bytes.Buffer
	_, err := snapshot.Write(&b, v, s.Views.Self, s.Version, time.Now())
	return b.Bytes(), err
}

// scheduleSource adapts this node to the snapshot schedule.
type scheduleSource struct{ *Snapshots }

func (s scheduleSource) IsLeader() bool { return s.Views.IsLeader() }

func (s scheduleSource) View(ctx context.Context) (*fsm.State, error) {
	if err := s.Peers.WaitCaughtUp(ctx); err != nil {
		return nil, err
	}
	return s.Views.Store.View(), nil
}

// NewSchedule returns nil if c has no destination.
func (s *Snapshots) NewSchedule(c snapshot.Config) *snapshot.Schedule {
	if c.To == "" {
		return nil
	}
	c.Node, c.Version = s.Views.Self, s.Version
	return snapshot.NewSchedule(c, scheduleSource{s})
}
