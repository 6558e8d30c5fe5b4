package control

import (
	"fmt"
	"slices"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// runMayContinue reports whether the container of a service that runs once may still be running on
// a lost node. Starting another one could run the same migration twice at the same time.
func runMayContinue(v *fsm.State, sv fsm.Service, row fsm.Container) bool {
	n, _ := v.Node(row.Node)
	return sv.SpecOf(row).RunOnce && row.Observed != fsm.Stopped && n.Status != fsm.NodeLeft
}

func lostRunReason(row fsm.Container) string {
	return fmt.Sprintf("node %s is down, and the container may still be running there; start that node, or run 'orchctl node rm %[1]s'", row.Node)
}

// isSupersededRun reports whether a row runs once, with a build that is no longer the newest.
func isSupersededRun(sv fsm.Service, row fsm.Container) bool {
	return row.Build != sv.Newest().Build && sv.SpecOf(row).RunOnce
}

// finishesInPlace reports whether a run may continue on a drained node, as it can until the drain's
// deadline. Moving it would start it from the beginning.
func finishesInPlace(sv fsm.Service, row fsm.Container, n fsm.Node, now int64) bool {
	isCurrentRun := sv.Spec.RunOnce && row.Build == sv.Newest().Build && row.Observed == fsm.Running
	hasTimeLeft := now < n.DrainDeadline || n.Rebooting
	return isCurrentRun && hasTimeLeft && !isDown(n.Status)
}

// runFailure is rolloutFailure for a service that runs once. A run may take any time. Unlimited
// retries count as a failure after rollout.healthy_within, although they continue.
func runFailure(v *fsm.State, sv fsm.Service, now int64) (reason string, bad bool) {
	if f, failed := sv.FailedRun(); failed {
		return withRowReason(v, fmt.Sprintf("%s/%d on %s failed: ", sv.Name, f.Number, f.Node), fsm.Container{Reason: f.Reason}), true
	}
	within := time.Duration(sv.Spec.Rollout.HealthyWithin)
	_, limited := sv.Spec.Retries()
	for _, row := range v.Rows(sv.Name) {
		failing := row.Build == sv.Newest().Build && row.Desired == fsm.Running && row.Observed == fsm.Stopped && row.Failures > 0
		if failing && now-row.Began >= within.Milliseconds() && (!limited || row.FailedToStart()) {
			return withRowReason(v, fmt.Sprintf("%s/%d on %s still fails after %s: ", sv.Name, row.Number, row.Node, appspec.FormatDuration(within)), row), true
		}
	}
	return "", false
}

// runsToCompletion reports whether a revision is a task rather than a server. Rolling back to it
// would not restore a service, but run an old migration or report an old result.
func runsToCompletion(sv fsm.Service, r fsm.Revision) bool {
	return r.Spec.RunOnce || slices.ContainsFunc(sv.Finished, func(f fsm.FinishedContainer) bool { return f.Build == r.Build })
}

// upcomingRun describes the newest revision of a service that runs once, until it has an outcome.
func upcomingRun(sv fsm.Service, s replicaSet) (Pending, bool) {
	p := pendingService("complete", sv.Name, "", s.pull.waitReason, noDueTime)
	if p.Reason == "" {
		p.Reason = "it runs once; waiting for it to exit with code 0"
	}
	return p, sv.Newest().Outcome == fsm.Rolling
}
