package control

import "orch/fsm"

// isAwaitingRestart reports whether a row runs, and is restarted unless it recovers.
func isAwaitingRestart(row fsm.Container) bool {
	state := row.Health()
	return state == fsm.RowFailingCheck || state == fsm.RowUnresponsive || state == fsm.RowPortClosed
}

// upcomingRestart describes when such a row will be restarted at the earliest.
func upcomingRestart(v *fsm.State, sv fsm.Service, row fsm.Container, now int64) Pending {
	left := timeUntilRestart(v, sv, row, now)

	switch row.Health() {
	case fsm.RowUnresponsive:
		return pendingRow("replace", row, "", row.Reason+"; unless it responds by then", max(0, left))
	case fsm.RowPortClosed:
		return pendingRow("replace", row, "", row.Reason+"; unless it accepts them again by then", max(0, left))
	}

	reason := row.Reason + "; unless it passes its health check by then"
	if row.Status {
		reason = row.Reason + "; no container passes, so it serves on, and only one is restarted at a time"
	}
	if left < 0 { // it is the last that answers, or its checks time out
		left = noDueTime
	}
	return pendingRow("restart", row, "", reason, left)
}
