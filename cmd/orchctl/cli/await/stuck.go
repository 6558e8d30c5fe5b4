package await

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

// stuckLimit is how long a command waits for what needs its user. It outlasts an election or the restart of a node.
const stuckLimit = time.Minute

// stuckTimer measures how long a condition has held without a break.
type stuckTimer struct{ since time.Time }

// expired records whether the condition holds now, and reports whether it has for stuckLimit.
func (t *stuckTimer) expired(holds bool) bool {
	if !holds {
		t.since = time.Time{}
		return false
	}
	t.since = cmp.Or(t.since, time.Now())
	return time.Since(t.since) >= stuckLimit
}

// stuckReason returns why the service cannot proceed without its user, or "". A node without a leader cannot tell.
func (s watchedService) stuckReason() string {
	if s.cluster.Status.Leader == "" {
		return ""
	}
	if s.status.State == api.StateSleeping {
		return "its preview sleeps until the next request"
	}
	return s.status.Stuck
}

// checkStuck returns an error once it is in vain to wait for a revision.
func (w *Rollout) checkStuck(s watchedService, r api.RevisionInfo) error {
	limit := appspec.FormatDuration(stuckLimit)
	if reason := s.stuckReason(); w.stuck.expired(reason != "") {
		return fmt.Errorf("revision %d has been stuck for %s (%s)%s", r.Revision, limit, reason, w.outlook(r))
	}

	// The leader fails a new build that does not become healthy, but it restarts a good one for ever.
	wasGood := slices.ContainsFunc(w.history, func(other api.RevisionInfo) bool {
		return other.Build == r.Build && other.Outcome == fsm.Good
	})
	if !wasGood || w.Atomic { // the cause may be a passing outage, for which --atomic must not roll back
		return nil
	}

	if row, found := w.failures.lastingFailure(s, r); found {
		return fmt.Errorf("revision %d has not become healthy within %s (%s); the cluster keeps trying, "+
			"and 'orchctl logs %s' may show why it fails", r.Revision, limit, describeRow(row), w.Service)
	}
	return nil
}

// outlook ends the error of a revision that waits for its user.
func (w *Rollout) outlook(r api.RevisionInfo) string {
	switch {
	case w.Temporary || w.Atomic:
		return ""
	case r.Outcome == fsm.Good:
		return "; the cluster starts it once that is solved"
	}
	return "; the rollout goes on in the cluster once that is solved"
}

// failureWatch follows the containers of a service that crash or fail their checks.
type failureWatch struct {
	timer       stuckTimer
	generations map[int]uint64 // the first one of each container since the timer has started
}

// lastingFailure returns a container that has failed for stuckLimit, while nothing that it may need was starting.
func (w *failureWatch) lastingFailure(s watchedService, r api.RevisionInfo) (api.Row, bool) {
	failing := slices.DeleteFunc(slices.Clone(s.rows), func(row api.Row) bool {
		fails := row.State == api.StateCrashing || row.State == api.StateUnhealthy
		return !fails || row.Image != r.Image
	})

	holds := len(failing) > 0 && s.cluster.Status.Leader != "" && !s.projectIsStarting()
	expired := w.timer.expired(holds)
	if !holds || w.generations == nil {
		w.generations = map[int]uint64{}
	}

	for _, row := range failing {
		first := min(row.Generation, cmp.Or(w.generations[row.Number], row.Generation))
		w.generations[row.Number] = first

		// A container also counts as crashing during a slow start that will succeed, so a whole attempt must fail.
		starts := row.Generation - first
		failedAgain := starts > 1 || (starts == 1 && row.Phase == fsm.Stopped)
		if expired && !row.Status && (failedAgain || row.State == api.StateUnhealthy) {
			return row, true
		}
	}
	return api.Row{}, false
}

// projectIsStarting reports whether a container of the service's project starts, is replaced or runs once.
func (s watchedService) projectIsStarting() bool {
	return slices.ContainsFunc(s.cluster.Containers, func(row api.Row) bool {
		if row.Node == "" || s.cluster.Services[row.Service].Project != s.status.Project {
			return false
		}
		if row.State == api.StateStopping {
			return row.Service != s.name
		}
		return row.State == api.StatePending || row.State == api.StateStarting || row.State == api.StateRunning
	})
}
