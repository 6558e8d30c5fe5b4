package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"orch/fsm/appspec"
)

// PutService adds a service or replaces its spec, creating a revision. Seen is the Service.Index
// and Base the revision that the change is based on; 0 accepts any. Restart, which is unique per
// request, replaces every container even if the spec is unchanged. ImageID is what the image name
// resolved to; a different ID counts as a change, because a tag can move to a new image.
type PutService struct {
	Spec    appspec.Spec `json:"spec"`
	Seen    uint64       `json:"seen,omitempty"`
	Base    uint64       `json:"base,omitempty"`
	Restart string       `json:"restart,omitempty"`
	ImageID string       `json:"image_id,omitempty"`
	By      string       `json:"by,omitempty"`
	Why     string       `json:"why,omitempty"`
	// Fingerprint identifies the image's content; see Image.
	Fingerprint string `json:"fingerprint,omitempty" level:"4"`
	// Digest is the image's registry digest.
	Digest string `json:"digest,omitempty" level:"5"`
	// Shadowed accepts routes that belong to another service, which keeps them. It is used to
	// restore a state that had such a conflict.
	Shadowed bool `json:"shadowed,omitempty" level:"2"`
	// DataFrom is the node whose directory a new cluster volume uses, if several nodes have one.
	DataFrom string `json:"data_from,omitempty" level:"11"`
	// Stopped creates the service in the stopped state, for a restore. It does not stop an existing
	// one.
	Stopped bool `json:"stopped,omitempty" level:"11"`
	// StartPending says that Stopped is only meant to last until the rest of the file is applied.
	StartPending bool `json:"start_pending,omitempty" level:"18"`
	// KeepProject refuses to replace a service of another open project, and to mount one of
	// OwnVolumes if another project has it.
	KeepProject bool `json:"keep_project,omitempty" level:"18"`
	// OwnVolumes are the volumes of Spec that its file does not mean to share.
	OwnVolumes []string `json:"own_volumes,omitempty" level:"18"`
	// Share allows the State.SharedUses that need it, and shares the State.UnsharedNetworks.
	Share bool `json:"share,omitempty" level:"18"`
	// IsolateNew is DefineNames.IsolateNew. It has no effect on a service that exists, whose callers may rely on it.
	IsolateNew bool `json:"isolate_new,omitempty" level:"23"`
	// IfAbsent leaves a service that exists as it is.
	IfAbsent bool `json:"if_absent,omitempty" level:"18"`
	// Manual is the Service.Manual of a new service, for a restore.
	Manual int `json:"manual,omitempty" level:"18"`
	// RolledBackImages are those of a new service, for a restore.
	RolledBackImages []RolledBackImage `json:"rolled_back_images,omitempty" level:"19"`
	// Marks are those of the new revision. Without any, an unchanged spec keeps its own.
	Marks appspec.SpecMarks `json:"marks,omitzero" level:"19"`
	// After are the migrations that an update waits for.
	After []Migration `json:"after,omitempty" level:"23"`
	// Deployment is nil if an older client has asked for the change.
	Deployment *DeploymentRequest `json:"deployment,omitempty" level:"19"`
}

// RemoveService starts deleting a service. The service is removed with its last container.
type RemoveService struct {
	Name string `json:"name"`
	By   string `json:"by,omitempty"`
	// Deployment is set if an apply removes the service. Without it or the project's lock, it is no deployment.
	Deployment *DeploymentRequest `json:"deployment,omitempty" level:"19"`
}

// StopService stops all containers of a service while keeping the service and its data, or starts
// it again.
type StopService struct {
	Service string `json:"service" level:"11"`
	Stopped bool   `json:"stopped,omitempty"`
	By      string `json:"by,omitempty"`
	// IfPending leaves a service alone unless it has Service.StartPending.
	IfPending bool `json:"if_pending,omitempty" level:"18"`
	// Rollback is the DataRollback.Index if the command is a step of that rollback.
	Rollback uint64 `json:"rollback,omitempty" level:"19"`
}

