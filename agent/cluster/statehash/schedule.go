package statehash

import (
	"context"
	"log/slog"
	"time"

	"orch/agent/lib/backoff"
	"orch/fsm"
)

const (
	// compareInterval is the time between two comparisons.
	compareInterval = time.Hour
	// checkInterval is how often the leader checks whether one is due, and how long it tries to begin it.
	checkInterval = 30 * time.Second
)

// Schedule begins a comparison every hour while this node is the leader.
type Schedule struct {
	View     func() *fsm.State
	IsLeader func() bool
	Now      func() int64 // cluster time, ms
	Propose  func(context.Context, fsm.Command) (any, error)
	Logger   *slog.Logger
}

// Run returns when ctx is done.
func (s Schedule) Run(ctx context.Context) error {
	for backoff.Sleep(ctx, checkInterval) {
		now := s.Now()
		if !s.IsLeader() || !isDue(s.View(), now) {
			continue
		}
		timeoutCtx, cancel := context.WithTimeout(ctx, checkInterval)
		_, err := s.Propose(timeoutCtx, fsm.CompareStates{At: now})
		cancel()
		if err != nil && ctx.Err() == nil {
			s.Logger.Warn("failed to begin the comparison of the nodes' states; retrying", "reason", err)
		}
	}
	return nil
}

func isDue(v *fsm.State, now int64) bool {
	if v.AtLevel() < fsm.IntegrityLevel || len(v.Nodes) < 2 {
		return false
	}
	last := v.ComparedAt
	if last == 0 { // the first hour counts from when a node joined or changed its status
		last = v.Nodes[0].Since
	}
	return now-last >= compareInterval.Milliseconds()
}
