package api

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// State summarizes a service or a container in one word.
type State string

// The states of both services and containers.
const (
	StateHealthy   State = "healthy"
	StateCrashing  State = "crashing"  // restarted after a crash or a failed health check, and not stable yet
	StateUnhealthy State = "unhealthy" // fails a check or requests; for a service, also a container on a dead node
	StateUnplaced  State = "unplaced"  // no node can take a container
	StateStopped   State = "stopped"
	StateCompleted State = "completed"
	StateFailed    State = "failed" // a run or a before command has failed, and is not retried
)

// The states that only services have.
const (
	StateUpdating State = "updating" // starting, scaling or rolling out, and nothing has failed
	StateRemoving State = "removing"
	StateSleeping State = "sleeping" // its preview sleeps
)

// The states that only containers have.
const (
	StatePending  State = "pending"
	StateStarting State = "starting"
	StateRunning  State = "running" // it runs once, and so has no health check
	StateStopping State = "stopping"
	StateDegraded State = "degraded" // it responds, but its node is dead
	StateUnknown  State = "unknown"  // its node is dead
)

// Restart is the latest restart of a container after a crash or a failed health check.
type Restart struct {
	At     time.Time `json:"at"`
	Reason string    `json:"reason"`
}

// ContainerState returns the state of a row at cluster time now (ms).
func ContainerState(v *fsm.State, sv fsm.Service, c fsm.Container, now int64) State {
	n, _ := v.Node(c.Node)
	health := c.Health()

	switch {
	case v.Degraded(c):
		return StateDegraded
	case c.Desired != fsm.Running && c.Observed == fsm.Stopped:
		return StateStopped
	case n.Status == fsm.NodeDead || n.Status == fsm.NodeLeft:
		return StateUnknown
	case c.Desired != fsm.Running:
		return StateStopping
	case health == fsm.RowFailingCheck:
		return StateUnhealthy
	case c.Observed == fsm.Stopped && c.ExitedCleanly():
		return StateStarting
	case isCrashing(sv, c, now):
		return StateCrashing
	case health == fsm.RowUnresponsive, health == fsm.RowFailingRequests:
		return StateUnhealthy
	case c.Observed == fsm.Running && sv.SpecOf(c).RunOnce:
		return StateRunning
	case health == fsm.RowHealthy:
		return StateHealthy
	case health != fsm.RowStarting, v.AtLevel() < fsm.ProjectLevel && isPastStart(sv, c, now):
		return StateUnhealthy
	case c.Observed == fsm.Pending:
		return StatePending
	}

	return StateStarting
}

// stopsAsUnhealthy reports whether a row drains or stops because of RestartUnhealthy.
func stopsAsUnhealthy(c fsm.Container) bool { return c.Recovering && c.NextNode != "" }

// isPastStart stands in for WasHealthy below level 18. Proven alone is also true while a row starts on another node.
func isPastStart(sv fsm.Service, c fsm.Container, now int64) bool {
	timeout := time.Duration(sv.SpecOf(c).Health.StartTimeout).Milliseconds()
	return c.Proven && c.Observed == fsm.Running && (c.Generation == 1 || now-c.Began > timeout)
}

// crashLoopRestarts is how many restarts in a series make a crash loop, even if the container is stable in between.
const crashLoopRestarts = 3

// isCrashing is true throughout a crash loop, also while the container runs between two crashes.
func isCrashing(sv fsm.Service, c fsm.Container, now int64) bool {
	switch {
	case c.PortTaken, c.ExitedCleanly():
		return false
	case c.Observed == fsm.Stopped, c.Health() == fsm.RowBackingOff:
		return true
	case c.Restarts.At != 0 && c.Restarts.At < c.Began: // it has moved off a dead node since
		return false
	case c.Restarts.Series >= crashLoopRestarts && now-c.Restarts.At < fsm.CrashLoopGap:
		return true
	case c.Status:
		return c.Failures > 1 && now-c.Since < sv.StableFor()
	}
	return c.Failures > 0
}

