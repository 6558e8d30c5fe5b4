package fsm

import (
	"fmt"
	"slices"
)

// checkPlacement returns an error if a row cannot be placed on node and port. except is the row
// that may already have the port.
func (d *draft) checkPlacement(node string, port int, except *Container) error {
	n, ok := d.Node(node)
	if !ok {
		return fmt.Errorf("%w: %q", ErrNoSuchNode, node)
	}
	if n.Status.gone() {
		return fmt.Errorf("%w: %s is %s", ErrNodeDown, node, n.Status)
	}
	if port < 1 || port > MaxPort {
		return fmt.Errorf("%w: invalid port %d", ErrOutOfRange, port)
	}
	for _, o := range d.Containers {
		same := except != nil && o.Service == except.Service && o.Number == except.Number
		if o.Port == port && !same {
			return fmt.Errorf("%w: %d by %s/%d", ErrPortInUse, port, o.Service, o.Number)
		}
	}
	return nil
}

func (c Place) apply(d *draft) (any, error) {
	si, ok := findService(d.Services, c.Service)
	if !ok || d.Services[si].Removing {
		return nil, fmt.Errorf("%w: %q", ErrNoSuchService, c.Service)
	}
	i, ok := findContainer(d.Containers, c.Service, c.Number)
	if ok {
		return nil, fmt.Errorf("%w: container %s/%d already exists", ErrExists, c.Service, c.Number)
	}
	if c.Number < 1 {
		return nil, fmt.Errorf("%w: invalid container number %d", ErrOutOfRange, c.Number)
	}
	if err := d.checkPlacement(c.Node, c.Port, nil); err != nil {
		return nil, err
	}
	s := d.Services[si]
	revision, ok := d.RevisionToPlace(s)
	if !ok {
		return nil, fmt.Errorf("%w: service %s is waiting for its before command", ErrStale, s.Name)
	}
	if volume, single := d.SingleWriter(revision.Spec); single && len(d.rows(s.Name)) > 0 {
		return nil, fmt.Errorf("%w: volume %s would have two writers", ErrVolumeConflict, volume)
	}
	if err := d.claimVolumes(revision.Spec, c.Number, c.Node); err != nil {
		return nil, err
	}
	if len(s.LastNodes) > 0 {
		d.Services = slices.Clone(d.Services)
		d.Services[si].LastNodes = nil
	}
	row := Container{
		Service: c.Service, Number: c.Number, Generation: 1, Node: c.Node, Port: c.Port,
		Desired: Running, Observed: Pending, Build: revision.Build, Image: revision.Spec.Image, ImageID: revision.ImageID,
		Reason: truncate(c.Reason), Since: d.Stamp, Began: d.Stamp, StandIn: c.StandIn, Created: d.index, Index: d.index,
	}
	d.Containers = slices.Insert(slices.Clone(d.Containers), i, row)
	d.addEvent("placed", c.Service, c.Number, c.Node, fmt.Sprintf("port %d: %s", c.Port, c.Reason))
	return nil, nil
}

func (c SetStatus) apply(d *draft) (any, error) {
	r, err := d.editRow(c.Row)
	if err != nil {
		return nil, err
	}
	if c.Status && r.Observed != Running {
		return nil, fmt.Errorf("%w: %s/%d is %s, not running", ErrStale, r.Service, r.Number, r.Observed)
	}
	r.Reason = truncate(c.Reason)
	kind, was := "unhealthy", r.Silent
	switch {
	case !c.Silent:
		r.Silent = 0
	case was == 0:
		r.Silent, kind = d.Stamp, "silent"
	}
	if r.Status == c.Status && (was == 0) == (r.Silent == 0) {
		return nil, nil
	}
	if r.Status != c.Status {
		d.setHealthy(r, c.Status)
	}
	r.Proven = r.Proven || c.Status
	if c.Status && !c.Silent {
		kind = "healthy"
	}
	d.addEvent(kind, r.Service, r.Number, r.Node, c.Reason)
	return nil, nil
}

// setHealthy sets Status. It resets the failure count if the row has been healthy for long enough.
func (d *draft) setHealthy(r *Container, healthy bool) {
	if sv, _ := d.Service(r.Service); r.Status && d.Stamp-r.Since >= sv.Spec.StableFor() {
		r.Failures = 0
	}
	r.Status, r.Since = healthy, d.Stamp
}

func (c Relaunch) apply(d *draft) (any, error) {
	r, err := d.editRow(c.Row)
	if err != nil {
		return nil, err
	}
	if r.Desired != Running {
		return nil, fmt.Errorf("%w: the desired state of %s/%d is %s", ErrStale, r.Service, r.Number, r.Desired)
	}
	if err := d.checkPlacement(c.Node, c.Port, r); err != nil {
		return nil, err
	}
	sv, _ := d.Service(r.Service)
	if err := d.claimVolumes(sv.SpecOf(*r), r.Number, c.Node); err != nil {
		return nil, err
	}
	d.setHealthy(r, false)
	if c.Unfit && r.Node != c.Node {
		s, err := d.editService(r.Service)
		if err != nil {
			return nil, err
		}
		s.Unfit = append(slices.DeleteFunc(slices.Clone(s.Unfit), func(u Unfit) bool { return u.Node == r.Node }), Unfit{r.Node, r.Build, d.Stamp})
	}
	if r.Node != c.Node && !c.Unfit { // a failed node does not count against the build, but a build that no node can run does
		r.Began = d.Stamp
	}
	r.Port, r.Failures = c.Port, c.Failures
	d.startGeneration(r, c.Node, c.Reason)
	d.addEvent("relaunched", r.Service, r.Number, r.Node, fmt.Sprintf("port %d generation %d: %s", r.Port, r.Generation, c.Reason))
	return nil, nil
}

