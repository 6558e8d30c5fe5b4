package health

import (
	"time"

	"orch/fsm"
)

// History is what one leader has found out about one generation of a row. The zero value leads to no decision.
type History struct {
	// Verdict, Reason and Code are those of the latest conclusive check.
	Verdict Verdict
	Reason  string
	Code    fsm.CauseCode

	// WasHealthy is true if this generation has been healthy before, so that a failure is not just a slow start.
	WasHealthy bool
	Failures   int // consecutive
	// StreakSince is when (ms) the first of the consecutive passes or failures ended. CheckedAt is when the
	// latest began. If CheckedAt is the later one, the result has held for the whole time between them.
	StreakSince, CheckedAt int64

	Doubt Doubt
	// Serving is known only for a row that fails its check.
	Serving Serving
	// OnLoopback is true if a starting container listens only on its own loopback address.
	OnLoopback bool

	// IsIgnored is true while an optional health command fails that has never passed.
	IsIgnored bool
	unpassed  unpassedCommand
	// FirstTimeout is when (ms) the timeouts began that an overload may explain, or 0.
	FirstTimeout int64
	// lacksDefaultPath is true once the default health path has returned 404, so the container is not acts.
	lacksDefaultPath bool
}

// Doubt is why the latest failure may be the leader's own.
type Doubt struct {
	// Held is true until the other checks of the round have had time to fail too.
	Held bool
	// NeedsOpinion is true if the row's node must be asked first. MassFailure is true if that is because
	// most rows are failing.
	NeedsOpinion, MassFailure bool
	Owner                     Opinion
}

// Opinion is the result of a row's own node, after the leader's check has failed.
type Opinion int

// The opinions.
const (
	OwnerNotAsked Opinion = iota
	OwnerAgrees
	OwnerDisagrees
	OwnerUnreachable // the owner could not run the check
)

// blamesLeader reports whether nothing may follow from the failure. If most rows fail and no owner confirms
// that, the leader itself may be partitioned.
func (d Doubt) blamesLeader() bool {
	isCutOff := d.Owner == OwnerUnreachable && d.MassFailure
	isUnconfirmed := d.Owner == OwnerNotAsked || d.Owner == OwnerDisagrees || isCutOff
	return d.Held || (d.NeedsOpinion && isUnconfirmed)
}

// Serving is how a container that fails its health check responds to other requests.
type Serving int

// The kinds of Serving.
const (
	ServingUnknown Serving = iota
	ServesSomething
	ServesErrors // only 5xx
	ServesNothing
)

// NewHistory returns the history of a row that this leader has not checked yet.
func NewHistory(row fsm.Container) History {
	return History{
		lacksDefaultPath: HasFailedCheck(row), // the last leader saw no crash in it
		unpassed:         recordedUnpassed(row),
	}
}

// NoteRow sets WasHealthy if the stored row shows it, as after an election.
func (h *History) NoteRow(row fsm.Container) {
	switch row.Health() {
	case fsm.RowStarting, fsm.RowDown, fsm.RowBackingOff:
		return
	}
	h.WasHealthy = true
}

// Passes reports whether the latest check counts as passed.
func (h History) Passes() bool { return h.Verdict == Pass || h.Verdict == Excused }

// Fails reports whether the latest check counts as failed.
func (h History) Fails() bool { return h.Verdict != Unknown && !h.Passes() }

// Responded reports whether the container itself has reported the latest failure.
func (h History) Responded() bool { return h.Verdict == Failed || h.Verdict == Crash }

func (h History) streakLength() time.Duration { return milliseconds(h.CheckedAt - h.StreakSince) }

// add makes a verdict the latest one.
func (h *History) add(c Check, verdict Verdict, r Result) {
	old := *h
	h.Verdict = verdict
	h.Reason, h.Code = r.Reason, r.Code
	h.CheckedAt = c.Began

	continuesStreak := verdict == old.Verdict || (old.Fails() && h.Fails())
	if !continuesStreak {
		h.StreakSince = c.Ended
	}

	if h.Passes() {
		h.WasHealthy = true
		h.Failures = 0
		h.Doubt = Doubt{}
		return
	}

	h.Failures++
	if HasFailedCheck(c.Row) && old.Responded() && !h.Responded() { // the earlier ones do not count towards a kill
		h.Failures = 1
	}
	h.Doubt = Doubt{Held: true, NeedsOpinion: r.DialFailed && !c.IsLocal}
}

func milliseconds(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond }
