package fsm

import (
	"fmt"
	"slices"
)

// MarkUnhealthy records that a container fails its health check but still answers. SetStatus removes the mark,
// unless it is Silent.
type MarkUnhealthy struct {
	Row        Row    `json:"row" level:"21"`
	InRotation bool   `json:"in_rotation,omitempty"`
	Reason     string `json:"reason,omitempty"`
}

// RestartUnhealthy drains and stops a container as Renew does, but then restarts it as Relaunch does: with the
// same build, on the same node, and counted.
type RestartUnhealthy struct {
	Row      Row    `json:"row" level:"21"`
	Deadline int64  `json:"deadline"` // drain deadline; a timestamp in ms
	Reason   string `json:"reason,omitempty"`
	// Node is where it restarts because it failed alone, or empty for its own; see Service.FailedAlone.
	Node string `json:"node,omitempty" level:"22"`
}

func (MarkUnhealthy) Kind() Kind    { return KindMarkUnhealthy }
func (RestartUnhealthy) Kind() Kind { return KindRestartUnhealthy }

func (m MarkUnhealthy) apply(d *draft) (any, error) {
	r, err := d.editRunningRow(m.Row)
	if err != nil {
		return nil, err
	}

	if !r.isMarkedUnhealthy() {
		r.UnhealthySince = d.Stamp
		r.WasHealthy = r.WasHealthy || r.Status
		d.addRowEvent("unhealthy", r, CauseOther, m.Reason)
	}
	if r.Status != m.InRotation {
		d.setHealthy(r, m.InRotation)
	}

	r.Silent = 0
	d.setReason(r, CauseOther, m.Reason)
	return nil, nil
}

func (u RestartUnhealthy) apply(d *draft) (any, error) {
	r, err := d.editRunningRow(u.Row)
	if err != nil {
		return nil, err
	}
	s, err := d.editService(r.Service)
	if err != nil {
		return nil, err
	}

	s.UnhealthyRestartAt = d.Stamp
	r.NextNode = r.Node
	if u.Node != "" {
		if err := d.checkPlacement(u.Node, r.Port, r); err != nil {
			return nil, err
		}
		r.NextNode = u.Node
		d.recordFailedAlone(r)
	}

	d.setReason(r, CauseOther, u.Reason)
	d.countRestart(r, u.Reason)

	r.Recovering = true
	r.Desired = Draining
	r.DrainDeadline = u.Deadline
	d.addEvent("renewing", r.Service, r.Number, r.Node, u.Reason)
	return nil, nil
}

// editRunningRow is editRow for a row that runs and should run.
func (d *draft) editRunningRow(row Row) (*Container, error) {
	r, err := d.editRow(row)
	if err != nil {
		return nil, err
	}
	if r.Desired != Running || r.Observed != Running {
		return nil, fmt.Errorf("%w: %s/%d is %s, not running", ErrStale, r.Service, r.Number, r.Phase())
	}
	return r, nil
}

// finishUnhealthyRestart starts the next generation of a row that RestartUnhealthy has stopped.
func (d *draft) finishUnhealthyRestart(sv Service, r *Container) {
	node := r.Node
	if n, ok := d.Node(r.NextNode); ok && !n.Status.gone() {
		node = n.ID
	}

	if d.claimVolumes(sv.SpecOf(*r), r.Number, node) != nil {
		d.removeRow(*r) // the leader places another one when the volumes allow it
		return
	}
	if node != r.Node {
		r.Began = d.Stamp
	}

	d.setHealthy(r, false)
	d.startGeneration(r, node, CauseOther, r.Restarts.Reason)
	r.Failures++
	d.addRowEvent("relaunched", r, CauseOther, fmt.Sprintf("port %d generation %d: %s", r.Port, r.Generation, r.Reason))
}

// ReportFailing marks a row that fails the requests of Node while other rows serve them, or removes that mark.
// A mark belongs to the first node that reports it, so nodes that disagree do not undo each other's reports.
type ReportFailing struct {
	Row     Row    `json:"row" level:"21"`
	Node    string `json:"node"`
	Failing bool   `json:"failing,omitempty"`
}

// Kind implements Command.
func (ReportFailing) Kind() Kind { return KindReportFailing }

func (f ReportFailing) apply(d *draft) (any, error) {
	r, err := d.editRow(f.Row)
	if err != nil {
		return nil, err
	}
	if f.Failing {
		return nil, d.markFailing(r, f.Node)
	}
	if !r.IsFailing() || r.FailingOn != f.Node {
		return nil, fmt.Errorf("%w: node %s has not reported %s/%d as failing", ErrStale, f.Node, r.Service, r.Number)
	}

	r.FailingOn = ""
	d.addRowEvent(eventFailingEnded, r, CauseOther, "node "+f.Node+" no longer reports that it fails requests")
	return nil, nil
}

func (d *draft) markFailing(r *Container, node string) error {
	if !d.MayMarkFailing(*r, node) {
		return fmt.Errorf("%w: %s/%d is out of rotation or already marked as failing, or node %s is down",
			ErrStale, r.Service, r.Number, node)
	}

	r.FailingOn = node
	d.addRowEvent(EventFailing, r, CauseOther, r.FailingReason())
	return nil
}

