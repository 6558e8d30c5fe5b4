package control

import (
	"cmp"
	"slices"
	"time"

	"orch/fsm"
)

// rowKey identifies one generation of a row.
type rowKey struct {
	service    string
	number     int
	generation uint64
}

func rowKeyOf(c fsm.Container) rowKey { return rowKey{c.Service, c.Number, c.Generation} }

// ownerOpinion is the owning node's result for a row that fails the leader's health check.
type ownerOpinion int

const (
	ownerNotAsked ownerOpinion = iota
	ownerAgrees
	ownerDisagrees
	ownerUnreachable // the owner could not run the check
)

// probeState is what this term's probes have found for one generation. The zero value means not
// probed yet, and leads to no decision.
type probeState struct {
	Probed  bool
	Healthy bool
	// WasHealthy is true if this generation has been healthy before, so that a failure is not just
	// a slow start.
	WasHealthy bool
	Failures   int           // consecutive
	Reason     string        // of the last failure
	Code       fsm.CauseCode // of Reason
	TimedOut   bool          // the last failure was a timeout
	Responded  bool          // the last failure was a bad response
	// Held is true while it is too early to act on the last failure.
	Held bool
	// NeedsOpinion is true if the fault may be the leader's, so that the owner must be asked first.
	// MassFailure is true if that is because most rows are failing.
	NeedsOpinion, MassFailure bool
	Owner                     ownerOpinion

	// Excused is true if the row counts as healthy although its own check has not passed.
	Excused bool
	// StreakSince is when (ms) the first of the consecutive passes or failures ended. CheckedAt is when the
	// latest began. If that is later, the result is known to have held between the two.
	StreakSince, CheckedAt int64
	// Serving is known only for a row that fails its check.
	Serving servingState
	// OnLoopback is true if a starting container listens only on its own loopback address.
	OnLoopback bool
}

// rowWatch tracks the health checks of one generation.
type rowWatch struct {
	row         fsm.Container
	state       probeState
	next        time.Time // when the next probe is due
	last        time.Time // when the last probe started
	heldUntil   time.Time // when the hold on its failure expires
	busy        bool      // a probe or second opinion is in flight
	reprobe     bool      // it was suspected while busy
	unavailable bool      // the last probe could not be run
	nodeDown    bool      // its node is dead
	round       uint64    // round of the probe in flight
	// resultRound is the round of the latest result.
	resultRound uint64
	// ignored is the last failure of a check that is ignored; see ignoreBrokenCheck.
	ignored         string
	ignoredRecorded bool
	// firstTimeout is when its current series of timeouts began, or zero; see excuseOverload.
	firstTimeout time.Time
	lastServed   time.Time // its last request that is known to have succeeded
	// lacksDefaultPath is true once the default health path has returned 404, so the container is not acts.
	lacksDefaultPath bool
	rateLimit        rateLimit

	serving  sideProbe[servingState]
	stuck    sideProbe[bool]
	loopback sideProbe[bool]
	reach    sideProbe[fsm.Reach]
}

// recordProbe records the result of a probe. nextRound is the start of the next round, and local is
// true if the row runs on the leader. It reports whether the row started or stopped failing.
func (w *rowWatch) recordProbe(err error, now, nextRound time.Time, starting, local bool) (changed bool) {
	w.resultRound = w.round
	old := w.state
	if err == nil {
		w.state = probeState{Probed: true, Healthy: true, WasHealthy: true}
		w.next = nextRound
		return old.WasHealthy && old.Failures > 0
	}

	w.state = probeState{Probed: true, WasHealthy: old.WasHealthy, Failures: old.Failures + 1, Reason: err.Error(), Held: true}
	w.heldUntil = now

	unhealthy, _ := err.(*Unhealthy)
	if unhealthy == nil || !unhealthy.responded {
		w.heldUntil = now.Add(failureHold)
	}
	if unhealthy != nil {
		w.state.NeedsOpinion = unhealthy.dialFailed && !local
		w.state.Code = unhealthy.Code
		w.state.TimedOut = unhealthy.Silent
		w.state.Responded = unhealthy.responded
	}
	if w.row.IsUnhealthy() && old.Responded && !w.state.Responded { // those failures do not count towards a kill
		w.state.Failures = 1
	}

	w.next = nextRound
	if starting {
		w.next = now.Add(min(fastProbeInterval, firstProbeInterval+time.Duration(old.Failures)*time.Millisecond))
	}

	return w.state.WasHealthy && w.state.Failures == 1
}

// continueStreak completes the state after a probe that began and ended at the given times (ms).
func (o *probeState) continueStreak(old probeState, began, ended int64) {
	o.CheckedAt = began
	o.StreakSince = ended
	if old.Probed && old.Healthy == o.Healthy && old.Excused == o.Excused {
		o.StreakSince = old.StreakSince
	}
}

func (o probeState) streakLength() time.Duration {
	return time.Duration(o.CheckedAt-o.StreakSince) * time.Millisecond
}

// releaseHeldFailures ends the holds that have expired. If most previously healthy rows fail in a
// round, each failure needs a second opinion.
func releaseHeldFailures(watches map[rowKey]*rowWatch, now time.Time) {
	var results []*rowWatch // previously healthy rows, latest result first
	var failed []int        // failed[n] counts the failures in results[:n]
	for _, w := range watches {
		if !w.state.Held || now.Before(w.heldUntil) {
			continue
		}

		if results == nil {
			results, failed = newestResults(watches)
		}

		finished, _ := slices.BinarySearchFunc(results, w.resultRound, func(o *rowWatch, round uint64) int {
			if o.resultRound >= round {
				return -1
			}
			return 1
		})

		w.state.Held = false
		w.state.MassFailure = w.state.WasHealthy && finished >= minMassFailure && failed[finished]*2 > finished
		w.state.NeedsOpinion = w.state.NeedsOpinion || w.state.MassFailure
	}
}

// newestResults returns the watches of previously healthy rows, ordered by the round of their
// latest result. failed[n] is the number of failures among the first n.
func newestResults(watches map[rowKey]*rowWatch) (results []*rowWatch, failed []int) {
	results, failed = []*rowWatch{}, []int{0}
	for _, w := range watches {
		if w.state.WasHealthy && w.state.Probed {
			results = append(results, w)
		}
	}
	slices.SortFunc(results, func(a, b *rowWatch) int { return cmp.Compare(b.resultRound, a.resultRound) })
	for n, w := range results {
		failed = append(failed, failed[n])
		if !w.state.Healthy {
			failed[n+1]++
		}
	}
	return results, failed
}