// withState adds the state and the restarts, and makes the reason agree with them.
func (r Row) withState(v *fsm.State, c fsm.Container, now int64) Row {
	sv, _ := v.Service(c.Service)
	r.State = ContainerState(v, sv, c, now)
	r.Started = TimeOf(c.Began)
	// Failures is all that is known about the restarts below level 18.
	r.Restarts = max(c.Restarts.Count, c.Failures)
	r.LastRestart = Restart{TimeOf(c.Restarts.At), DisplayRowReason(c.Restarts.Reason)}
	r.Reason = withCountdown(r.Reason, c.RetryAt-now)
	switch {
	case r.State == StateCrashing && c.Status:
		r.Reason = cmp.Or(r.LastRestart.Reason, fmt.Sprintf("restarted %d times in a row", c.Failures))
		r.Code = fsm.CauseOther
	case r.State == StateUnhealthy && c.Health() == fsm.RowFailingRequests:
		r.Reason, r.Code = c.FailingReason(), fsm.CauseOther
	case stopsAsUnhealthy(c) && r.State == StateStopping:
		r.Reason, r.Code = r.LastRestart.Reason, fsm.CauseOther
	case r.State == StateUnknown:
		n, _ := v.Node(c.Node)
		r.Reason = withNodeStatus(r.Reason, c.Node, n.Status)
	}
	return r
}

// withState adds the state and its cause. Only the scheduler knows whether it is StateUnplaced.
func (s ServiceStatus) withState(v *fsm.State, sv fsm.Service, now int64) ServiceStatus {
	s.State, s.Cause = serviceState(v, sv, s, now)
	return s
}

func serviceState(v *fsm.State, sv fsm.Service, s ServiceStatus, now int64) (_ State, cause string) {
	switch f, failed := sv.FailedRun(); {
	case sv.Removing:
		return StateRemoving, ""
	case sv.Asleep:
		return StateSleeping, ""
	case sv.Stopped:
		return StateStopped, ""
	case failed:
		return StateFailed, DisplayRowReason(f.Reason)
	case s.Completed:
		return StateCompleted, ""
	}

	rows, newest := v.Rows(sv.Name), sv.Newest()
	find := func(states ...State) int {
		return slices.IndexFunc(rows, func(c fsm.Container) bool { return slices.Contains(states, ContainerState(v, sv, c, now)) })
	}

	causeOf := func(i int) string {
		r := rowOf(v, rows[i], now)
		return fmt.Sprintf("%s/%d: %s", sv.Name, r.Number, cmp.Or(r.Reason, string(r.State)))
	}

	if i := find(StateCrashing); i >= 0 {
		return StateCrashing, causeOf(i)
	}
	if i := find(StateUnhealthy, StateDegraded, StateUnknown); i >= 0 && (s.Healthy < s.Desired || rows[i].Silent != 0) {
		return StateUnhealthy, causeOf(i)
	}
	if i := slices.IndexFunc(rows, stopsAsUnhealthy); i >= 0 && s.Healthy < s.Desired {
		return StateUnhealthy, causeOf(i)
	}
	if i := slices.IndexFunc(rows, fsm.Container.IsFailing); i >= 0 {
		return StateUnhealthy, causeOf(i)
	}
	if i := slices.IndexFunc(rows, func(c fsm.Container) bool { return c.UnreadyReason != "" }); i >= 0 && s.Ready == 0 && s.Healthy > 0 {
		return StateUnhealthy, causeOf(i)
	}

	switch wait, blocked := v.DependencyWait(sv); {
	case blocked, wait != "" && newest.Outcome != fsm.Failed:
		return StateUpdating, wait
	case newest.Outcome == fsm.Failed && len(rows) == 0:
		return StateFailed, DisplayRowReason(newest.Reason)
	case newest.Outcome == fsm.Failed && s.Healthy < s.Desired:
		return StateUnhealthy, DisplayRowReason(newest.Reason)
	case newest.Outcome == fsm.Rolling || s.Healthy < s.Desired || len(rows) == 0:
		return StateUpdating, ""
	}

	return StateHealthy, ""
}

// knownPort returns 0 if the spec only has the default port, and neither a check nor a route uses it.
func knownPort(s appspec.Spec) int {
	unused := !s.Public() && (s.HealthType() == appspec.HealthNone || s.ChecksByCommand())
	if unused && s.ContainerPort == defaultContainerPort {
		return 0
	}
	return s.ContainerPort
}

var defaultContainerPort = appspec.Spec{}.WithDefaults().ContainerPort

// TimeOf converts a timestamp (ms) of the state, in which 0 means never.
func TimeOf(stamp int64) time.Time {
	if stamp == 0 {
		return time.Time{}
	}
	return time.UnixMilli(stamp).UTC()
}

func isNotHealthy(c fsm.Container) bool { return !c.IsHealthy() }
