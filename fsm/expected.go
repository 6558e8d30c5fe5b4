package fsm

import (
	"slices"
	"time"

	"orch/fsm/appspec"
)

// maxExpectedFailures is how often a new container may fail before that counts as a crash loop. An
// application often exits once or twice while its database is starting.
const maxExpectedFailures = 2

// ExpectsContainer reports whether a service has no container that serves, but one is on its way as
// planned: after a stop-first replacement, a pause for one of its volumes, a start or a wake-up. It
// is false before the service has first served, in a crash loop, and while its node is down.
func (s *State) ExpectsContainer(sv Service) bool {
	if sv.Removing || sv.Stopped || sv.Spec.RunOnce {
		return sv.Asleep && !sv.Removing
	}

	expected, placed := false, false
	for _, row := range s.rows(sv.Name) {
		if s.InRotation(row) && sv.IsReady(row) {
			return false
		}
		// The others are unready for a reason that a new container would share, such as a lost database.
		if s.InRotation(row) && !s.ExpectsRow(sv, row) && !sv.Spec.HasScope(appspec.ScopeReplica) {
			return false
		}

		expected = expected || s.ExpectsRow(sv, row)
		placed = placed || row.Desired == Running || row.NextNode != "" || row.Paused
	}

	if s.isWaking(sv) {
		return true
	}
	if placed || sv.Completed() || !sv.wasGoodAt(s.Stamp) {
		return expected
	}
	if len(sv.LastNodes) == 0 {
		return s.IsPreview(sv.Spec.Project) || s.rolloutAwaitsVolumes(sv)
	}

	return slices.ContainsFunc(sv.LastNodes, s.nodeUp)
}

// rolloutAwaitsVolumes reports whether a service without rows is about to get one where its volumes are.
// A stop-first update removes the row if, once it has stopped, the newest revision has a volume that is
// frozen or on another node.
func (s *State) rolloutAwaitsVolumes(sv Service) bool {
	records := s.VolumesOf(sv.Spec, 0)
	isLost := func(r VolumeRecord) bool { return r.Missing || (!s.nodeUp(r.Node) && !s.Claimable(r)) }
	return sv.Newest().Outcome == Rolling && len(records) > 0 && !slices.ContainsFunc(records, isLost)
}

// ExpectsRow is ExpectsContainer for one row, whether or not the others serve.
func (s *State) ExpectsRow(sv Service, row Container) bool {
	if sv.Removing || sv.Stopped || !s.nodeUp(row.Node) {
		return false
	}
	if n, _ := s.Node(row.Node); row.Paused && n.Rebooting {
		return false
	}
	if row.Desired != Running {
		return (row.Paused || row.NextNode != "") && (row.Proven || sv.wasGoodAt(s.Stamp))
	}

	isRecovering := row.Recovering && !row.isMarkedUnhealthy() && row.Observed != Stopped
	if isRecovering && s.Stamp-row.Since < time.Duration(sv.Spec.Rollout.HealthyWithin).Milliseconds() {
		return true
	}

	restarted := row.Proven && row.Generation > 1
	replaced := restarted || sv.wasGoodAt(row.Began)
	if !replaced || sv.IsReady(row) {
		return false
	}

	// A new build that fails is rolled back, so a container is on its way in either case.
	if newest := sv.Newest(); !row.Proven && newest.Outcome == Rolling && (row.Build != newest.Build || !sv.BuildWasGood(row.Build)) {
		return true
	}

	switch {
	case s.Stamp-row.Began >= time.Duration(sv.Spec.Rollout.HealthyWithin).Milliseconds():
		return false
	case !row.Proven:
		return row.Failures <= maxExpectedFailures
	case row.Failures > 0 && (row.Restarts.Count == 0 || row.Restarts.At >= row.Began): // it has crashed since
		return false
	case row.Status: // it has yet to pass its readiness check, unless it has done so before
		return !slices.ContainsFunc(s.Events, func(e Event) bool {
			return e.At >= row.Began && e.Kind == "unready" && e.Service == row.Service && e.Number == row.Number
		})
	}

	return !row.WasHealthy && row.Silent == 0 && row.Observed != Stopped // it has resumed after a pause
}

// wasGoodAt reports whether a revision had been rolled out by the given time (ms).
func (sv Service) wasGoodAt(at int64) bool {
	return slices.ContainsFunc(sv.Revisions, func(r Revision) bool { return r.Outcome == Good && r.Ended <= at })
}
