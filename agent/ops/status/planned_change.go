package status

import (
	"slices"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

// usualRollbackTime is how long a rollback with data may take before it is notified and shown as an outage.
const usualRollbackTime = 15 * time.Minute

func isRollbackOverdue(began time.Time, now int64) bool {
	return time.UnixMilli(now).Sub(began) >= usualRollbackTime
}

// impairedRollbacks reports the unfinished rollbacks with data, and which of them are on time.
func impairedRollbacks(v *fsm.State, now int64) []api.Impairment {
	rollbacks := api.RollbackImpairments(v)
	for i, r := range rollbacks {
		rollbacks[i].Expected = !isRollbackOverdue(r.Since, now)
	}
	return rollbacks
}

// plannedChange returns the change because of which a service lacks containers. It returns "" if the service
// lacks none, if something has failed, or if the change is overdue.
func plannedChange(v *fsm.State, sv fsm.Service, s api.ServiceStatus, now int64) api.PlannedChange {
	h := v.History(sv.Spec.Project)
	if h.Rollback.InProgress() && isRollbackOverdue(time.UnixMilli(h.Latest().At), now) {
		return ""
	}

	inRollback := slices.Contains(h.Rollback.Running, sv.Name)
	if inRollback && s.State == api.StateStopped {
		return api.PlannedRollback
	}
	if s.State != api.StateUpdating || s.Healthy >= max(1, s.Desired) {
		return ""
	}

	rows := v.Rows(sv.Name)
	if sv.Spec.RunOnce && len(rows) > 0 {
		return api.PlannedRun
	}

	interrupted := slices.ContainsFunc(rows, func(row fsm.Container) bool { return isInterrupted(v, row) })
	if interrupted || !isStarting(v, sv, now) {
		return ""
	}

	newest := sv.Newest()
	rolling := newest.Outcome == fsm.Rolling
	followsFailure := s.Rollout != nil && s.Rollout.Outcome == fsm.Failed // a stopped service has no rollout
	switch {
	case inRollback, rolling && newest.DataRestored: // a rollback ends before its services are healthy
		return api.PlannedRollback
	case rolling && followsFailure:
		return ""
	case slices.ContainsFunc(rows, func(row fsm.Container) bool { return row.Paused }):
		return api.PlannedVolume
	case rolling && len(sv.Revisions) > 1:
		return api.PlannedUpdate
	}

	return api.PlannedStart
}

// isInterrupted reports whether a row is down because of a crash, its node or its data. That includes a reboot,
// for which requests do not wait.
func isInterrupted(v *fsm.State, row fsm.Container) bool {
	if row.Paused {
		return !slices.ContainsFunc(v.RowVolumes(row), fsm.VolumeRecord.Frozen)
	}
	if row.Status || row.Desired != fsm.Running {
		return false
	}
	if row.Failures > 0 && !row.ExitedCleanly() {
		return true
	}

	// The row itself does not record that it has left a failed node.
	return slices.ContainsFunc(v.Events, func(e fsm.Event) bool {
		isOfRow := e.Service == row.Service && e.Number == row.Number
		return isOfRow && e.At >= row.Began && e.Cause().Code == fsm.CauseNodeFault
	})
}
