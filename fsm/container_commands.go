package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"orch/fsm/appspec"
)

// Place adds a row: generation 1, to be started by Node.
type Place struct {
	Service string `json:"service"`
	Number  int    `json:"number"`
	Node    string `json:"node"`
	Port    int    `json:"port"`
	Reason  string `json:"reason,omitempty"`
	StandIn bool   `json:"stand_in,omitempty"`
	// Build is that of the last good revision, to place it instead of the newest, or 0.
	Build uint64 `json:"build,omitempty" level:"21"`
}

// Row identifies a row, and the version of it that a command is based on.
type Row struct {
	Service    string `json:"service"`
	Number     int    `json:"number"`
	Generation uint64 `json:"generation"`
	Seen       uint64 `json:"seen"` // Container.Index
}

// SetStatus records the result of a health check. Silent means that the check timed out rather than
// failed: the container is busy or hung.
type SetStatus struct {
	Row    Row       `json:"row"`
	Status bool      `json:"status"`
	Reason string    `json:"reason,omitempty"`
	Code   CauseCode `json:"code,omitempty" level:"19"`
	Silent bool      `json:"silent,omitempty" level:"3"`
}

// Relaunch starts the next generation of a row, on Node and Port.
type Relaunch struct {
	Row      Row       `json:"row"`
	Node     string    `json:"node"`
	Port     int       `json:"port"`
	Failures int       `json:"failures"`
	Reason   string    `json:"reason,omitempty"`
	Code     CauseCode `json:"code,omitempty" level:"19"`
	// Unfit means that the row moves because its node could not run it. The service records that
	// node.
	Unfit bool `json:"unfit,omitempty" level:"4"`
}

// BackOff delays a row's next relaunch until RetryAt (ms).
type BackOff struct {
	Row      Row       `json:"row"`
	RetryAt  int64     `json:"retry_at"`
	Failures int       `json:"failures"`
	Reason   string    `json:"reason,omitempty"`
	Code     CauseCode `json:"code,omitempty" level:"19"`
}

// Drain takes a row out of rotation permanently. Deadline is a timestamp in ms.
type Drain struct {
	Row      Row    `json:"row"`
	Deadline int64  `json:"deadline"`
	Reason   string `json:"reason,omitempty"`
}

// Stop tells a drained row's node to stop it. The row is removed once it has stopped.
type Stop struct {
	Row    Row    `json:"row"`
	Reason string `json:"reason,omitempty"`
}

// Forget removes a draining or stopping row whose node cannot confirm that it has stopped.
type Forget struct {
	Row    Row    `json:"row"`
	Reason string `json:"reason,omitempty"`
}

// Observe is a node's report about one of its rows. It needs no Seen, because the phases of a
// generation only move forward. Created is the row's Created index, which keeps a late report about
// a removed row from affecting its successor; 0 matches any.
type Observe struct {
	Node       string    `json:"node"`
	Service    string    `json:"service"`
	Number     int       `json:"number"`
	Generation uint64    `json:"generation"`
	Created    uint64    `json:"created,omitempty"`
	Phase      Phase     `json:"phase"`
	LocalAddr  string    `json:"local_addr,omitempty"`
	PortTaken  bool      `json:"port_taken,omitempty"`
	Reason     string    `json:"reason,omitempty"`
	Code       CauseCode `json:"code,omitempty" level:"19"`
	// ImageID and Fingerprint identify the image that the container was started from; see Image.
	ImageID     string `json:"image_id,omitempty" level:"4"`
	Fingerprint string `json:"fingerprint,omitempty" level:"4"`
	// Completed means that the container exited with code 0 by itself; see Spec.MayComplete.
	Completed bool `json:"completed,omitempty" level:"13"`
	// Failed means that it has exited otherwise, and that neither orch nor a restart of its machine or engine was
	// the cause. It is only reported if the spec LimitsRestarts.
	Failed bool `json:"failed,omitempty" level:"23"`
}

func (Place) Kind() Kind     { return KindPlace }
func (SetStatus) Kind() Kind { return KindSetStatus }
func (Relaunch) Kind() Kind  { return KindRelaunch }
func (BackOff) Kind() Kind   { return KindBackOff }
func (Drain) Kind() Kind     { return KindDrain }
func (Stop) Kind() Kind      { return KindStop }
func (Forget) Kind() Kind    { return KindForget }
func (Observe) Kind() Kind   { return KindObserve }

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
	if port < 1 || port > appspec.MaxPort {
		return fmt.Errorf("%w: invalid port %d", ErrOutOfRange, port)
	}
	for _, o := range d.Containers {
		same := except != nil && o.Service == except.Service && o.Number == except.Number
		if o.Port == port && !same {
			return fmt.Errorf("%w: %d by %s/%d", ErrPortInUse, port, o.Service, o.Number)
		}
	}
	return d.checkUnreserved(port, except)
}

