package api

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"orch/fsm"
)

// Row is a container as `ps` shows it.
type Row struct {
	Service    string        `json:"service"`
	Number     int           `json:"number"`
	Node       string        `json:"node"`
	Addr       string        `json:"addr"` // node address:port
	Port       int           `json:"port"`
	Status     bool          `json:"status"`
	Turn       int           `json:"turn"` // 1 for the row of the next turn that no node has taken
	Generation uint64        `json:"generation"`
	Phase      fsm.Phase     `json:"phase"`
	Image      string        `json:"image"`
	Reason     string        `json:"reason"`
	Code       fsm.CauseCode `json:"code,omitempty"`
	// Degraded is set if the container passes its health check but its node is dead.
	Degraded bool `json:"degraded,omitempty"`
	// Ready reports whether it gets traffic. It is absent without a readiness check.
	Ready *bool `json:"ready,omitempty"`

	State State `json:"state"`
	// Started is when it was deployed or moved to its node. A restart does not change it.
	Started time.Time `json:"started,omitzero"`
	// Restarts counts its crashes and failed health checks. A deploy or a planned move resets it.
	Restarts    int     `json:"restarts"`
	LastRestart Restart `json:"last_restart,omitzero"`
	// ExactTurn is set if its service has 'turn: exact'. Only then does Turn mark the row of the next request.
	ExactTurn bool `json:"exact_turn,omitempty"`
	// StopSkipped is set if its node cannot stop it, and its service has gone on without waiting for that.
	StopSkipped bool `json:"stop_skipped,omitempty"`
	// ImageData is a VOLUME of its image that no volume stores, and to which it has written.
	ImageData string `json:"image_data,omitempty"`
	// SteadyInMS is what a healthy container of a new build has left of rollout.steady.
	SteadyInMS int64 `json:"steady_in_ms,omitempty"`
}

// The phases that only finished containers have in a Row.
const (
	PhaseCompleted fsm.Phase = "completed"
	PhaseFailed    fsm.Phase = "failed"
)

// Restart is the latest restart of a container after a crash or a failed health check.
type Restart struct {
	At     time.Time `json:"at"`
	Reason string    `json:"reason"`
}

// PS returns the container table.
func (c *Client) PS(ctx context.Context) (rows []Row, err error) {
	return rows, c.call(ctx, http.MethodGet, "/v1/ps", nil, &rows)
}

// PSAll is like PS, but includes the containers that have finished, or wait for a dependency or a node.
func (c *Client) PSAll(ctx context.Context) (rows []Row, err error) {
	return rows, c.call(ctx, http.MethodGet, "/v1/ps?all=1", nil, &rows)
}

// Rows is RowsAt for the time of the state's last command.
func Rows(v *fsm.State) []Row { return RowsAt(v, v.Stamp) }

// RowsAt converts a state to the output of `ps`, sorted by service and number. now is a timestamp in ms.
func RowsAt(v *fsm.State, now int64) []Row {
	rows := make([]Row, 0, len(v.Containers))
	next := make(map[string]int, len(v.Services)) // the number of the container whose turn it is
	exact := make(map[string]bool, len(v.Services))
	for _, sv := range v.Services {
		exact[sv.Name] = sv.Spec.Turn == "exact"
		if c, ok := v.TurnRow(sv.Name); ok {
			next[sv.Name] = c.Number
		}
	}

	for _, c := range v.Containers {
		r := rowOf(v, c, now)
		r.ExactTurn = exact[c.Service]
		if next[c.Service] == c.Number {
			r.Turn = 1
		}
		rows = append(rows, r)
	}
	return rows
}

func rowOf(v *fsm.State, c fsm.Container, now int64) Row {
	n, _ := v.Node(c.Node)
	r := Row{
		Service: c.Service, Number: c.Number, Node: c.Node, Addr: fmt.Sprintf("%s:%d", n.Addr, c.Port), Port: c.Port,
		Status: c.IsHealthy(), Generation: c.Generation, Phase: c.Phase(), Image: c.Image, Reason: DisplayRowReason(c.Reason),
		Code: c.Cause().Code, StopSkipped: c.StopSkipped, ImageData: c.ImageData,
	}.withReadiness(v, c).withState(v, c, now)
	if r.Degraded = v.Degraded(c); r.Degraded {
		r.Code = fsm.CauseOther
		r.Reason = fmt.Sprintf("orchd on %s is down: it cannot reach other services, and gets requests only when no other container can take them", c.Node)
	}
	if n.SilentSince != 0 && c.Desired == fsm.Stopped && c.Observed != fsm.Stopped && !c.StopSkipped {
		r.Code = fsm.CauseNodeFault
		r.Reason = c.Node + " cannot stop it now; 'orchctl status' shows why, and what happens next"
	}
	for _, volume := range v.RowVolumes(c) {
		if volume.Moving() {
			r.Code = fsm.CauseOther
			r.Reason = fmt.Sprintf("volume %s is moving to %s: %s", volume.Key, volume.Move.To, v.MoveProgress(volume))
		}
	}
	return r
}

