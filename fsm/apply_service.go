package fsm

import (
	"cmp"
	"fmt"
	"slices"
)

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
	var err error
	if p.Spec.EnvSet, err = d.takeEnvSet(p, old); err != nil {
		return nil, err
	}
	if _, err := p.put(d); err != nil {
		return nil, err
	}
	sv, _ := d.Service(p.Spec.Name)
	if sv.Index != d.index {
		d.recordNoChange(p.Spec, p.Deployment)
		return nil, nil
	}
	if !old.Removing && old.Spec.Project != p.Spec.Project {
		d.dropEnvUndoOf(old.Spec)
	}
	command := CommandApply
	if p.Restart != "" && sameSpec(old.Spec, p.Spec) && sameImage(old.Newest(), sv.Newest()) {
		command = CommandRestart
	}
	d.recordChange(sv, d.requestOf(p.Deployment, p.Spec.Project, command, p.Why))
	return nil, nil
}

func (p PutService) put(d *draft) (any, error) {
	i, ok := findService(d.Services, p.Spec.Name)
	if !ok {
		if err := d.CheckConflicts(p); err != nil {
			return nil, err
		}
		d.reserveVolumes(p)
		d.usePreview(p.Spec.Project)
		s := Service{Name: p.Spec.Name, Index: d.index, Turn: d.TurnFloor, Stopped: p.Stopped, StartPending: p.StartPending}
		if p.Manual > 0 {
			s.Manual = min(max(p.Manual, p.Spec.Scale.Min), p.Spec.Scale.Max)
		}
		if d.AtLevel() >= 2 {
			s.Added = d.Stamp
		}
		s.RolledBackImages = p.RolledBackImages
		d.addRevision(&s, p.newRevision(Revision{}))
		d.Services = slices.Insert(slices.Clone(d.Services), i, s)
		d.assignAddresses()
		d.syncImages()
		d.addEvent("service-added", s.Name, 0, "", s.Spec.Image+hostChangeSuffix(Spec{}, s.Spec))
		d.declareVolumes(p.Spec, p.DataFrom, nil)
		d.recordSeparated(p.Spec)
		return nil, d.recordProject(Spec{}, p.Spec, p.Shadowed)
	}
	old := d.Services[i]
	same := sameSpec(old.Spec, p.Spec) && !old.Newest().Retagged(p.Spec, p.image()) && (p.Restart == "" || old.hasRestart(p.Restart))
	same = same && !d.StoppedByRollback(old)
	if p.IfAbsent || (same && !old.Removing) {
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
		r.TookKeptEnv = d.AtLevel() >= IntegrityLevel && !p.Shadowed && !sameEnvSet(old.Spec, p.Spec)
		d.addRevision(s, r)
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
	if p.Shadowed && s.PublicAPI.Enabled && p.Spec.publishes(httpsPort) { // only a service's port can be shadowed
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

func (m ManualScale) apply(d *draft) (any, error) {
	s, err := d.editService(m.Service)
	if err != nil {
		return nil, err
	}
	sc := s.Spec.Scale
	if m.Count != 0 && (m.Count < sc.Min || m.Count > sc.Max) {
		return nil, fmt.Errorf("%w: invalid number of replicas %d: %s allows %d to %d; choose a number in that range, or change scale.min or scale.max and apply the file",
			ErrOutOfRange, m.Count, m.Service, sc.Min, sc.Max)
	}
	if s.Manual == m.Count {
		return nil, nil
	}
	s.Manual, s.Index = m.Count, d.index
	if m.Count == 0 {
		d.addEvent("scale-auto", m.Service, 0, "", "")
		return nil, nil
	}
	d.addEvent("scale-by-hand", m.Service, 0, "", fmt.Sprintf("%d containers", m.Count))
	return nil, nil
}

func (de Decide) apply(d *draft) (any, error) {
	s, err := d.editService(de.Service)
	if err != nil {
		return nil, err
	}
	if s.Index > de.Seen {
		return nil, fmt.Errorf("%w: service %s", ErrStale, de.Service)
	}
	if de.Decision.Desired < 0 {
		return nil, fmt.Errorf("%w: invalid number of replicas %d", ErrOutOfRange, de.Decision.Desired)
	}
	s.Decision, s.Index = de.Decision, d.index
	s.Decision.Reason = truncate(s.Decision.Reason)
	d.assignReplicaAddresses()
	d.addEvent("scaled", de.Service, 0, "", s.Decision.Reason)
	return nil, nil
}