func (p Place) apply(d *draft) (any, error) {
	si, ok := findService(d.Services, p.Service)
	if !ok || d.Services[si].Removing {
		return nil, fmt.Errorf("%w: %q", ErrNoSuchService, p.Service)
	}

	i, ok := findContainer(d.Containers, p.Service, p.Number)
	if ok {
		return nil, fmt.Errorf("%w: container %s/%d already exists", ErrExists, p.Service, p.Number)
	}
	if p.Number < 1 {
		return nil, fmt.Errorf("%w: invalid container number %d", ErrOutOfRange, p.Number)
	}
	if err := d.checkPlacement(p.Node, p.Port, nil); err != nil {
		return nil, err
	}

	s := d.Services[si]
	if s.Stopped && d.AtLevel() >= ProjectLevel { // 'orchctl stop' may already have reported that no container runs
		return nil, fmt.Errorf("%w: service %s has been stopped", ErrStale, s.Name)
	}

	revision, err := p.revision(d, s)
	if err != nil {
		return nil, err
	}
	if volume, single := d.SingleWriter(revision.Spec); single && len(d.rows(s.Name)) > 0 {
		return nil, fmt.Errorf("%w: volume %s would have two writers", ErrVolumeConflict, volume)
	}

	if err := d.checkReplicaArrival(s, p.Number, p.Node); err != nil {
		return nil, err
	}
	if err := d.claimVolumes(revision.Spec, p.Number, p.Node); err != nil {
		return nil, err
	}

	if len(s.LastNodes) > 0 {
		d.Services = slices.Clone(d.Services)
		d.Services[si].LastNodes = nil
	}
	if len(s.Finished) > 0 && !s.Spec.MayComplete() { // they must not count again if restart is changed back
		d.Services = slices.Clone(d.Services)
		d.Services[si].Finished = nil
	}

	d.noteSkippedDependencies(s, revision.Build)

	row := Container{
		Service: p.Service, Number: p.Number, Generation: 1, Node: p.Node, Port: p.Port,
		Desired: Running, Observed: Pending, Build: revision.Build, Image: revision.Spec.Image, ImageID: revision.ImageID,
		Reason: d.truncateReason(p.Reason), Since: d.Stamp, Began: d.Stamp, StandIn: p.StandIn, Created: d.index, Index: d.index,
	}
	row.ImageData = d.stoppedImageData(s, row)
	d.Containers = slices.Insert(slices.Clone(d.Containers), i, row)
	d.forgetStoppedContainer(row)
	d.addEvent("placed", p.Service, p.Number, p.Node, fmt.Sprintf("port %d: %s", p.Port, p.Reason))
	return nil, nil
}

// revision returns what the new row runs.
func (p Place) revision(d *draft, s Service) (Revision, error) {
	if p.Build != 0 {
		good, _ := s.LastGood()
		if good.Build != p.Build || d.AwaitsTask(s) {
			return Revision{}, fmt.Errorf("%w: service %s has another revision", ErrStale, s.Name)
		}
		return good, nil
	}

	revision, ok := d.RevisionToPlace(s)
	if !ok {
		return Revision{}, fmt.Errorf("%w: service %s is waiting for its before command or a dependency",
			ErrStale, s.Name)
	}
	return revision, nil
}

func (s SetStatus) apply(d *draft) (any, error) {
	r, err := d.editRow(s.Row)
	if err != nil {
		return nil, err
	}
	if s.Status && r.Observed != Running {
		return nil, fmt.Errorf("%w: %s/%d is %s, not running", ErrStale, r.Service, r.Number, r.Observed)
	}

	d.setReason(r, s.Code, s.Reason)
	kind, was := "unhealthy", r.Silent
	endsMark := r.isMarkedUnhealthy() && !s.Silent
	switch {
	case !s.Silent:
		r.Silent = 0
		r.UnhealthySince = 0
	case was == 0:
		r.Silent, kind = d.Stamp, "silent"
	}
	if r.Status == s.Status && (was == 0) == (r.Silent == 0) && !endsMark {
		return nil, nil
	}

	if d.AtLevel() >= ProjectLevel && (s.Status || r.Status) {
		r.WasHealthy = true
	}
	passes := s.Status && !s.Silent
	if r.Status != s.Status || (passes && d.AtLevel() >= ResilienceLevel) { // UpSince needs the time of a recovery
		d.setHealthy(r, s.Status)
	}
	r.Proven = r.Proven || s.Status

	if passes {
		kind = "healthy"
		r.Recovering = r.Recovering && r.Desired != Running
	}
	if d.AtLevel() >= SafeDefaultsLevel && r.UnpassedCheck() != "" {
		kind = eventServing
	}
	d.addRowEvent(kind, r, s.Code, s.Reason)
	return nil, nil
}

// setHealthy sets Status. It resets the failure count if the row has been healthy for long enough,
// except in a service that runs once, where the count limits the retries.
func (d *draft) setHealthy(r *Container, healthy bool) {
	if sv, _ := d.Service(r.Service); r.Status && !sv.Spec.RunOnce && d.Stamp-r.Since >= sv.StableFor() {
		r.Failures = 0
	}
	r.Status, r.Since = healthy, d.Stamp
}

func (rh Relaunch) apply(d *draft) (any, error) {
	r, err := d.editRow(rh.Row)
	if err != nil {
		return nil, err
	}
	if r.Desired != Running {
		return nil, fmt.Errorf("%w: the desired state of %s/%d is %s", ErrStale, r.Service, r.Number, r.Desired)
	}
	if err := d.checkPlacement(rh.Node, rh.Port, r); err != nil {
		return nil, err
	}

	sv, _ := d.Service(r.Service)
	if err := d.claimVolumes(sv.SpecOf(*r), r.Number, rh.Node); err != nil {
		return nil, err
	}

	d.countRestart(r, rh.Reason)
	d.setHealthy(r, false)

	if rh.Unfit && r.Node != rh.Node {
		s, err := d.editService(r.Service)
		if err != nil {
			return nil, err
		}
		s.Unfit = append(slices.DeleteFunc(slices.Clone(s.Unfit), func(u Unfit) bool { return u.Node == r.Node }), Unfit{r.Node, r.Build, d.Stamp})
	}
	if r.Node != rh.Node && !rh.Unfit { // a failed node does not count against the build, but a build that no node can run does
		r.Began = d.Stamp
	}

	r.Port, r.Failures = rh.Port, rh.Failures
	d.startGeneration(r, rh.Node, rh.Code, rh.Reason)
	d.addRowEvent("relaunched", r, rh.Code, fmt.Sprintf("port %d generation %d: %s", r.Port, r.Generation, rh.Reason))
	return nil, nil
}

// countRestart records a relaunch, unless its cause is the node, the node's engine or a port in use.
func (d *draft) countRestart(r *Container, reason string) {
	n, _ := d.Node(r.Node)
	launched := r.Observed == Running || r.Observed == Stopped
	if d.AtLevel() < ProjectLevel || n.Status.gone() || r.PortTaken || !launched {
		return
	}

	clean := d.AtLevel() >= ResilienceLevel && r.Observed == Stopped && r.ExitedCleanly()
	if d.Stamp-r.Restarts.At >= CrashLoopGap {
		r.Restarts.Series = 0
	}
	r.Restarts = Restarts{
		// Failures includes the restarts from before the cluster reached this level.
		Count:  max(r.Restarts.Count, r.Failures) + 1,
		At:     d.Stamp,
		Reason: d.truncateReason(reason),
		Series: r.Restarts.Series + 1,
		Clean:  clean,
	}
	if clean {
		r.Restarts.Series = 0
	}
}

// startGeneration starts the next generation of a row, keeping its build.
func (d *draft) startGeneration(r *Container, node string, code CauseCode, reason string) {
	d.noteCheckEnded(r)

	// A service with one row would otherwise forget a shared failure.
	stoppedAsPlanned := r.Desired != Running
	r.Recovering = r.isMarkedUnhealthy() || (r.Recovering && stoppedAsPlanned)

	r.Generation++
	r.Since = d.Stamp
	r.Desired = Running
	r.Observed = Pending
	d.setReason(r, code, reason)
	r.RetryAt = 0
	r.DrainDeadline = 0

	if node != r.Node {
		r.ImageData = ""
	}
	r.Node = node
	r.NextNode = ""
	r.Port = cmp.Or(r.NextPort, r.Port)
	r.NextPort = 0
	r.PortTaken = false
	r.LocalAddr = ""
	r.OnDefaultNetwork = false
	r.CertificateChanged = false

	r.Silent = 0
	r.WasHealthy = false
	r.Ready = false
	r.UnreadyReason = ""
	r.Checked = false
	r.TrialFailure = ""
	r.FailingOn = ""
	r.UnhealthySince = 0
}

func (o BackOff) apply(d *draft) (any, error) {
	r, err := d.editRow(o.Row)
	if err != nil {
		return nil, err
	}
	if r.Status {
		d.setHealthy(r, false)
	}
	r.RetryAt, r.Failures = o.RetryAt, o.Failures
	d.setReason(r, o.Code, o.Reason)
	d.addRowEvent("back-off", r, o.Code, o.Reason)
	return nil, nil
}