// startGeneration starts the next generation of a row, keeping its build.
func (d *draft) startGeneration(r *Container, node, reason string) {
	r.Generation++
	r.Node, r.Desired, r.Observed, r.LocalAddr = node, Running, Pending, ""
	r.PortTaken, r.RetryAt, r.Reason, r.Since = false, 0, truncate(reason), d.Stamp
	r.DrainDeadline, r.NextNode, r.Silent = 0, "", 0
}

func (c BackOff) apply(d *draft) (any, error) {
	r, err := d.editRow(c.Row)
	if err != nil {
		return nil, err
	}
	if r.Status {
		d.setHealthy(r, false)
	}
	r.RetryAt, r.Failures, r.Reason = c.RetryAt, c.Failures, truncate(c.Reason)
	d.addEvent("back-off", r.Service, r.Number, r.Node, c.Reason)
	return nil, nil
}

func (c Drain) apply(d *draft) (any, error) {
	r, err := d.editRow(c.Row)
	if err != nil {
		return nil, err
	}
	if r.Desired != Running {
		return nil, fmt.Errorf("%w: the desired state of %s/%d is %s", ErrStale, r.Service, r.Number, r.Desired)
	}
	r.Desired, r.DrainDeadline, r.Reason = Draining, c.Deadline, truncate(c.Reason)
	d.addEvent("draining", r.Service, r.Number, r.Node, c.Reason)
	return nil, nil
}

func (c Stop) apply(d *draft) (any, error) {
	r, err := d.editRow(c.Row)
	if err != nil {
		return nil, err
	}
	if r.Desired == Stopped {
		return nil, fmt.Errorf("%w: %s/%d is already being stopped", ErrStale, r.Service, r.Number)
	}
	r.Desired, r.Reason = Stopped, truncate(c.Reason)
	d.setHealthy(r, false)
	d.addEvent("stopping", r.Service, r.Number, r.Node, c.Reason)
	if r.Observed == Stopped {
		d.addEvent("stopped", r.Service, r.Number, r.Node, "it had ended before")
		d.handleRowStopped(r)
	}
	return nil, nil
}

func (c Forget) apply(d *draft) (any, error) {
	r, err := d.editRow(c.Row)
	if err != nil {
		return nil, err
	}
	if r.Desired == Running {
		return nil, fmt.Errorf("%w: the desired state of %s/%d is running", ErrStale, r.Service, r.Number)
	}
	if r.Paused && d.RowFrozen(*r) {
		return nil, fmt.Errorf("%w: %s/%d must be confirmed as stopped while its volume is moving", ErrVolumeConflict, r.Service, r.Number)
	}
	d.addEvent("forgotten", r.Service, r.Number, r.Node, c.Reason)
	d.handleRowStopped(r)
	return nil, nil
}

func (c Observe) apply(d *draft) (any, error) {
	if c.Phase.rank() < 0 || c.Phase == Draining {
		return nil, fmt.Errorf("%w: invalid observed phase %q", ErrOutOfRange, c.Phase)
	}
	i, ok := findContainer(d.Containers, c.Service, c.Number)
	if !ok {
		return nil, fmt.Errorf("%w: %s/%d", ErrNoSuchRow, c.Service, c.Number)
	}
	have := d.Containers[i]
	if c.Created != 0 && have.Created != c.Created {
		return nil, fmt.Errorf("%w: %s/%d was placed at index %d, not %d", ErrStale, c.Service, c.Number, have.Created, c.Created)
	}
	if have.Generation != c.Generation || have.Node != c.Node || c.Phase.rank() < have.Observed.rank() {
		return nil, fmt.Errorf("%w: %s/%d is at generation %d, %s on %s", ErrStale, c.Service, c.Number, have.Generation, have.Observed, have.Node)
	}
	next := have
	next.Observed, next.LocalAddr, next.PortTaken = c.Phase, c.LocalAddr, c.PortTaken
	if c.Reason != "" {
		next.Reason = truncate(c.Reason)
	}
	if next == have {
		return nil, nil
	}
	d.recordImage(&have, Image{ID: c.ImageID, Fingerprint: c.Fingerprint})
	if c.Phase == Running {
		d.markUsed(d.RowVolumes(have), c.Node)
	}
	if c.Phase == Running && have.Observed != Running && !have.Status {
		next.Since, next.RetryAt = d.Stamp, 0 // the engine's startup time does not count against the container
	}
	r := d.touchRow(i)
	next.Index = r.Index
	*r = next
	if c.PortTaken && !have.PortTaken {
		d.addEvent("port-taken", r.Service, r.Number, r.Node, c.Reason)
	}
	if c.Phase != Stopped || have.Observed == Stopped {
		return nil, nil
	}
	if r.Status {
		d.setHealthy(r, false)
	}
	if r.Desired != Running {
		d.addEvent("stopped", r.Service, r.Number, r.Node, c.Reason)
		d.handleRowStopped(r)
		return nil, nil
	}
	d.addEvent("died", r.Service, r.Number, r.Node, c.Reason)
	return nil, nil
}
