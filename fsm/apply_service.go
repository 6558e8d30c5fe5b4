package fsm

import (
	"fmt"
	"slices"
)

// apply does not validate the spec, because validation rules may change between releases and the
// meaning of a log must not. Proposers validate it.
func (c PutService) apply(d *draft) (any, error) {
	if c.Spec.Name == "" {
		return nil, fmt.Errorf("%w: a service needs a name", ErrOutOfRange)
	}
	i, ok := findService(d.Services, c.Spec.Name)
	if !ok {
		if err := d.CheckRoutes(c.Spec); err != nil && !c.Shadowed {
			return nil, err
		}
		if err := d.VolumeConflict(c.Spec, c.DataFrom); err != nil {
			return nil, err
		}
		s := Service{Name: c.Spec.Name, Index: d.index, Turn: d.TurnFloor, Stopped: c.Stopped}
		if d.AtLevel() >= 2 {
			s.Added = d.Stamp
		}
		d.addRevision(&s, c.newRevision(Revision{}))
		d.Services = slices.Insert(slices.Clone(d.Services), i, s)
		d.assignAddresses()
		d.syncImages()
		d.addEvent("service-added", s.Name, 0, "", s.Spec.Image+hostChangeSuffix(Spec{}, s.Spec))
		d.declareVolumes(c.Spec, c.DataFrom)
		d.recordSeparated(c.Spec)
		return nil, nil
	}
	old := d.Services[i]
	same := sameSpec(old.Spec, c.Spec) && !old.Newest().Retagged(c.Spec, c.image()) && (c.Restart == "" || old.hasRestart(c.Restart))
	if !old.Removing && same {
		return nil, nil
	}
	if c.Seen != 0 && old.Index > c.Seen {
		return nil, fmt.Errorf("%w: service %s", ErrStale, old.Name)
	}
	if newest := old.Newest().Number; c.Base != 0 && c.Base != newest {
		return nil, fmt.Errorf("%w: service %s is at revision %d, but the change is based on revision %d", ErrStale, old.Name, newest, c.Base)
	}
	if err := d.CheckRoutes(c.Spec); err != nil && !c.Shadowed {
		return nil, err
	}
	if err := d.VolumeConflict(c.Spec, c.DataFrom); err != nil {
		return nil, err
	}
	d.Services = slices.Clone(d.Services)
	s := &d.Services[i]
	s.Index, s.Removing, s.Stopped = d.index, false, s.Stopped && !s.Removing || c.Stopped && s.Removing
	if !same {
		d.addRevision(s, d.withBeforeFrom(old, c.newRevision(old.Newest())))
	}
	d.syncImages()
	d.addEvent("service-changed", s.Name, 0, "", fmt.Sprintf("revision %d: %s%s", s.Newest().Number, s.Spec.Image, hostChangeSuffix(old.Spec, s.Spec)))
	d.declareVolumes(c.Spec, c.DataFrom)
	d.recordSeparated(c.Spec)
	return nil, nil
}

func (c RemoveService) apply(d *draft) (any, error) {
	s, err := d.editService(c.Name)
	if err != nil || s.Removing {
		return nil, err
	}
	s.Removing, s.Index = true, d.index
	d.addEvent("service-removing", c.Name, 0, "", "")
	d.removeServiceIfEmpty(c.Name)
	return nil, nil
}

func (c ManualScale) apply(d *draft) (any, error) {
	s, err := d.editService(c.Service)
	if err != nil {
		return nil, err
	}
	sc := s.Spec.Scale
	if c.Count != 0 && (c.Count < sc.Min || c.Count > sc.Max) {
		return nil, fmt.Errorf("%w: invalid number of replicas %d: %s allows %d to %d; choose a number in that range, or change scale.min or scale.max and apply the file", ErrOutOfRange, c.Count, c.Service, sc.Min, sc.Max)
	}
	if s.Manual == c.Count {
		return nil, nil
	}
	s.Manual, s.Index = c.Count, d.index
	if c.Count == 0 {
		d.addEvent("scale-auto", c.Service, 0, "", "")
		return nil, nil
	}
	d.addEvent("scale-by-hand", c.Service, 0, "", fmt.Sprintf("%d containers", c.Count))
	return nil, nil
}

func (c Decide) apply(d *draft) (any, error) {
	s, err := d.editService(c.Service)
	if err != nil {
		return nil, err
	}
	if s.Index > c.Seen {
		return nil, fmt.Errorf("%w: service %s", ErrStale, c.Service)
	}
	if c.Decision.Desired < 0 {
		return nil, fmt.Errorf("%w: invalid number of replicas %d", ErrOutOfRange, c.Decision.Desired)
	}
	s.Decision, s.Index = c.Decision, d.index
	s.Decision.Reason = truncate(s.Decision.Reason)
	d.addEvent("scaled", c.Service, 0, "", s.Decision.Reason)
	return nil, nil
}
