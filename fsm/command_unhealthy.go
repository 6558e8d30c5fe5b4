package fsm

import "fmt"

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
