package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"orch/fsm/appspec"
)

// addIsolatedProject adds the record of a project that nobody has created by name, unless there is one.
func (d *draft) addIsolatedProject(name string) error {
	if _, exists := d.Project(name); exists || name == "" {
		return nil
	}

	p, err := d.editProject(name)
	if err != nil {
		return err
	}
	p.Isolated, p.PlainNames = true, true
	d.addProjectEvent("project-created", name)
	return nil
}

// hasPlainNames reports whether a project exists and has Project.PlainNames.
func (s *State) hasPlainNames(project string) bool {
	p, _ := s.Project(project)
	return p.PlainNames
}

// CurrentProjectName returns the project that a name in a network's label stands for. That is another one only for
// the containers that have yet to leave the network of an adopted project.
func (s *State) CurrentProjectName(name string) string {
	if _, exists := s.Project(name); exists || name == "" {
		return name
	}
	if i := slices.IndexFunc(s.Projects, func(p Project) bool { return p.FormerName == name }); i >= 0 {
		return s.Projects[i].Name
	}
	return name
}

// AdoptProject gives the isolated project From a new name. It keeps all that it has, under the same names in the
// cluster. The leader then moves its containers to the network of the new name.
type AdoptProject struct {
	Name string `json:"name" level:"23"`
	From string `json:"from"`
	By   string `json:"by,omitempty"`
}

// Kind implements Command.
func (AdoptProject) Kind() Kind { return KindAdoptProject }

func (c AdoptProject) author() string { return c.By }

func (c AdoptProject) apply(d *draft) (any, error) {
	if d.CurrentProjectName(c.From) == c.Name && c.From != c.Name {
		return nil, nil
	}
	if err := c.check(&d.State); err != nil {
		return nil, err
	}

	record, _ := d.Project(c.From)
	record.Name, record.FormerName = c.Name, c.From
	record.Index = d.index
	record.OriginalNames = filter(record.OriginalNames, func(o OriginalName) bool { return o.Kind != OriginalProject })

	d.dropProjectRecord(c.Name)
	d.Projects = append(filter(d.Projects, func(p Project) bool { return p.Name != c.From }), record)
	slices.SortFunc(d.Projects, func(a, b Project) int { return cmp.Compare(a.Name, b.Name) })
	d.Changed = d.index

	c.renameInServices(d)
	c.renameInRecords(d)
	d.markContainersToMove(c.Name)
	d.appendEvent(Event{Kind: "project-changed", Project: c.Name, Reason: c.Name + ": adopted project " + c.From})
	return nil, nil
}

func (c AdoptProject) check(s *State) error {
	former, exists := s.Project(c.From)
	if !exists {
		return fmt.Errorf("%w: %q", ErrNoSuchProject, truncate(c.From))
	}
	if !appspec.ValidProjectName(c.Name) {
		return fmt.Errorf("%w: project %.80q: expected %s", ErrOutOfRange, c.Name, appspec.ExpectedProjectName)
	}

	refuse := func(reason string) error {
		return fmt.Errorf("%w: project %s cannot be adopted, because %s: to update it, apply the file with '-p %[2]s'",
			ErrProjectConflict, c.From, reason)
	}
	hasPreviews := len(s.Previews(c.From))+len(s.rehearsals(c.From)) > 0
	isLocked := slices.ContainsFunc(s.ApplyLocks, func(l ApplyLock) bool {
		return l.Project == c.From && l.Expires > s.Stamp
	})
	switch {
	case !former.Isolated || former.IsPreview():
		return refuse("it is open, or a preview")
	case hasPreviews || len(s.Trust.UsersOf(c.From)) > 0:
		return refuse("it has previews or scoped users, which depend on its name")
	case isLocked:
		return refuse("another command is changing it")
	case s.IsPreview(c.Name) || !s.isReplaceable(c.Name):
		return refuse("project " + c.Name + " already has services, volumes, variables, settings, previews or users")
	}
	return s.CheckNoDataRollback(c.From)
}

// isReplaceable reports whether nothing is lost with the record of a project, which need not exist.
func (s *State) isReplaceable(project string) bool {
	p, _ := s.Project(project)
	isEmpty := s.checkProjectEmpty(project) == nil && len(s.ProjectKeptEnv(project)) == 0
	return isEmpty && p.Settings.IsZero() && len(s.Trust.UsersOf(project))+len(s.rehearsals(project)) == 0
}

func (c AdoptProject) rename(project *string) {
	if *project == c.From {
		*project = c.Name
	}
}

// renameInServices edits the revisions in place, so that rollbacks keep working, and so that the project may still
// call what was shared with it.
func (c AdoptProject) renameInServices(d *draft) {
	renameIn := func(spec *appspec.Spec) {
		c.rename(&spec.Project)
		if slices.Contains(spec.SharedWith, c.From) {
			isEither := func(project string) bool { return project == c.From || project == c.Name }
			spec.SharedWith = append(slices.DeleteFunc(slices.Clone(spec.SharedWith), isEither), c.Name)
		}
	}

	d.Services = slices.Clone(d.Services)
	for i := range d.Services {
		s := &d.Services[i]
		if s.Spec.Project != c.From && !slices.Contains(s.Spec.SharedWith, c.From) {
			continue
		}

		s.Revisions, s.Index = slices.Clone(s.Revisions), d.index
		renameIn(&s.Spec)
		for j := range s.Revisions {
			renameIn(&s.Revisions[j].Spec)
		}
		d.updateSize(s)
	}
}

func (c AdoptProject) renameInRecords(d *draft) {
	d.Separated = filter(d.Separated, func(p SeparatedProject) bool { return p.Project != c.Name })
	d.Separated = renameSorted(c, d.Separated, func(p *SeparatedProject) *string { return &p.Project })
	d.Histories = renameSorted(c, d.Histories, func(h *ProjectHistory) *string { return &h.Project })
	d.KeptEnv = renameSorted(c, d.KeptEnv, func(k *KeptEnv) *string { return &k.Project })
	d.EnvUndos = renameSorted(c, d.EnvUndos, func(u *EnvUndo) *string { return &u.Project })

	d.Volumes = slices.Clone(d.Volumes)
	for i := range d.Volumes {
		c.rename(&d.Volumes[i].Project)
		c.rename(&d.Volumes[i].TakeOver.Project)
	}

	d.dropImageNames(func(n ProjectImageName) bool { return n.Project == c.Name }) // it copies each list
	for _, image := range d.Images {
		for i := range image.ProjectNames {
			c.rename(&image.ProjectNames[i].Project)
		}
	}
	d.syncImages()
}

// renameSorted returns a copy of a list that is sorted by project, with the new name.
func renameSorted[T any](c AdoptProject, list []T, project func(*T) *string) []T {
	list = slices.Clone(list)
	for i := range list {
		c.rename(project(&list[i]))
	}
	slices.SortStableFunc(list, func(a, b T) int { return cmp.Compare(*project(&a), *project(&b)) })
	return list
}