func (PutService) Kind() Kind    { return KindPutService }
func (RemoveService) Kind() Kind { return KindRemoveService }
func (StopService) Kind() Kind   { return KindStopService }

func (p PutService) author() string    { return p.By }
func (r RemoveService) author() string { return r.By }
func (ss StopService) author() string  { return ss.By }

// apply does not validate the spec, because validation rules may change between releases and the
// meaning of a log must not. Proposers validate it.
func (p PutService) apply(d *draft) (any, error) {
	if p.Spec.Name == "" {
		return nil, fmt.Errorf("%w: a service needs a name", ErrOutOfRange)
	}

	old, _ := d.Service(p.Spec.Name)
	if err := cmp.Or(d.CheckNoDataRollback(p.Spec.Project), d.CheckNoDataRollback(old.Spec.Project)); err != nil {
		return nil, err
	}
	if err := d.checkNotRolledBack(p.Spec.Project, p.Deployment); err != nil {
		return nil, err
	}

	if p.IsolateNew && old.Name == "" {
		if err := d.addIsolatedProject(p.Spec.Project); err != nil {
			return nil, err
		}
	}

	var err error
	if p.Marks.ForRun, err = p.storesForRun(old); err != nil {
		return nil, err
	}
	if p.Spec.EnvSet, err = d.takeEnvSet(p, old); err != nil {
		return nil, err
	}
	if _, err := p.put(d); err != nil {
		return nil, err
	}
	if p.Share {
		if err := d.shareNetworks(p.Spec); err != nil {
			return nil, err
		}
	}

	sv, _ := d.Service(p.Spec.Name)
	if sv.Index != d.index || sv.IsOnlyForRun() {
		d.recordNoChange(p.Spec, p.Deployment)
		return nil, nil
	}

	if !old.Removing && old.Spec.Project != p.Spec.Project {
		d.dropEnvUndoOf(old.Spec)
	}

	command := CommandApply
	if p.Restart != "" && appspec.SameSpec(old.Spec, p.Spec) && sameImage(old.Newest(), sv.Newest()) {
		command = CommandRestart
	}
	d.recordChange(sv, d.requestOf(p.Deployment, p.Spec.Project, command, p.Why))
	return nil, nil
}

