package worker

import (
	"context"
	"time"

	"orch/fsm"
)

// reportResendDelay is how long a report that was accepted is not made again while
// the view does not show it: a follower's view is an idle commit (50 ms) and a
// round trip behind, this is ten of them.
const reportResendDelay = time.Second

// rowState is what the worker remembers of a row between passes. All of it may be
// lost: a restart begins without.
type rowState struct {
	version rowVersion
	desired fsm.Phase

	adopted         bool   // it was found at the start, and logged
	started         bool   // it was started here: when missing, it was removed
	exitReason      string // why this version has ended; it is not started again
	portTakenReason string // its port was found taken
	portRetryAt     time.Time

	localRestarts  int       // starts without a leader
	localRestartAt time.Time // the next one, at the earliest

	sent         fsm.Observe // last report that was accepted
	sentAt       time.Time
	exitReported rowVersion // whose end was reported last; also an older one

	failures  int // of operations, in a row
	notBefore time.Time

	orphanSince time.Time
	op          *rowOperation // under way, or nil
}

// rowOperation is work under way for one row. While there is one, its goroutine
// owns the memo's other fields.
type rowOperation struct {
	verb    actionVerb
	starts  bool
	version rowVersion
	cancel  context.CancelCauseFunc
}

// syncWithRow begins anew when the row has become another.
func (m *rowState) syncWithRow(row *fsm.Container) {
	v := versionOfRow(row)
	if m.version != v {
		*m = rowState{version: v, orphanSince: m.orphanSince, exitReported: m.exitReported}
	}
	if row != nil && m.desired != row.Desired {
		m.desired, m.failures, m.notBefore = row.Desired, 0, time.Time{}
	}
}

// superseded: what is being done is wanted no more, and in the way of what is.
func (o *rowOperation) superseded(row *fsm.Container) bool {
	if row == nil {
		return o.starts
	}
	return o.version != versionOfRow(row) || o.starts && row.Desired != fsm.Running
}

// pruneRowStates drops the memos that nothing stands for any more.
func (w *Worker) pruneRowStates(live func(rowKey) bool) {
	for k, m := range w.rowStates {
		if m.op == nil && !live(k) {
			delete(w.rowStates, k)
		}
	}
}

func (w *Worker) rowState(k rowKey) *rowState {
	m := w.rowStates[k]
	if m == nil {
		m = &rowState{}
		w.rowStates[k] = m
	}
	return m
}
