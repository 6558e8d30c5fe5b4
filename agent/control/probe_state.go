package control

import (
	"cmp"
	"slices"
	"time"

	"orch/fsm"
)

// rowKey names one generation of a row.
type rowKey struct {
	service    string
	number     int
	generation uint64
}

func rowKeyOf(c fsm.Container) rowKey { return rowKey{c.Service, c.Number, c.Generation} }

// ownerOpinion is what the owner says of a row that the leader finds failing.
type ownerOpinion int

const (
	ownerNotAsked ownerOpinion = iota
	ownerAgrees
	ownerDisagrees
	ownerUnreachable // it could not be asked
)

// probeState is what this term has seen of one generation by its own probes. Its
// zero value is "not probed yet", on which nothing is decided.
type probeState struct {
	Probed  bool
	Healthy bool
	// Was: this generation has been healthy once, so that failing means something.
	Was      bool
	Failures int    // in a row
	Reason   string // of the last failure
	Silent   bool   // the last failure was that nothing came
	Answered bool   // it was an answer, and not a good one
	// Held: too early to judge the last failure.
	Held bool
	// Doubt: the fault may be the leader's own, so the owner is asked first. Mass:
	// because most rows fail.
	Doubt, Mass bool
	Owner       ownerOpinion
}

// rowWatch is one generation under observation.
type rowWatch struct {
	row         fsm.Container
	state       probeState
	next        time.Time // when it is due
	last        time.Time // when the last probe began
	heldUntil   time.Time // until when its failure is held
	busy        bool      // a probe or a question is on its way
	reprobe     bool      // suspected while busy
	unavailable bool      // it could not be asked
	nodeDown    bool      // its node is dead
	round       uint64    // of the probe on its way
	// resultRound is the round of the newest result.
	resultRound uint64
}

// recordProbe notes the result of a probe; nextRound is when the next round begins, own
// says that the row is the leader's. It reports whether the row began or ceased to
// fail.
func (w *rowWatch) recordProbe(err error, now, nextRound time.Time, starting, local bool) (changed bool) {
	w.resultRound = w.round
	old := w.state
	if err == nil {
		w.state = probeState{Probed: true, Healthy: true, Was: true}
		w.next = nextRound
		return old.Was && old.Failures > 0
	}
	w.state = probeState{Probed: true, Was: old.Was, Failures: old.Failures + 1, Reason: err.Error(), Held: true}
	w.heldUntil = now
	pe, _ := err.(*Unhealthy)
	if pe == nil || !pe.responded {
		w.heldUntil = now.Add(failureHold)
	}
	w.state.Doubt = pe != nil && pe.dialFailed && !local
	w.state.Silent, w.state.Answered = pe != nil && pe.Silent, pe != nil && pe.responded
	w.next = nextRound
	if starting {
		w.next = now.Add(min(fastProbeInterval, firstProbeInterval+time.Duration(old.Failures)*time.Millisecond))
	}
	return w.state.Was && w.state.Failures == 1
}

// releaseHeldFailures ends the hold of failures whose time has come. In a round in which most
// rows that were healthy fail, each failure is in doubt.
func releaseHeldFailures(watches map[rowKey]*rowWatch, now time.Time) {
	var results []*rowWatch // of rows that were healthy, the newest first
	var failed []int        // so many of the first of them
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
		w.state.Mass = w.state.Was && finished >= minMassFailure && failed[finished]*2 > finished
		w.state.Doubt = w.state.Doubt || w.state.Mass
	}
}

// newestResults orders the watches of rows that were healthy by the round of their newest
// result; failed[n] says how many of the first n have failed.
func newestResults(watches map[rowKey]*rowWatch) (results []*rowWatch, failed []int) {
	results, failed = []*rowWatch{}, []int{0}
	for _, w := range watches {
		if w.state.Was && w.state.Probed {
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
