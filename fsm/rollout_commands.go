package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"orch/fsm/appspec"
)

// Renew drains a row and, once it has stopped, restarts it on Node with the same number and port.
// Build must be the service's newest build, or the command is stale.
type Renew struct {
	Row      Row    `json:"row"`
	Node     string `json:"node"`
	Build    uint64 `json:"build"`
	Deadline int64  `json:"deadline"` // drain deadline; a timestamp in ms
	Reason   string `json:"reason,omitempty"`

	// Port replaces the row's port at the restart, unless it is 0.
	Port int `json:"port,omitempty" level:"13"`
	// Failing means that the row is replaced because it fails requests. The service records the time.
	Failing bool `json:"failing,omitempty" level:"21"`
}

// RollBack creates a new revision from revision To. Left must be the service's newest revision.
// Failed marks Left as failed.
type RollBack struct {
	Service string `json:"service"`
	Left    uint64 `json:"left"`
	To      uint64 `json:"to"`
	Failed  bool   `json:"failed,omitempty"`
	By      string `json:"by,omitempty"`
	Reason  string `json:"reason,omitempty"`
	// Deployment is nil if the leader or an older client has asked for the rollback.
	Deployment *DeploymentRequest `json:"deployment,omitempty" level:"19"`
}

// EndRollout records the outcome of a service's newest revision.
type EndRollout struct {
	Service  string    `json:"service"`
	Revision uint64    `json:"revision"`
	Outcome  Outcome   `json:"outcome"` // good or failed
	Reason   string    `json:"reason,omitempty"`
	Code     CauseCode `json:"code,omitempty" level:"19"`
}

func (Renew) Kind() Kind      { return KindRenew }
func (RollBack) Kind() Kind   { return KindRollBack }
func (EndRollout) Kind() Kind { return KindEndRollout }

func (b RollBack) author() string { return b.By }

// newRevision returns the revision that p creates for a service whose newest revision is last.
func (p PutService) newRevision(last Revision) Revision {
	r := Revision{Number: last.Number + 1, Build: last.Build, Spec: p.Spec, By: truncate(p.By), Why: truncate(p.Why),
		Restart: truncate(p.Restart), ImageID: truncate(p.ImageID), Fingerprint: truncate(p.Fingerprint), Digest: truncate(p.Digest)}
	if p.image() == (Image{}) && last.Spec.Image == p.Spec.Image {
		r.ImageID = last.ImageID
		r.Fingerprint = last.Fingerprint
		r.Digest = last.Digest
	}
	r.Marks = p.marksAfter(last)
	if last.Number == 0 || p.Restart != "" || !appspec.SameContainers(last.Spec, p.Spec) ||
		last.Retagged(p.Spec, p.image()) {
		r.Build = r.Number
	}
	return r
}

// marksAfter returns the marks of the revision that p adds after last.
func (p PutService) marksAfter(last Revision) appspec.SpecMarks {
	marks := p.Marks
	marks.SafeDefaults = false // it says nothing about the origin of the spec
	if appspec.SameSpec(last.Spec, p.Spec) {
		marks = cmp.Or(marks, last.Marks)
	}
	marks.SafeDefaults = p.Marks.SafeDefaults || last.Marks.SafeDefaults
	marks.ForRun = p.Marks.ForRun
	return marks
}

// recordImage records the image that a build's containers were started from, if that was unknown
// when the build was applied.
func (d *draft) recordImage(r *Container, i Image) {
	s, err := d.editService(r.Service)
	if err != nil || i.Fingerprint == "" {
		return
	}
	s.Revisions = slices.Clone(s.Revisions)
	for n := range s.Revisions {
		if v := &s.Revisions[n]; v.Build == r.Build && v.Fingerprint == "" && (v.ImageID == "" || v.ImageID == truncate(i.ID)) {
			v.ImageID, v.Fingerprint = truncate(i.ID), truncate(i.Fingerprint)
		}
	}
	d.syncImages()
}

func (sv Service) hasRestart(id string) bool {
	return slices.ContainsFunc(sv.Revisions, func(r Revision) bool { return r.Restart == truncate(id) })
}

// addRevision makes r the newest revision of s, and drops old revisions beyond the limit.
func (d *draft) addRevision(s *Service, r Revision) {
	r.Trial = d.beginTrial(*s, r)
	r.Migrations = d.migrationsOf(*s, r)
	r.CopyTimes = d.copyTimesOf(*s, r)
	r.At = d.Stamp
	r.Outcome = Rolling
	d.carryOverReadiness(*s, r)
	s.Manual = d.manualScaleAt(*s, r)

	var firstResponse FirstResponse
	s.Revisions = slices.Clone(s.Revisions)
	if n := len(s.Revisions); n > 0 && s.Revisions[n-1].Outcome == Rolling {
		old := &s.Revisions[n-1]
		d.setOutcome(old, Replaced, "", fmt.Sprintf("by revision %d", r.Number))
		if old.Build == r.Build { // the same update continues with other settings
			r.Responses, r.Regression = old.Responses, old.Regression
			firstResponse = old.FirstResponse
		}
	}

	s.Revisions, s.ResponseReports = append(s.Revisions, r), nil
	s.Spec = r.Spec
	d.noteFirstResponse(s, firstResponse)
	s.RolledBackImages = filter(s.RolledBackImages, func(i RolledBackImage) bool { return i.Key != r.ImageKey() })

	for i := 0; i < len(s.Revisions)-1 && len(s.Revisions) > MaxRevisions; {
		if d.revisionNeeded(s, i) {
			i++
			continue
		}
		s.Revisions = slices.Delete(s.Revisions, i, i+1)
	}

	d.updateSize(s)
}

// revisionNeeded reports whether revision i must be kept: it is the newest good one, the last that
// describes a row's build, has a running task, or is what its project would be rolled back to.
func (d *draft) revisionNeeded(s *Service, i int) bool {
	r := s.Revisions[i]
	later := s.Revisions[i+1:]
	if r.Outcome == Good && !slices.ContainsFunc(later, func(o Revision) bool { return o.Outcome == Good }) {
		return true
	}
	runsTask := d.AtLevel() >= TaskLevel && s.Task.Phase == Running && s.TaskRevision().Number == r.Number
	if runsTask || s.runsJobOf(r) {
		return true
	}
	if d.keepsRevision(*s, r.Number) {
		return true
	}
	if slices.ContainsFunc(later, func(o Revision) bool { return o.Build == r.Build }) {
		return false
	}
	return slices.ContainsFunc(d.Containers, func(c Container) bool { return c.Service == s.Name && c.Build == r.Build })
}

func (b RollBack) apply(d *draft) (any, error) {
	s, err := d.editService(b.Service)
	if err != nil {
		return nil, err
	}

	newest := s.Newest()
	switch {
	case s.Removing:
		return nil, fmt.Errorf("%w: %q is being deleted", ErrNoSuchService, b.Service)
	case newest.Number != b.Left:
		return nil, fmt.Errorf("%w: service %s is at revision %d, not %d", ErrStale, b.Service, newest.Number, b.Left)
	}

	i := slices.IndexFunc(s.Revisions, func(r Revision) bool { return r.Number == b.To })
	if i < 0 || b.To == b.Left {
		return nil, fmt.Errorf("%w: cannot roll back to revision %d of service %s, which is at revision %d: choose another from 'orchctl history %s'",
			ErrOutOfRange, b.To, b.Service, b.Left, b.Service)
	}

	project, to := s.Spec.Project, s.Revisions[i]
	if err := cmp.Or(d.CheckNoDataRollback(project), d.checkRollBack(*s, to)); err != nil && !b.Failed {
		return nil, err
	}
	if err := d.CheckRollbackImage(*s, to); err != nil && !b.Failed && d.AtLevel() >= IntegrityLevel {
		return nil, err
	}

	if b.Failed && !s.Stopped {
		s.Spec.EnvSet = s.Spec.EnvSetAfterFailure(d.variablesSource(*s, to).Spec)
	}

	d.rollBack(s, b, to)
	if b.Failed {
		sv, _ := d.Service(b.Service)
		d.recordAutomaticRollback(sv, b.Left)
		d.undoSetEnv(sv, b)
		d.dropFailedEnvUndo(project)
	} else {
		d.usePreview(project)
		sv, _ := d.Service(b.Service)
		d.recordChange(sv, d.requestOf(b.Deployment, project, CommandRollback, b.Reason))
	}

	return nil, nil
}

// RollbackSpec returns the spec that a service gets by a rollback. It keeps some of the current settings.
func (s *State) RollbackSpec(sv Service, to Revision) appspec.Spec {
	spec := s.withoutTakenRoutes(sv, s.withCurrentProject(sv.Spec, to.Spec))
	if s.AtLevel() >= SafeDefaultsLevel {
		spec = spec.WithProtectionsOf(sv.Spec)
	}
	spec.EnvSet = sv.Spec.EnvSet
	return s.WithCurrentBackups(s.withCurrentScopes(sv.Spec, spec))
}

// checkRollBack returns why a user cannot roll a service back to a revision, or nil.
func (s *State) checkRollBack(sv Service, to Revision) error {
	return cmp.Or(s.checkRollbackUnambiguous(sv.Name, to), s.checkRollbackShares(s.RollbackSpec(sv, to), to.Number))
}

// rollBack adds a revision like to. With b.Failed, the newest one has failed unless it was rolled out.
func (d *draft) rollBack(s *Service, b RollBack, to Revision) {
	newest := s.Newest()
	was := s.Spec
	spec := d.RollbackSpec(*s, to)

	if b.Failed && (d.AtLevel() < DeploymentLevel || newest.Outcome == Rolling) {
		s.Revisions = slices.Clone(s.Revisions)
		d.setOutcome(&s.Revisions[len(s.Revisions)-1], Failed, CauseOther, b.Reason)
	}

	s.Index = d.index
	build, beforeFrom := s.rollbackBuild(to, spec)
	if !b.Failed {
		s.forgetDownContainers(build)
	}

	marks := to.Marks.WithLasting(newest.Marks)
	marks.ForRun = newest.Marks.ForRun
	d.addRevision(s, Revision{Number: newest.Number + 1, Build: build, BeforeFrom: beforeFrom, Spec: spec,
		Marks: marks, ImageID: to.ImageID, Fingerprint: to.Fingerprint, Digest: to.Digest,
		By: truncate(b.By), Why: d.truncateReason(b.Reason), From: b.To})
	d.recordRolledBackImage(s, b, newest, to)

	d.assignReplicaAddresses()
	d.syncImages()
	d.trackVolumes()
	d.addEvent("rolled-back", b.Service, 0, "",
		fmt.Sprintf("from revision %d to %d: %s%s", b.Left, b.To, b.Reason, hostChangeSuffix(was, s.Spec)))
}

func (e EndRollout) apply(d *draft) (any, error) {
	if e.Outcome != Good && e.Outcome != Failed {
		return nil, fmt.Errorf("%w: invalid rollout outcome %q", ErrOutOfRange, e.Outcome)
	}

	s, err := d.editService(e.Service)
	if err != nil {
		return nil, err
	}

	last := s.Newest()
	switch {
	case last.Number != e.Revision:
		return nil, fmt.Errorf("%w: service %s is at revision %d, not %d", ErrStale, e.Service, last.Number, e.Revision)
	case last.Outcome == e.Outcome:
		return nil, nil
	case last.Outcome == Good:
		return nil, fmt.Errorf("%w: revision %d of %s has already been rolled out", ErrStale, e.Revision, e.Service)
	}

	s.Revisions = slices.Clone(s.Revisions)
	r := &s.Revisions[len(s.Revisions)-1]
	d.setOutcome(r, e.Outcome, e.Code, e.Reason)
	s.Index, s.ResponseReports = d.index, nil

	kind := "rolled-out"
	if e.Outcome == Failed {
		kind = "roll-out-failed"
	} else {
		r.Trial = nil
		d.clearTrialFailures(s.Name)
	}

	d.addEvent(kind, e.Service, 0, "", fmt.Sprintf("revision %d: %s", e.Revision, e.Reason))
	return nil, nil
}

func (rw Renew) apply(d *draft) (any, error) {
	r, err := d.editRow(rw.Row)
	if err != nil {
		return nil, err
	}
	if r.Desired != Running {
		return nil, fmt.Errorf("%w: the desired state of %s/%d is %s", ErrStale, r.Service, r.Number, r.Desired)
	}

	sv, ok := d.Service(r.Service)
	if !ok || sv.Removing {
		return nil, fmt.Errorf("%w: %q", ErrNoSuchService, r.Service)
	}

	next := d.nextRevision(sv, *r)
	if next.Build != rw.Build {
		return nil, fmt.Errorf("%w: service %s is at build %d, not %d", ErrStale, r.Service, next.Build, rw.Build)
	}

	if err := d.checkPlacement(rw.Node, r.Port, r); err != nil {
		return nil, err
	}
	if err := d.checkVolumePlacement(next.Spec, r.Number, rw.Node); err != nil {
		return nil, err
	}
	if err := d.checkReplicaArrival(sv, r.Number, rw.Node); err != nil {
		return nil, err
	}
	if err := d.checkReplicaStop(r.Service, r.Number); err != nil {
		return nil, err
	}

	if err := d.reserveNextPort(r, rw.Node, rw.Port); err != nil {
		return nil, err
	}

	if rw.Failing {
		s, err := d.editService(r.Service)
		if err != nil {
			return nil, err
		}
		s.FailingReplacedAt = d.Stamp
	}
	if rw.Failing && rw.Node != r.Node && d.AtLevel() >= ExplicitSettingsLevel {
		d.recordFailedAlone(r)
	}

	r.Desired = Draining
	r.DrainDeadline = rw.Deadline
	r.NextNode = rw.Node
	r.Recovering = false
	d.setReason(r, "", rw.Reason)
	d.addEvent("renewing", r.Service, r.Number, r.Node, rw.Reason)
	return nil, nil
}