// withReadiness adds the result of a container's readiness check, if it has one.
func (r Row) withReadiness(v *fsm.State, c fsm.Container) Row {
	sv, _ := v.Service(c.Service)
	if sv.SpecOf(c).Ready == nil {
		return r
	}
	ready := sv.IsReady(c)
	r.Ready = &ready
	switch {
	case !c.PassesCheck(): // the reason says more than readiness
	case ready:
		r.Reason = "ready"
	default:
		r.Reason = "not ready: " + cmp.Or(c.UnreadyReason, "not checked yet")
	}
	if r.Reason != "" {
		r.Code = cmp.Or(r.Code, fsm.CauseOther)
	}
	return r
}

// withState adds the state and the restarts, and makes the reason agree with them.
func (r Row) withState(v *fsm.State, c fsm.Container, now int64) Row {
	sv, _ := v.Service(c.Service)
	r.State = ContainerState(v, sv, c, now)
	r.Started = TimeOf(c.Began)
	r.SteadyInMS = sv.SteadyIn(c, now)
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
	case c.UnpassedCheck() != "":
		r.Reason = unpassedCheckReason(c)
	case stopsAsUnhealthy(c) && r.State == StateStopping:
		r.Reason, r.Code = r.LastRestart.Reason, fsm.CauseOther
	case r.State == StateUnknown:
		n, _ := v.Node(c.Node)
		r.Reason = withNodeStatus(r.Reason, c.Node, n.Status)
	}
	return r
}

// WithUnscheduled adds the containers that have no row: finished ones, and the first of each service that waits.
func WithUnscheduled(v *fsm.State, rows []Row, unplaced map[string]fsm.Container) []Row {
	for _, sv := range v.Services {
		for _, f := range sv.FinishedContainers() {
			row := Row{Service: sv.Name, Number: f.Number, Node: f.Node, Generation: f.Generation, Phase: PhaseCompleted,
				Image: sv.Spec.Image, Reason: DisplayRowReason(f.Reason), Code: fsm.CauseOther, State: StateCompleted}
			if f.Failed {
				row.Phase = PhaseFailed
				row.State = StateFailed
				row.Reason += "; " + rerunAdvice(sv.Name)
			}
			rows = append(rows, row)
		}

		wait, _ := v.DependencyWait(sv)
		next, placeable := v.RevisionToPlace(sv)
		row := Row{Service: sv.Name, Number: 1, Phase: fsm.Pending, State: StatePending, Image: sv.Spec.Image,
			Code: fsm.CauseOther}

		missing, isUnplaced := unplaced[sv.Name]
		switch {
		case isUnplaced:
			row.Number = missing.Number
			row.State = StateUnplaced
			row.Reason = missing.Reason
		case sv.Asleep && len(v.Rows(sv.Name))+len(sv.FinishedContainers()) == 0:
			row.Phase = fsm.Stopped
			row.State = StateSleeping
			row.Reason = sleepingReason
		case len(v.Rows(sv.Name)) > 0 || sv.Stopped || sv.Removing:
		case placeable && next.Number != sv.Newest().Number:
			row.Image, row.Reason = next.Spec.Image, fmt.Sprintf("starting revision %d, the last good one", next.Number)
		case !placeable && sv.Newest().Outcome == fsm.Failed && sv.Task.Failed():
			row.Phase = PhaseFailed
			row.State = StateFailed
			row.Reason = DisplayRowReason(sv.Newest().Reason) + "; " + rerunAdvice(sv.Name)
		default:
			row.Reason, row.Code = wait, fsm.CauseDependency
		}

		if row.Reason != "" {
			rows = append(rows, row)
		}

		if wait == "" {
			continue
		}

		for i, row := range rows {
			if row.Service == sv.Name && row.Reason == "" {
				rows[i].Reason = fmt.Sprintf("revision %d is %s", sv.Newest().Number, wait)
				rows[i].Code = fsm.CauseOther
			}
		}
	}

	slices.SortStableFunc(rows, func(a, b Row) int { return cmp.Or(cmp.Compare(a.Service, b.Service), cmp.Compare(a.Number, b.Number)) })
	return rows
}

const sleepingReason = "its preview sleeps until the next request"

func rerunAdvice(service string) string {
	return fmt.Sprintf("'orchctl logs %s' shows its output, and 'orchctl restart %[1]s' runs it again", service)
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
	case c.UnpassedCheck() == fsm.CauseCheckPending:
		return StateStarting
	case c.UnpassedCheck() == fsm.CauseCheckNeverPassed:
		return StateUnhealthy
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
