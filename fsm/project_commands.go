package fsm

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"orch/fsm/appspec"
)

// PutProject creates a project, changes its settings, or isolates it. An isolated project never
// becomes open again.
type PutProject struct {
	Name     string          `json:"name" level:"18"`
	Isolated bool            `json:"isolated,omitempty"`
	Settings ProjectSettings `json:"settings,omitzero"`
	// Base is the Project.Index that the change is based on, or 0 to create the project.
	Base uint64 `json:"base,omitempty"`
	By   string `json:"by,omitempty"`
}

// RemoveProject removes the record of a project that has no services or volumes, its kept variables, and every
// reference to it.
type RemoveProject struct {
	Name string `json:"name" level:"18"`
	By   string `json:"by,omitempty"`
}

// Kind implements Command.
func (PutProject) Kind() Kind    { return KindPutProject }
func (RemoveProject) Kind() Kind { return KindRemoveProject }

func (p PutProject) author() string    { return p.By }
func (r RemoveProject) author() string { return r.By }

func (p PutProject) apply(d *draft) (any, error) {
	old, exists := d.Project(p.Name)
	endsIsolation := old.Isolated && !p.Isolated
	switch {
	case p.Name == "":
		return nil, fmt.Errorf("%w: a project needs a name", ErrOutOfRange)
	case exists && old.Isolated == p.Isolated && old.Settings.Equal(p.Settings):
		return nil, nil
	case exists && p.Base == 0:
		return nil, fmt.Errorf("%w: project %s exists: change it with 'orchctl project set %[2]s', or isolate it with 'orchctl project isolate %[2]s'",
			ErrExists, p.Name)
	case !exists && p.Base != 0:
		return nil, fmt.Errorf("%w: %q", ErrNoSuchProject, p.Name)
	case old.Index != p.Base || endsIsolation:
		return nil, fmt.Errorf("%w: project %s", ErrStale, p.Name)
	}

	if err := d.checkPreviewSettings(old, p.Settings.Previews); err != nil {
		return nil, err
	}

	record, err := d.editProject(p.Name)
	if err != nil {
		return nil, err
	}

	record.Settings, record.Index = p.Settings, d.index

	kind := "project-changed"
	if p.Isolated && !old.Isolated {
		kind = "project-isolated"
		d.isolate(record)
	}
	if !exists {
		kind = "project-created"
	}
	d.addProjectEvent(kind, p.Name)
	return nil, nil
}

// isolate isolates a project, which keeps the names of what it has.
func (d *draft) isolate(p *Project) {
	p.KeptVolumes = d.ProjectVolumes(p.Name)
	for _, sv := range d.ProjectServices(p.Name) {
		d.keepServiceName(p, sv.Name)
	}
	p.Isolated = true
	p.define(p.OutsideNames)
	d.markContainersToMove(p.Name)
}

// markContainersToMove makes the leader replace a project's containers, one after another.
func (d *draft) markContainersToMove(project string) {
	d.Containers = slices.Clone(d.Containers)
	for i := range d.Containers {
		if sv, _ := d.Service(d.Containers[i].Service); sv.Spec.Project == project {
			d.Containers[i].OnDefaultNetwork = true
		}
	}
}

// keepServiceName reserves the name of an isolated project's service, unless it is a separated one.
func (d *draft) keepServiceName(p *Project, name string) {
	if !hasValue(d.SeparatedNames(p.Name).Services, name) && !slices.Contains(p.KeptServices, name) {
		p.KeptServices = append(slices.Clip(p.KeptServices), name)
	}
}

// keepRestoredNames reserves the names from before the isolation that a restore brings back.
func (d *draft) keepRestoredNames(p *Project, spec appspec.Spec) {
	if !p.PlainNames {
		d.keepServiceName(p, spec.Name)
	}
	for _, v := range spec.Volumes {
		if owner, _ := d.VolumeOwner(v.Name); owner == p.Name && !hasValue(spec.Separated.Volumes, v.Name) && !slices.Contains(p.KeptVolumes, v.Name) {
			p.KeptVolumes = append(slices.Clip(p.KeptVolumes), v.Name)
		}
	}
}

// editProject returns the writable record of a project, and adds an open one if there is none.
func (d *draft) editProject(name string) (*Project, error) {
	if _, ok := d.Project(name); !ok && len(d.Projects) >= MaxProjects {
		// Scripts that apply one project for each branch never remove the records.
		for _, p := range d.Projects {
			if p.PlainNames && p.Settings.IsZero() && d.isUnused(p.Name) {
				d.dropProject(p.Name)
			}
		}
		d.Projects = filter(d.Projects, func(p Project) bool {
			return p.Isolated || !p.Settings.IsZero() || !d.isUnused(p.Name)
		})
		d.dropOrphanedHistories()
		d.dropOrphanedEnv()
		if len(d.Projects) >= MaxProjects {
			return nil, fmt.Errorf("%w: the limit of %d projects is reached: remove one with 'orchctl project rm NAME'", ErrOutOfRange, MaxProjects)
		}
	}
	d.Projects, d.Changed = slices.Clone(d.Projects), d.index
	i, ok := findProject(d.Projects, name)
	if !ok {
		d.Projects = slices.Insert(d.Projects, i, Project{Name: name, Index: d.index, Created: d.index})
	}
	return &d.Projects[i], nil
}