func (p PutService) put(d *draft) (any, error) {
	if p.Marks.ForRun {
		p.Stopped, p.StartPending = true, true
	}

	i, ok := findService(d.Services, p.Spec.Name)
	if !ok {
		if err := d.CheckConflicts(p); err != nil {
			return nil, err
		}

		d.reserveVolumes(p)
		d.usePreview(p.Spec.Project)

		s := Service{Name: p.Spec.Name, Index: d.index, Turn: d.TurnFloor, Stopped: p.Stopped, StartPending: p.StartPending}
		s.Manual = max(p.Manual, 0) // addRevision limits it
		if d.AtLevel() >= 2 {
			s.Added = d.Stamp
		}
		s.RolledBackImages = p.RolledBackImages

		d.addRevision(&s, p.newRevision(Revision{}))
		d.Services = slices.Insert(slices.Clone(d.Services), i, s)
		d.assignAddresses()
		d.syncImages()

		d.addEvent("service-added", s.Name, 0, "", s.Spec.Image+hostChangeSuffix(appspec.Spec{}, s.Spec))
		d.declareVolumes(p.Spec, p.DataFrom, nil)
		d.recordSeparated(p.Spec)
		return nil, d.recordProject(appspec.Spec{}, p.Spec, p.Shadowed)
	}

	old := d.Services[i]
	same := appspec.SameSpec(old.Spec, p.Spec) && !old.Newest().Retagged(p.Spec, p.image()) && (p.Restart == "" || old.hasRestart(p.Restart))
	reruns := old.AwaitsRerun() && p.Restart == "" // an unchanged spec with Restart is a repeated request
	becomesDeployed := !p.Marks.ForRun && (old.IsOnlyForRun() || d.StoppedByRollback(old))
	same = same && !becomesDeployed && !reruns
	if p.IfAbsent {
		return nil, nil
	}
	if same && !old.Removing {
		d.addLastingMarks(old, p.Marks)
		return nil, nil
	}

	if p.Seen != 0 && old.Index > p.Seen {
		return nil, fmt.Errorf("%w: service %s", ErrStale, old.Name)
	}
	if newest := old.Newest().Number; p.Base != 0 && p.Base != newest {
		return nil, fmt.Errorf("%w: service %s is at revision %d, but the change is based on revision %d", ErrStale, old.Name, newest, p.Base)
	}
	if err := d.CheckConflicts(p); err != nil {
		return nil, err
	}
	if err := d.checkRestoredPorts(old, p.Spec); err != nil {
		return nil, err
	}

	d.reserveVolumes(p)
	d.usePreview(old.Spec.Project)
	added := d.volumesAddedWhileStopped(old, p.Spec)

	d.Services = slices.Clone(d.Services)
	s := &d.Services[i]
	s.Index = d.index
	if s.Removing { // it comes back, stopped or not as a new service would be
		s.Removing = false
		s.Stopped = p.Stopped
		s.StartPending = p.StartPending
	}

	if !same {
		r := d.withBeforeFrom(old, p.newRevision(old.Newest()))
		r.TookKeptEnv = d.AtLevel() >= IntegrityLevel && !p.Shadowed && !appspec.SameEnvSet(old.Spec, p.Spec)
		s.forgetDownContainers(r.Build)
		r.Migrations = p.After
		r.ProvenRestart = d.isProvenRestart(old, r)
		d.addRevision(s, r)
		d.dropSucceededMigrations()
	}

	d.assignReplicaAddresses()
	d.syncImages()
	d.addEvent("service-changed", s.Name, 0, "",
		fmt.Sprintf("revision %d: %s%s", s.Newest().Number, s.Spec.Image, hostChangeSuffix(old.Spec, s.Spec)))
	d.declareVolumes(p.Spec, p.DataFrom, added)
	d.recordSeparated(p.Spec)
	return nil, d.recordProject(old.Spec, p.Spec, p.Shadowed)
}

// CheckConflicts returns why the routes, names or volumes of other services refuse a command, or nil.
func (s *State) CheckConflicts(p PutService) error {
	if p.Shadowed && s.PublicAPI.Enabled && p.Spec.Publishes(httpsPort) { // only a service's port can be shadowed
		return errPublicAPIPort
	}
	if err := s.CheckRoutes(p.Spec); err != nil && !p.Shadowed {
		return err
	}
	return cmp.Or(s.checkOwnership(p), s.VolumeConflict(p.Spec, p.DataFrom))
}

func (r RemoveService) apply(d *draft) (any, error) {
	s, err := d.editService(r.Name)
	if err != nil || s.Removing {
		return nil, err
	}
	if err := d.CheckNoDataRollback(s.Spec.Project); err != nil {
		return nil, err
	}
	d.keepEnv(s.Spec)
	s.Removing, s.Index = true, d.index
	d.addEvent("service-removing", r.Name, 0, "", "")
	d.recordRemovalStart(*s, r.Deployment)
	d.removeServiceIfEmpty(r.Name)
	return nil, nil
}

func (ss StopService) apply(d *draft) (any, error) {
	if err := ss.checkDuringRollback(&d.State); err != nil {
		return nil, err
	}
	return ss.stopOrStart(d)
}

