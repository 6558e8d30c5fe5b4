package fsm

import (
	"slices"
	"strings"

	"orch/fsm/appspec"
)

// MaxProjectNames limits Project.Names and Project.DeletableVolumes. Beyond it, the oldest are dropped.
const MaxProjectNames = 512

// appendName returns a copy of names with one more, and without the oldest if they are too many.
func appendName(names []string, name string) []string {
	return append(slices.Clip(names[max(0, len(names)+1-MaxProjectNames):]), name)
}

// define adds names that must not lead outside the project.
func (p *Project) define(names []string) {
	for _, name := range names {
		if !slices.Contains(p.Names, name) {
			p.Names = appendName(p.Names, name)
		}
	}
	p.OutsideNames = filter(p.OutsideNames, func(name string) bool { return !slices.Contains(names, name) })
}

// recordProject updates the records for a spec that has passed checkOwnership. old is the spec that
// it replaces.
func (d *draft) recordProject(old, spec appspec.Spec, restored bool) error {
	if d.AtLevel() < ProjectLevel {
		return nil
	}

	former, adopted := d.Project(old.Project)
	adopted = adopted && old.Project != spec.Project
	if adopted { // its other services go on using these names
		p, _ := d.editProject(former.Name) // it exists
		p.Names = filter(p.Names, func(name string) bool { return !slices.Contains(old.OwnNames(), name) })
	}

	if spec.Project == "" {
		return nil
	}

	p, err := d.editProject(spec.Project)
	if err != nil {
		return err
	}

	p.define(spec.OwnNames())
	if p.Isolated && restored {
		d.keepRestoredNames(p, spec)
	}

	if adopted && len(d.ProjectServices(former.Name)) == 0 {
		if p.Settings.IsZero() {
			p.Settings, p.Index = former.Settings, d.index
		}
		p.Upgraded = max(p.Upgraded, former.Upgraded)
		p.define(former.Names)
		if d.isUnused(former.Name) {
			d.dropProjectRecord(former.Name)
		}
	}

	return nil
}

// WithProjectNames returns a spec with the separated names that apply in its containers. Specs of an
// isolated project do not list them, so that a new service does not replace the others' containers.
func (s *State) WithProjectNames(spec appspec.Spec) appspec.Spec {
	if s.IsIsolated(spec.Project) {
		spec.Separated.Services = s.SeparatedNames(spec.Project).Services
	}
	return spec
}

// NameStaysInside reports whether a name must not lead from a project's containers to another
// project, because the project's own file defines it.
func (s *State) NameStaysInside(project, name string) bool {
	p, _ := s.Project(project)
	short, _, _ := strings.Cut(name, ".")
	if service, _, isReplica := parseReplicaName(short); isReplica && slices.Contains(p.Names, service) {
		_, isService := s.Service(name)
		return !isService || slices.Contains(p.Names, name)
	}
	return slices.Contains(p.Names, name)
}
