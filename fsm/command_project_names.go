package fsm

import (
	"fmt"
	"maps"
	"slices"

	"orch/fsm/appspec"
)

// DefineNames records the names that a project's file defines, including those of services that it
// does not start. It adds an open project if there is no record.
type DefineNames struct {
	Project string   `json:"project" level:"18"`
	Names   []string `json:"names,omitempty"`
	// Complete means that the file is the whole project, which gives up the names that it lacks.
	Complete bool   `json:"complete,omitempty"`
	By       string `json:"by,omitempty"`
	// Deletable adds volumes to Project.DeletableVolumes (true), or removes them (false).
	Deletable map[string]bool `json:"deletable,omitempty"`
	// Volumes are names in the file of new volumes of an isolated project. It reserves their
	// PROJECT-NAME, so that it can import data before a service mounts them.
	Volumes []string `json:"volumes,omitempty"`
	// Originals replace the entries of Project.OriginalNames that have the same kind and name.
	Originals []OriginalName `json:"originals,omitempty" level:"23"`
}

// Kind implements Command.
func (DefineNames) Kind() Kind { return KindDefineNames }

func (n DefineNames) author() string { return n.By }

func (n DefineNames) apply(d *draft) (any, error) {
	if n.Project == "" || max(len(n.Names), len(n.Deletable), len(n.Volumes)) > MaxProjectNames {
		return nil, fmt.Errorf("%w: expected a project and at most %d names, got %d", ErrOutOfRange, MaxProjectNames, max(len(n.Names), len(n.Deletable), len(n.Volumes)))
	}
	for _, o := range n.Originals {
		if err := o.Validate(); err != nil {
			return nil, err
		}
	}
	if err := n.reserveVolumes(d); err != nil {
		return nil, err
	}

	old, existed := d.Project(n.Project)
	changed := d.Changed
	p, err := d.editProject(n.Project)
	if err != nil {
		return nil, err
	}

	if n.Complete {
		inFile := func(name string) bool { return slices.Contains(n.Names, name) || d.hasOwnName(p.Name, name) }
		p.Names, p.OutsideNames = filter(p.Names, inFile), filter(p.OutsideNames, inFile)
	}

	for _, name := range n.Names {
		switch {
		case slices.Contains(p.Names, name):
		case !d.ledOutsideAtUpgrade(*p, name) || len(p.OutsideNames) >= MaxProjectNames:
			p.define([]string{name})
		case !slices.Contains(p.OutsideNames, name):
			p.OutsideNames = append(slices.Clip(p.OutsideNames), name)
		}
	}

	for _, name := range slices.Sorted(maps.Keys(n.Deletable)) {
		owner, owned := d.VolumeOwner(name)
		ownedByOther := owned && owner != p.Name
		switch {
		case !n.Deletable[name] || ownedByOther:
			p.DeletableVolumes = filter(p.DeletableVolumes, func(other string) bool { return other != name })
		case !slices.Contains(p.DeletableVolumes, name):
			p.DeletableVolumes = appendName(p.DeletableVolumes, name)
		}
	}

	p.recordOriginals(n.Originals)

	sameNames := slices.Equal(old.Names, p.Names) && slices.Equal(old.OutsideNames, p.OutsideNames)
	sameOriginals := slices.Equal(old.OriginalNames, p.OriginalNames)
	if existed && sameNames && sameOriginals && slices.Equal(old.DeletableVolumes, p.DeletableVolumes) {
		d.Changed = changed // every apply sends this command
	}

	return nil, nil
}

func (n DefineNames) reserveVolumes(d *draft) error {
	if len(n.Volumes) > 0 && !d.IsIsolated(n.Project) {
		return fmt.Errorf("%w: project %s is not isolated, so it cannot reserve the names of volumes", ErrProjectConflict, n.Project)
	}
	spec, known := appspec.Spec{Project: n.Project, Separated: appspec.Separated{Volumes: map[string]string{}}}, d.SeparatedNames(n.Project).Volumes
	for _, name := range n.Volumes {
		if known[name] == "" {
			spec.Separated.Volumes[name] = SeparatedName(n.Project, name, 0)
		}
	}
	if err := d.checkNewNamesFree(spec); err != nil {
		return err
	}
	d.recordSeparated(spec)
	return nil
}

func (s *State) hasOwnName(project, name string) bool {
	return slices.ContainsFunc(s.Services, func(sv Service) bool {
		return sv.Spec.Project == project && slices.Contains(sv.Spec.OwnNames(), name)
	})
}

// ledOutsideAtUpgrade reports whether containers may have relied on a name of another project since
// before the upgrade, which must not cut that connection.
func (s *State) ledOutsideAtUpgrade(p Project, name string) bool {
	sv, ok := s.serviceNamed(appspec.Spec{Project: p.Name, Separated: s.SeparatedNames(p.Name)}, name)
	if !ok || p.Isolated || sv.Spec.Project == p.Name {
		return false
	}
	return p.Upgraded != 0 && sv.createdAt() <= p.Upgraded
}
