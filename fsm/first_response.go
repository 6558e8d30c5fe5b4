package fsm

import "slices"

// FirstResponse records whether the new build of an update has responded to a request. It is empty until a proxy has
// seen a request wait or get its response. A Comparison only counts the requests that have ended.
type FirstResponse string

// A revision only moves from empty to awaited, and from either to seen.
const (
	FirstResponseAwaited FirstResponse = "awaited"
	FirstResponseSeen    FirstResponse = "seen"
)

// supersedes reports whether f adds anything to what is already known.
func (f FirstResponse) supersedes(known FirstResponse) bool {
	return f != "" && f != known && known != FirstResponseSeen
}

func (f FirstResponse) valid() bool {
	return f == "" || f == FirstResponseAwaited || f == FirstResponseSeen
}

// JudgedByResponses reports whether rollout.max_errors applies to the newest revision. It does not apply to a first
// version or to a rollback.
func (sv Service) JudgedByResponses() bool {
	r := sv.Newest()
	isForwardUpdate := r.Build > 1 && r.From == 0
	return sv.Spec.Rollout.MaxErrors != "" && r.Outcome == Rolling &&
		isForwardUpdate && !sv.BuildWasGood(r.Build)
}

// noteFirstResponse records what a proxy has seen of the newest revision.
func (d *draft) noteFirstResponse(s *Service, observed FirstResponse) {
	if !observed.supersedes(s.Newest().FirstResponse) || !s.JudgedByResponses() {
		return
	}

	s.Revisions = slices.Clone(s.Revisions)
	r := &s.Revisions[len(s.Revisions)-1]
	r.FirstResponse = observed
	d.Changed = d.index

	if observed == FirstResponseAwaited {
		r.ResponseWaitFrom = d.responseWaitStart(*s)
	}
}

// responseWaitStart returns when an update would go on if it did not wait for a response: once its first container is
// steady. It is stored, because that container may be gone before the update ends.
func (d *draft) responseWaitStart(sv Service) int64 {
	if d.StopsFirst(sv.Spec) {
		return d.Stamp // it replaces the next container without waiting for rollout.steady
	}

	healthySince := d.Stamp
	for _, row := range d.Rows(sv.Name) {
		if row.Build == sv.Newest().Build && row.Status {
			healthySince = min(healthySince, row.Since)
		}
	}

	return max(d.Stamp, healthySince+sv.Spec.SteadyFor().Milliseconds())
}