// handleRowStopped handles a row that has stopped as requested. If a renewal was requested, the row
// restarts with the build of nextRevision. Otherwise it is removed.
func (d *draft) handleRowStopped(r *Container) {
	if r.Paused {
		d.resume(r)
		return
	}

	sv, ok := d.Service(r.Service)
	if r.NextNode == "" || !ok || sv.Removing || sv.Stopped {
		d.removeRow(*r)
		return
	}
	if r.Recovering {
		d.finishUnhealthyRestart(sv, r)
		return
	}

	node := r.Node
	if n, ok := d.Node(r.NextNode); ok && !n.Status.gone() {
		node = n.ID
	}

	next := d.nextRevision(sv, *r)
	if d.claimVolumes(next.Spec, r.Number, node) != nil {
		d.removeRow(*r) // the leader places another one when the volumes allow it
		return
	}

	d.noteSkippedDependencies(sv, next.Build)
	d.setHealthy(r, false)
	r.Build = next.Build
	r.Image = next.Spec.Image
	r.ImageID = next.ImageID
	r.Began = d.Stamp
	r.Proven = false
	r.Failures = 0
	r.Restarts = Restarts{}
	r.Retries = 0

	reason := fmt.Sprintf("revision %d", next.Number)
	if node != r.Node {
		reason = "moved from node " + r.Node
	}
	d.startGeneration(r, node, "", reason)
	d.addEvent("renewed", r.Service, r.Number, r.Node, fmt.Sprintf("port %d generation %d: %s", r.Port, r.Generation, r.Reason))
}

// ReportResponses replaces a node's ResponseReport. It carries totals, so a report that is lost,
// repeated or overtaken does no harm.
type ReportResponses struct {
	Node     string     `json:"node" level:"15"`
	Service  string     `json:"service"`
	Revision uint64     `json:"revision"`
	Total    Comparison `json:"total"`
	// FirstResponse is set if the node knows more about it than the state does.
	FirstResponse FirstResponse `json:"first_response,omitempty" level:"22"`
	// Errors is set if the update has the default error limit.
	Errors ErrorTotals `json:"errors,omitzero" level:"23"`
}

// Kind implements Command.
func (ReportResponses) Kind() Kind { return KindReportResponses }

// apply leaves Changed alone for totals, like other request counts. The leader's next pass reads the result.
func (r ReportResponses) apply(d *draft) (any, error) {
	s, err := d.editService(r.Service)
	if err != nil {
		return nil, err
	}
	if _, ok := d.Node(r.Node); !ok {
		return nil, fmt.Errorf("%w: %q", ErrNoSuchNode, truncate(r.Node))
	}

	switch newest := s.Newest(); {
	case !r.Total.inRange():
		return nil, fmt.Errorf("%w: impossible response counts %+v", ErrOutOfRange, r.Total)
	case !r.Errors.inRange():
		return nil, fmt.Errorf("%w: impossible error counts %+v", ErrOutOfRange, r.Errors)
	case !r.FirstResponse.valid():
		return nil, fmt.Errorf("%w: invalid first response %q", ErrOutOfRange, truncate(string(r.FirstResponse)))
	case newest.Number != r.Revision || newest.Outcome != Rolling:
		return nil, fmt.Errorf("%w: revision %d of %s is not being rolled out", ErrStale, r.Revision, r.Service)
	}

	d.noteFirstResponse(s, r.FirstResponse)
	d.noteErrors(s, r.Node, r.Errors)

	previous := s.ReportOf(r.Node).Total
	if r.Total.New.Requests <= previous.New.Requests {
		return nil, nil
	}

	s.editReport(r.Node).Total = r.Total

	s.Revisions = slices.Clone(s.Revisions)
	sum := &s.Revisions[len(s.Revisions)-1].Responses
	*sum = sum.addMultiple(previous, -1).Add(r.Total)
	return nil, nil
}