// addExistingProjects creates the records when the cluster reaches ProjectLevel.
func (d *draft) addExistingProjects() {
	add := func(project string, names []string) {
		if project == "" {
			return
		}
		if p, err := d.editProject(project); err == nil { // beyond the limit, the next apply adds it
			p.Upgraded = d.Stamp
			p.define(names)
		}
	}
	for _, sv := range d.Services {
		add(sv.Spec.Project, sv.Spec.OwnNames())
	}
	for _, r := range d.Volumes {
		add(r.Project, nil)
	}
}

func (d *draft) addProjectEvent(kind, project string) {
	d.appendEvent(Event{Kind: kind, Project: project, Reason: project})
}

func (r RemoveProject) apply(d *draft) (any, error) {
	p, ok := d.Project(r.Name)
	if !ok {
		return nil, fmt.Errorf("%w: %q", ErrNoSuchProject, r.Name)
	}
	if err := cmp.Or(d.checkRemovableProject(p), d.checkProjectEmpty(r.Name)); err != nil {
		return nil, err
	}
	d.dropProject(r.Name)
	d.addProjectEvent("project-removed", r.Name)
	return nil, nil
}

// dropProject removes a record and every reference to it.
func (d *draft) dropProject(name string) {
	p, _ := d.Project(name)
	d.dropProjectRecord(name)
	d.Separated = filter(d.Separated, func(p SeparatedProject) bool { return p.Project != name })
	d.dropImageNames(func(n ProjectImageName) bool { return n.Project == name })
	d.syncImages()
	if p.Preview.NameWasListed {
		return
	}
	for _, entry := range []string{name, appspec.PreviewsPrefix + name} {
		d.dropFromSharedWith(entry)
		d.dropFromGrants(entry)
	}
}

// isUnused reports whether the record of a project may go without 'project rm'.
func (s *State) isUnused(project string) bool {
	return s.checkProjectEmpty(project) == nil && !s.isReferenced(project) && len(s.ProjectKeptEnv(project)) == 0
}

// isReferenced reports whether a grant or a shared_with names a project or its previews, or it has a rehearsal.
// Only 'project rm' may then remove its record, so that no later project inherits the access.
func (s *State) isReferenced(project string) bool {
	hasUsers := len(s.Trust.UsersOf(project)) > 0
	return hasUsers || len(s.rehearsals(project)) > 0 || slices.ContainsFunc(s.Services, func(sv Service) bool {
		return slices.Contains(sv.Spec.SharedWith, project) || slices.Contains(sv.Spec.SharedWith, appspec.PreviewsPrefix+project)
	})
}

func (d *draft) dropProjectRecord(name string) {
	d.Projects = filter(d.Projects, func(p Project) bool { return p.Name != name })
	d.dropOrphanedHistories()
	d.dropOrphanedEnv()
}

// checkProjectEmpty returns an error that lists what a project still has, or nil.
func (s *State) checkProjectEmpty(project string) error {
	var services []string
	for _, sv := range s.ProjectServices(project) {
		services = append(services, sv.Name)
	}
	if len(services) > 0 {
		return fmt.Errorf("%w: project %s still has the services %s: remove them with 'orchctl down -p %[2]s'",
			ErrProjectConflict, project, strings.Join(services, ", "))
	}
	if volumes := s.ProjectVolumes(project); len(volumes) > 0 {
		return fmt.Errorf("%w: project %s still has the volumes %s: delete them and their data with 'orchctl volume rm NAME'",
			ErrProjectConflict, project, strings.Join(volumes, ", "))
	}
	return nil
}

// dropFromSharedWith edits the newest revisions in place. The older ones do not matter, because a
// rollback keeps the current list.
func (d *draft) dropFromSharedWith(project string) {
	d.Services = slices.Clone(d.Services)
	for i := range d.Services {
		if s := &d.Services[i]; slices.Contains(s.Spec.SharedWith, project) {
			s.Spec.SharedWith = filter(s.Spec.SharedWith, func(other string) bool { return other != project })
			s.Revisions, s.Index = slices.Clone(s.Revisions), d.index
			s.Revisions[len(s.Revisions)-1].Spec = s.Spec
			d.updateSize(s)
		}
	}
}

// DefineNames records the names that a project's file defines, including those of services that it
// does not start. It adds the project if there is no record.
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
	// IsolateNew makes the project an isolated one with Project.PlainNames if it is new, instead of an open one.
	IsolateNew bool `json:"isolate_new,omitempty" level:"23"`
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
	if n.IsolateNew {
		if err := d.addIsolatedProject(n.Project); err != nil {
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