// RecordReach records, for the build of a row, how far a request has got. Later containers must do as well.
type RecordReach struct {
	Row   Row   `json:"row" level:"21"`
	Reach Reach `json:"reach"`
}

// Kind implements Command.
func (RecordReach) Kind() Kind { return KindRecordReach }

func (c RecordReach) apply(d *draft) (any, error) {
	if c.Reach != ReachPort && c.Reach != ReachHTTP {
		return nil, fmt.Errorf("%w: invalid reach %d", ErrOutOfRange, c.Reach)
	}

	row, ok := d.Container(c.Row.Service, c.Row.Number)
	if !ok || row.Generation != c.Row.Generation || row.Index > c.Row.Seen {
		return nil, fmt.Errorf("%w: %s/%d has changed", ErrStale, c.Row.Service, c.Row.Number)
	}
	s, err := d.editService(row.Service)
	if err != nil {
		return nil, err
	}

	s.Revisions = slices.Clone(s.Revisions)
	for i := range s.Revisions {
		if r := &s.Revisions[i]; r.Build == row.Build && r.Reach < c.Reach {
			r.Reach = c.Reach
			d.Changed = d.index
		}
	}
	return nil, nil
}

// SetReadiness records the results of a row's readiness check and rollout check.
type SetReadiness struct {
	Row     Row  `json:"row" level:"14"`
	Ready   bool `json:"ready,omitempty"`
	Checked bool `json:"checked,omitempty"`
	// Reason says why the row is not ready.
	Reason string `json:"reason,omitempty"`
}

// Kind implements Command.
func (SetReadiness) Kind() Kind { return KindSetReadiness }

func (s SetReadiness) apply(d *draft) (any, error) {
	r, err := d.editRow(s.Row)
	if err != nil {
		return nil, err
	}
	if (s.Ready || s.Checked) && r.Observed != Running {
		return nil, fmt.Errorf("%w: %s/%d is %s, not running", ErrStale, r.Service, r.Number, r.Observed)
	}

	switch {
	case s.Ready && !r.Ready:
		d.addEvent("ready", r.Service, r.Number, r.Node, "it passes its readiness check")
	case !s.Ready && r.Ready:
		d.addEvent("unready", r.Service, r.Number, r.Node, s.Reason)
	}

	if !s.Checked {
		d.noteCheckEnded(r)
	}

	r.Ready = s.Ready
	r.Checked = s.Checked
	r.UnreadyReason = d.truncateReason(s.Reason)
	return nil, nil
}

// noteCheckEnded is called before Checked is cleared.
func (d *draft) noteCheckEnded(r *Container) {
	if r.Checked {
		r.CheckedUntil = d.Stamp
	}
}

func (d *draft) clearTrialFailures(service string) {
	for i, row := range d.Containers {
		if row.Service == service && row.TrialFailure != "" {
			d.touchRow(i).TrialFailure = ""
		}
	}
}

// ReportTrial records the result of a new check of the newest revision on one row; see CheckTrial.
type ReportTrial struct {
	Row      Row    `json:"row" level:"19"`
	Revision uint64 `json:"revision"`
	// Readiness is true for the readiness check, and false for the health check and rollout.check.
	Readiness bool `json:"readiness,omitempty"`
	// Failure is empty if the check has passed.
	Failure string `json:"failure,omitempty"`
}

// Kind implements Command.
func (ReportTrial) Kind() Kind { return KindReportTrial }

func (t ReportTrial) apply(d *draft) (any, error) {
	r, err := d.editRow(t.Row)
	if err != nil {
		return nil, err
	}

	sv, _ := d.Service(r.Service)
	newest := sv.Newest()
	awaited := newest.AwaitsHealthTrial(*r)
	if t.Readiness {
		awaited = newest.AwaitsReadyTrial()
	}
	if !awaited || newest.Number != t.Revision || newest.Build != r.Build || r.Observed != Running {
		return nil, fmt.Errorf("%w: %s/%d awaits no such check of revision %d", ErrStale, r.Service, r.Number, t.Revision)
	}

	r.TrialFailure = d.truncateReason(t.Failure)
	switch {
	case t.Failure != "":
		d.addEvent("new-check-failed", r.Service, r.Number, r.Node, t.Failure)
	case t.Readiness:
		d.addEvent("ready", r.Service, r.Number, r.Node, "it passes the new readiness check")
		r.Ready, r.UnreadyReason = true, ""
		return nil, d.endReadyTrial(sv)
	default:
		r.PassedChecksOf, r.Checked = newest.Trial.HealthChangedBy, newest.Spec.Rollout.Check != nil
		if d.AtLevel() >= SafeDefaultsLevel && r.UnpassedCheck() != "" {
			r.Code = CauseCheckPending // the change may have fixed it
		}
	}

	return nil, nil
}

// endReadyTrial puts the newest readiness check of a service in force.
func (d *draft) endReadyTrial(sv Service) error {
	s, err := d.editService(sv.Name)
	if err != nil {
		return err
	}
	newest := sv.Newest()
	trial := *newest.Trial
	trial.ReadyPending, newest.Trial = false, &trial
	d.carryOverReadiness(sv, newest)
	d.clearTrialFailures(sv.Name)
	s.Revisions = append(slices.Clone(s.Revisions[:len(s.Revisions)-1]), newest)
	return nil
}