func (dn Drain) apply(d *draft) (any, error) {
	r, err := d.editRow(dn.Row)
	if err != nil {
		return nil, err
	}
	if r.Desired != Running {
		return nil, fmt.Errorf("%w: the desired state of %s/%d is %s", ErrStale, r.Service, r.Number, r.Desired)
	}
	if err := d.checkReplicaStop(r.Service, r.Number); err != nil {
		return nil, err
	}
	r.Desired, r.DrainDeadline = Draining, dn.Deadline
	d.setReason(r, "", dn.Reason)
	d.addEvent("draining", r.Service, r.Number, r.Node, dn.Reason)
	return nil, nil
}

func (s Stop) apply(d *draft) (any, error) {
	r, err := d.editRow(s.Row)
	if err != nil {
		return nil, err
	}
	if r.Desired == Stopped {
		return nil, fmt.Errorf("%w: %s/%d is already being stopped", ErrStale, r.Service, r.Number)
	}
	r.Desired = Stopped
	d.setReason(r, "", s.Reason)
	d.setHealthy(r, false)
	d.addEvent("stopping", r.Service, r.Number, r.Node, s.Reason)
	if r.Observed == Stopped {
		d.addEvent("stopped", r.Service, r.Number, r.Node, "it had ended before")
		d.handleRowStopped(r)
	}
	return nil, nil
}

func (f Forget) apply(d *draft) (any, error) {
	r, err := d.editRow(f.Row)
	if err != nil {
		return nil, err
	}
	if r.Desired == Running {
		return nil, fmt.Errorf("%w: the desired state of %s/%d is running", ErrStale, r.Service, r.Number)
	}
	if r.Paused && d.RowFrozen(*r) {
		return nil, fmt.Errorf("%w: %s/%d must be confirmed as stopped while its volume is moving", ErrVolumeConflict, r.Service, r.Number)
	}
	d.addEvent("forgotten", r.Service, r.Number, r.Node, f.Reason)
	d.handleRowStopped(r)
	return nil, nil
}

func (o Observe) apply(d *draft) (any, error) {
	if o.Phase.rank() < 0 || o.Phase == Draining {
		return nil, fmt.Errorf("%w: invalid observed phase %q", ErrOutOfRange, o.Phase)
	}

	i, ok := findContainer(d.Containers, o.Service, o.Number)
	if !ok {
		return nil, fmt.Errorf("%w: %s/%d", ErrNoSuchRow, o.Service, o.Number)
	}

	have := d.Containers[i]
	if o.Created != 0 && have.Created != o.Created {
		return nil, fmt.Errorf("%w: %s/%d was placed at index %d, not %d", ErrStale, o.Service, o.Number, have.Created, o.Created)
	}
	if have.Generation != o.Generation || have.Node != o.Node || o.Phase.rank() < have.Observed.rank() {
		return nil, fmt.Errorf("%w: %s/%d is at generation %d, %s on %s", ErrStale, o.Service, o.Number, have.Generation, have.Observed,
			have.Node)
	}

	next := have
	next.Observed = o.Phase
	next.LocalAddr = o.LocalAddr
	next.PortTaken = o.PortTaken
	if o.Reason != "" {
		d.setReason(&next, o.Code, o.Reason)
	}
	if next == have {
		return nil, nil
	}

	d.recordImage(&have, Image{ID: o.ImageID, Fingerprint: o.Fingerprint})
	if have.Observed.rank() < Running.rank() && o.Phase.rank() >= Running.rank() && !next.FailedToStart() {
		d.recordContainerStart(have)
	}
	if o.Phase == Running {
		d.markUsed(d.RowVolumes(have), o.Node)
	}
	if o.Phase == Running && have.Observed != Running && !have.Status {
		next.Since, next.RetryAt = d.Stamp, 0 // the engine's startup time does not count against the container
	}

	r := d.touchRow(i)
	next.Index = r.Index
	*r = next

	if o.PortTaken && !have.PortTaken {
		d.addRowEvent("port-taken", r, o.Code, o.Reason)
	}

	if o.Phase != Stopped || have.Observed == Stopped || d.finishRow(*r, o) || d.countFailedExit(r, o) {
		return nil, nil
	}

	if r.Status {
		d.setHealthy(r, false)
	}

	if r.Desired != Running {
		d.addRowEvent("stopped", r, o.Code, o.Reason)
		d.handleRowStopped(r)
		return nil, nil
	}

	d.addRowEvent("died", r, o.Code, o.Reason)
	return nil, nil
}
