package control

import (
	"cmp"
	"slices"

	"orch/agent/control/health"
	"orch/fsm"
	"orch/fsm/appspec"
)

// A row that passes its health check but fails requests is marked by a node (fsm.ReportFailing), and
// replaced as in an update.

// addFailingRow adds at most one failing row to the outdated rows. It comes last, so that it delays no
// update or move.
func (s *replicaSet) addFailingRow(v *fsm.State, now int64) {
	var failing []fsm.Container
	for _, row := range s.kept {
		if s.mayReplaceFailing(v, row) {
			failing = append(failing, row)
		}
	}
	if len(failing) == 0 || timeUntilRestart(v, s.service, failing[0], now) > 0 {
		return
	}

	// A row that a replacement has not cured must not use up every interval.
	row := slices.MinFunc(failing, func(a, b fsm.Container) int { return cmp.Compare(a.Generation, b.Generation) })
	s.failingNumber = row.Number
	s.outdated = append(s.outdated, row)
}

// keepsOnlyFailingRows reports whether scaling down would leave no row that works.
func (s replicaSet) keepsOnlyFailingRows() bool {
	return len(s.kept) > 0 && !slices.ContainsFunc(s.kept, func(row fsm.Container) bool { return !row.IsFailing() })
}

// mayReplaceFailing reports whether a row is failing, can have a stand-in, and is left to no other rule.
func (s *replicaSet) mayReplaceFailing(v *fsm.State, row fsm.Container) bool {
	if row.Health() != fsm.RowFailingRequests || row.Desired != fsm.Running {
		return false
	}
	if s.stopFirst || v.Degraded(row) || s.service.SpecOf(row).LimitsRestarts() {
		return false
	}

	newest := s.service.Newest()
	isRolledOut := row.Build == newest.Build && newest.Outcome != fsm.Rolling
	return isRolledOut && !s.isBlocked(row) && !slices.Contains(s.outdated, row)
}

// planLostMarks removes the marks of nodes that are down, and so cannot do that themselves.
func planLostMarks(v *fsm.State) (plan []Action) {
	for _, row := range v.Containers {
		if !row.IsFailing() {
			continue
		}
		if n, known := v.Node(row.FailingOn); !known || isDown(n.Status) {
			plan = append(plan, Action{fsm.ReportFailing{Row: row.Row(), Node: row.FailingOn}, "its reporter is down"})
		}
	}
	return plan
}

// upcomingFailing describes when a failing row will be replaced, if it will.
func upcomingFailing(v *fsm.State, sv fsm.Service, row fsm.Container, now int64) (Pending, bool) {
	s := replicaSetDuringTask(v, sv, optionalMoves{}, now)
	if !s.mayReplaceFailing(v, row) {
		return Pending{}, false
	}

	if delay := timeUntilRestart(v, sv, row, now); delay > 0 {
		reason := "it fails requests; a service replaces one such container in " +
			appspec.FormatDuration(health.FailingReplaceInterval)
		return pendingRow("replace", row, "", reason, delay), true
	}
	return pendingRow("replace", row, "", "it fails requests; waiting for a healthy stand-in", noDueTime), true
}