func (ss StopService) stopOrStart(d *draft) (any, error) {
	if sv, _ := d.Service(ss.Service); sv.IsOnlyForRun() {
		return nil, nil
	}

	wasPending := d.clearStartPending(ss.Service)
	if ss.IfPending && !wasPending {
		return nil, nil
	}
	if d.stopInPreview(ss) {
		return nil, nil
	}

	s, err := d.editService(ss.Service)
	if err == nil && !ss.Stopped && !s.Removing {
		d.startDownContainers(s)
	}

	switch {
	case err != nil || s.Stopped == ss.Stopped:
		return nil, err
	case s.Removing:
		return nil, fmt.Errorf("%w: %q is being deleted", ErrNoSuchService, ss.Service)
	}

	s.Stopped, s.Index = ss.Stopped, d.index

	kind := "service-started"
	if ss.Stopped {
		kind = "service-stopped"
		if nodes := d.nodesOf(ss.Service); len(nodes) > 0 {
			s.LastNodes = nodes
		}
	} else {
		d.recordServiceStart(*s)
	}

	d.addEvent(kind, ss.Service, 0, "", "")
	return nil, nil
}

// ReportListening is what a node has seen of the sockets of one of its containers. Created is that row's.
type ReportListening struct {
	Node      string    `json:"node" level:"22"`
	Service   string    `json:"service"`
	Number    int       `json:"number"`
	Created   uint64    `json:"created"`
	Listening Listening `json:"listening"`
}

// PauseWorker pauses a row ahead of the freeze of its volume, so that the other users keep serving while it finishes
// its work. It resumes with them, or when the operation is aborted.
type PauseWorker struct {
	Row    Row    `json:"row" level:"22"`
	Reason string `json:"reason,omitempty"`
}

func (ReportListening) Kind() Kind { return KindReportListening }
func (PauseWorker) Kind() Kind     { return KindPauseWorker }

func (c ReportListening) apply(d *draft) (any, error) {
	if c.Listening != ListeningNever && c.Listening != ListeningSeen {
		return nil, fmt.Errorf("%w: invalid listening state %q", ErrOutOfRange, truncate(string(c.Listening)))
	}

	row, ok := d.Container(c.Service, c.Number)
	if !ok || row.Created != c.Created || row.Node != c.Node {
		return nil, fmt.Errorf("%w: %s/%d has changed", ErrStale, truncate(c.Service), c.Number)
	}

	s, err := d.editService(c.Service)
	if err != nil || s.Listening == c.Listening || s.Listening == ListeningSeen {
		return nil, err
	}

	s.Listening = c.Listening
	d.Changed = d.index
	return nil, nil
}

func (c PauseWorker) apply(d *draft) (any, error) {
	r, err := d.editRow(c.Row)
	if err != nil {
		return nil, err
	}
	if r.Desired != Running && r.NextNode == "" {
		return nil, fmt.Errorf("%w: %s/%d is already being stopped", ErrStale, r.Service, r.Number)
	}
	if !slices.ContainsFunc(d.RowVolumes(*r), d.awaitsFreeze) {
		return nil, fmt.Errorf("%w: no volume of %s/%d is about to be frozen", ErrStale, r.Service, r.Number)
	}
	if err := d.checkReplicaStop(r.Service, r.Number); err != nil {
		return nil, err
	}

	r.PausedEarly = true
	d.pause(*r, c.Reason)
	return nil, nil
}

// addLastingMarks marks a service that an apply leaves unchanged.
func (d *draft) addLastingMarks(sv Service, added appspec.SpecMarks) {
	marks := sv.Newest().Marks.WithLasting(added)
	if added.Compose && added.SafeDefaults { // ':ro' on a mount that is left out changes no spec
		marks.UnsavedMounts = added.UnsavedMounts
	}
	if marks == sv.Newest().Marks {
		return
	}

	s, _ := d.editService(sv.Name) // it exists
	s.Revisions = slices.Clone(s.Revisions)
	s.Revisions[len(s.Revisions)-1].Marks = marks
	d.updateSize(s)
	d.Changed = d.index
}
