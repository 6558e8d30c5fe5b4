package control

import (
	"fmt"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// checkDeadline returns the time (ms) by which a healthy row of the newest build must pass
// rollout.check. waits is false if it passes, or is no such row.
func checkDeadline(sv fsm.Service, row fsm.Container) (deadline int64, waits bool) {
	newest := sv.Newest()
	if row.Build != newest.Build || row.Desired != fsm.Running || !row.Status || sv.PassesRolloutCheck(row) {
		return 0, false
	}
	return max(row.Began, row.CheckedUntil, newest.At) + time.Duration(sv.Spec.Rollout.HealthyWithin).Milliseconds(), true
}

// countUnchecked counts the updated rows whose rollout.check holds up the update of the next. A
// build that was good before is waited for only until the deadline, so that a rollback finishes.
func (s replicaSet) countUnchecked(now int64) (n int) {
	for _, row := range s.kept {
		if deadline, waits := checkDeadline(s.service, row); waits && (now < deadline || !s.service.BuildWasGood(row.Build)) {
			n++
		}
	}
	return n
}

// failedCheckReason returns why a row's rollout.check fails the rollout, or "".
func failedCheckReason(sv fsm.Service, row fsm.Container, now int64) string {
	if deadline, waits := checkDeadline(sv, row); !waits || now < deadline {
		return ""
	}
	return fmt.Sprintf("%s/%d on %s did not pass rollout.check within %s", row.Service, row.Number, row.Node,
		appspec.FormatDuration(time.Duration(sv.Spec.Rollout.HealthyWithin)))
}
