package status

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"orch/agent/api"
	"orch/agent/control"
	"orch/fsm"
)

// UnplacedRows lets the API, which cannot import the scheduler, say why a container has no node.
func (sr *Reporter) UnplacedRows(v *fsm.State) map[string]fsm.Container {
	return control.UnplacedRows(v, sr.Clock.Now())
}

// describeServices returns the services of a status, and an impairment for each that should run and
// has no container that serves. Notifications report those through unhealthyServices instead.
func describeServices(v *fsm.State, now int64) (services []api.ServiceStatus, down []api.Impairment) {
	services, unplaced := api.Services(v, now), control.UnplacedRows(v, now)
	var rows []api.Row
	for i, sv := range v.Services {
		s, obstacle := &services[i], unplaced[sv.Name].Reason
		// ScaleReason uses the current request count, not that of the last decision.
		s.ScaleReason = cmp.Or(obstacle, api.LifecycleReason(v, sv), control.ScaleReason(sv, now))
		s.Scaling = control.ExplainScale(v, sv, now)
		if obstacle != "" && s.State != api.StateCrashing {
			s.State, s.Cause = api.StateUnplaced, obstacle
		}

		s.Stuck = api.DisplayRowReason(control.StuckReason(v, sv, unplaced, now))
		s.Planned = plannedChange(v, sv, *s, now)
		shouldRun := !sv.Stopped && !sv.Removing && s.Desired != 0
		if !shouldRun || s.Healthy+s.Degraded > 0 || v.FailsTogether(sv.Name) {
			continue
		}

		isDownAsPlanned := obstacle == "" && (sv.Spec.RunOnce || isStarting(v, sv, now))
		if isDownAsPlanned {
			continue
		}

		if rows == nil {
			rows = api.RowsAt(v, now)
		}

		cause, _ := v.DependencyWait(sv)
		if j := slices.IndexFunc(rows, func(r api.Row) bool { return r.Service == sv.Name }); j >= 0 {
			cause = rows[j].Reason
		} else if s.Rollout != nil {
			cause = cmp.Or(cause, s.Rollout.Reason)
		}
		cause = cmp.Or(obstacle, cause, "none has started yet")
		if s.State == api.StateUpdating {
			s.State, s.Cause = api.StateUnhealthy, cause
		}

		if s.Preview {
			continue
		}

		down = append(down, api.Impairment{What: api.ServiceDownImpairment, Subject: sv.Name,
			Reason:  fmt.Sprintf("%s has no healthy container: %s", sv.Name, cause),
			Meaning: fmt.Sprintf("see 'orchctl describe %s'; if it should not run, use 'orchctl stop %[1]s'", sv.Name)})
	}

	return services, down
}

// isStarting reports whether a service is in a start or a planned replacement in which nothing has
// failed yet. That may last for rollout.healthy_within.
func isStarting(v *fsm.State, sv fsm.Service, now int64) bool {
	recent := func(since int64) bool { return now-since < time.Duration(sv.Spec.Rollout.HealthyWithin).Milliseconds() }
	rows := v.Rows(sv.Name)
	if len(rows) == 0 {
		_, blocked := v.DependencyWait(sv)
		project, _ := v.Project(sv.Spec.Project)
		return !blocked && sv.Newest().Outcome != fsm.Failed && recent(max(sv.Newest().At, sv.Decision.At, project.Preview.Sleep.Woke))
	}
	return slices.ContainsFunc(rows, func(row fsm.Container) bool {
		if n, _ := v.Node(row.Node); n.Status == fsm.NodeDead || n.Status == fsm.NodeLeft {
			return false
		}
		if row.Desired != fsm.Running {
			return recent(row.DrainDeadline)
		}
		if restartsCleanly(sv, row, now) {
			return true
		}
		return row.Failures == 0 && row.Observed != fsm.Stopped && recent(row.Began)
	})
}

// restartsCleanly reports whether a row is between a clean exit and its next passed health check, and is not late.
func restartsCleanly(sv fsm.Service, row fsm.Container, now int64) bool {
	isStarting := row.Observed == fsm.Stopped || row.Health() == fsm.RowStarting
	isLate := now-row.Since >= time.Duration(sv.Spec.Rollout.HealthyWithin).Milliseconds()
	return row.ExitedCleanly() && isStarting && !isLate
}
