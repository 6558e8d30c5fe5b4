package await

import (
	"context"
	"errors"
	"slices"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

// maxHistoryAge bounds how late a wait notices a change that only the history of a service shows.
const maxHistoryAge = time.Second

// rolloutSummary is what the overview shows of a rollout. While it stays the same, the history rarely changes.
type rolloutSummary struct {
	rollout        api.Rollout
	cause          string
	healthy, ready int
	generations    uint64 // the sum over the containers
}

func (s watchedService) summary() rolloutSummary {
	summary := rolloutSummary{cause: withoutMeasures(s.status.Cause), healthy: s.status.Healthy, ready: s.status.Ready}
	if s.status.Rollout != nil {
		summary.rollout = *s.status.Rollout
	}
	for _, row := range s.rows {
		summary.generations += row.Generation
	}
	return summary
}

// readHistory updates the history, unless the overview shows that the rollout is still where it was. A poll of many
// services is then one request.
func (w *Rollout) readHistory(ctx context.Context, c *api.Client, s watchedService) (err error) {
	summary := s.summary()
	wasRolling := slices.ContainsFunc(w.history, func(r api.RevisionInfo) bool {
		return r.Revision == w.Revision && r.Outcome == fsm.Rolling
	})
	isRolling := wasRolling && summary.rollout.Outcome == fsm.Rolling
	if isRolling && summary == w.readWith && time.Since(w.readAt) < maxHistoryAge {
		return nil
	}

	w.readAt, w.readWith = time.Now(), summary
	w.history, err = c.History(ctx, w.Service)
	if errors.Is(err, fsm.ErrNoSuchService) {
		return nil
	}
	return err
}
