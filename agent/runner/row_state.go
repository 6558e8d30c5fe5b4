package runner

import (
	"context"
	"maps"
	"time"

	"orch/fsm"
)

// reportResendDelay is how long an accepted report is not repeated while the view does not show it
// yet. It is about ten times the lag of a follower's view, which is an idle commit (50 ms) plus a
// round trip.
const reportResendDelay = time.Second

// rowState is what the runner remembers about a row between passes. It is safe to lose, and is
// empty after a restart.
type rowState struct {
	version rowVersion
	desired fsm.Phase

	adopted         bool   // it was found at startup, and that was logged
	started         bool   // this process started it, so if it is missing it was removed
	exitReason      string // set once this version has exited; it is not started again
	exitReasonCode  fsm.CauseCode
	portTakenReason string // set if its port was in use
	portRetryAt     time.Time

	localRestarts  int       // restarts without a leader
	localRestartAt time.Time // earliest time of the next one

	sent         fsm.Observe // last accepted report
	sentAt       time.Time
	exitReported rowVersion // last version whose exit was reported, possibly an older one

	failures  int // consecutive failed operations
	notBefore time.Time

	orphanSince time.Time
	op          *rowOperation // in progress, or nil
}

// rowOperation is work in progress for one row. While it exists, its goroutine owns the other
// fields of the rowState.
type rowOperation struct {
	verb    actionVerb
	starts  bool
	version rowVersion
	cancel  context.CancelCauseFunc
	// readyAfter is when it stops delaying Ready, or zero.
	readyAfter time.Time
}

// syncWithRow resets the state if the row has a new version, and the backoff if its desired phase
// has changed.
func (s *rowState) syncWithRow(row *fsm.Container) {
	v := versionOfRow(row)
	if s.version != v {
		*s = rowState{version: v, orphanSince: s.orphanSince, exitReported: s.exitReported}
	}
	if row != nil && s.desired != row.Desired {
		s.desired = row.Desired
		s.failures = 0
		s.notBefore = time.Time{}
	}
}

// superseded reports whether the operation is no longer wanted and blocks the one that is.
func (o *rowOperation) superseded(row *fsm.Container) bool {
	if row == nil {
		return o.starts
	}
	startsUnwantedRow := o.starts && row.Desired != fsm.Running
	return o.version != versionOfRow(row) || startsUnwantedRow
}

// delaysReady reports whether Ready waits for the operation.
func (o *rowOperation) delaysReady(now time.Time) bool {
	return blocksReady(o.verb) && (o.readyAfter.IsZero() || now.Before(o.readyAfter))
}

// pruneRowStates drops the state of rows that are neither live nor busy.
func (r *Runner) pruneRowStates(live func(rowKey) bool) {
	maps.DeleteFunc(r.rowStates, func(k rowKey, state *rowState) bool { return state.op == nil && !live(k) })
}

func (r *Runner) rowState(k rowKey) *rowState {
	state := r.rowStates[k]
	if state == nil {
		state = &rowState{}
		r.rowStates[k] = state
	}
	return state
}
