package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"orch/fsm/appspec"
)

// SharedUse is a host, a volume or a host path that a spec begins to use although another project has it.
type SharedUse struct {
	Kind string `json:"kind"` // "route", "volume", "path" or SharedCertificate
	Name string `json:"name"`
	// Project is the other project, or "" for services that have none.
	Project string `json:"project"`
	// NeedsShare is set if either project is isolated, and for a path; see PutService.Share.
	NeedsShare bool `json:"needs_share,omitempty"`
}

func (u SharedUse) String() string { return u.describe(describeProject(u.Project)) }

func (u SharedUse) describe(owner string) string {
	if u.Kind == SharedCertificate {
		return fmt.Sprintf("host %s, with the key of its certificate, belongs to %s", u.Name, owner)
	}
	if u.Kind == "route" {
		return fmt.Sprintf("route %s is on a host that %s serves", u.Name, owner)
	}
	if u.Kind == "path" {
		return fmt.Sprintf("host path %s is also written to by %s", u.Name, owner)
	}
	return fmt.Sprintf("volume %s belongs to %s", u.Name, owner)
}

// describeOwner names the project that has what a command needs. A preview is often someone else's, and
// nothing in its name shows that it is one.
func (s *State) describeOwner(project string) string {
	if p, _ := s.Project(project); p.IsPreview() {
		return p.Preview.Describe()
	}
	return describeProject(project)
}

func describeProject(project string) string {
	if project == "" {
		return "an application without a project"
	}
	return "project " + project
}

// SharedUses lists what a spec would begin to share with other projects.
func (s *State) SharedUses(spec appspec.Spec) (uses []SharedUse) {
	seen := map[SharedUse]bool{}
	add := func(kind, name, project string) {
		use := SharedUse{kind, name, project, s.IsIsolated(project) || s.IsIsolated(spec.Project)}
		if kind == "path" {
			use.NeedsShare = s.AtLevel() >= SafeDefaultsLevel
		}
		if !seen[use] {
			seen[use] = true
			uses = append(uses, use)
		}
	}

	old, _ := s.Service(spec.Name)
	had := setOf(old.Spec.NormalRoutes())
	for _, r := range spec.NormalRoutes() {
		if old.Name == "" || old.Removing || !had[r] {
			for _, project := range s.otherHostUsers(spec, r.Host) {
				add("route", r.String(), project)
			}
		}
	}

	for _, v := range spec.Volumes {
		if _, mounted := old.Spec.Volume(v.Name); mounted {
			continue
		}
		if owners := s.VolumeProjects(v.Name); !slices.Contains(owners, spec.Project) {
			for _, project := range owners {
				add("volume", v.Name, project)
			}
		}
	}

	for _, m := range spec.Mounts {
		if old.Removing || !old.Spec.WritesBelow(m.Source) {
			for _, project := range s.otherPathWriters(spec, m) {
				add("path", m.Source, project)
			}
		}
	}

	s.certificateUses(spec, add)
	return uses
}

// otherPathWriters returns the other projects that may write to the same files as a mount. A service that is being
// removed does not count, so that a path can pass from one project to another.
func (s *State) otherPathWriters(spec appspec.Spec, m appspec.Mount) (projects []string) {
	for i := range s.Services {
		other := &s.Services[i]
		isOthers := other.Name != spec.Name && other.Spec.Project != spec.Project
		if isOthers && !other.Removing && slices.ContainsFunc(other.Spec.Mounts, m.SharesWrites) {
			projects = append(projects, other.Spec.Project)
		}
	}
	return projects
}

// otherHostUsers returns the other projects that serve some requests for a host. A service without
// hosts only gets what no host claims, so it shares only with its like.
func (s *State) otherHostUsers(spec appspec.Spec, host string) (projects []string) {
	for i := range s.Services {
		other := &s.Services[i]
		if other.Name == spec.Name || other.Removing || other.Spec.Project == spec.Project || !other.Spec.Public() {
			continue
		}

		// An admin has chosen the domain of a preview, so a wildcard above it is no accident.
		wildcards := !s.IsPreview(spec.Project) && !s.IsPreview(other.Spec.Project)
		overlaps := func(theirs string) bool {
			theirs = appspec.NormalHost(theirs)
			if theirs == host {
				return true
			}
			return wildcards && (hostCovers(theirs, host) || hostCovers(host, theirs))
		}
		if slices.ContainsFunc(other.Spec.Names(), overlaps) {
			projects = append(projects, other.Spec.Project)
		}
	}

	return projects
}

// VolumeProjects returns the projects that mount a volume, or else the one that had it last or has
// reserved its name. The empty project stands for services that have none.
func (s *State) VolumeProjects(name string) (projects []string) {
	add := func(project string) {
		if !slices.Contains(projects, project) {
			projects = append(projects, project)
		}
	}
	for i := range s.Services {
		if _, mounts := s.Services[i].Spec.Volume(name); mounts {
			add(s.Services[i].Spec.Project)
		}
	}
	if owner, ok := s.VolumeOwner(name); ok && (owner != "" || len(projects) == 0) {
		add(owner)
	}
	return projects
}

// VolumeOwner returns the project that a volume belongs to, whichever others mount it. ok is false
// for an unknown volume, and for data that was imported under a new name and not mounted yet.
func (s *State) VolumeOwner(name string) (project string, ok bool) {
	for _, p := range s.Separated {
		if s.IsIsolated(p.Project) && hasValue(p.Names.Volumes, name) {
			return p.Project, true
		}
	}

	for _, p := range s.Projects {
		if slices.Contains(p.KeptVolumes, name) {
			return p.Name, true
		}
	}

	for _, r := range s.Volumes {
		if r.Name() == name && (r.Project != "" || !r.IsImported()) {
			return r.Project, true
		}
	}

	users := State{Services: filter(s.Services, func(sv Service) bool {
		_, mounts := sv.Spec.Volume(name)
		return mounts
	})}
	for _, sv := range users.ByAge() { // a directory on each node has no record
		if !s.IsIsolated(sv.Spec.Project) {
			return sv.Spec.Project, true
		}
		ok = true // it was shared with an isolated project, whose own volumes are reserved
	}

	return "", ok
}

// reserveVolumes gives an isolated project the volumes that a command names for it or is the first to
// create. It must run before the service is stored. In a restore, the data exist before the services.
func (d *draft) reserveVolumes(p PutService) {
	if !d.IsIsolated(p.Spec.Project) {
		return
	}
	d.recordSeparated(p.Spec)
	record, _ := d.editProject(p.Spec.Project) // it exists
	for _, v := range p.Spec.Volumes {
		if _, owned := d.VolumeOwner(v.Name); owned {
			continue
		}

		hasOwnData := p.Shadowed || d.claimsRestored(p, v.Name) || d.isTakenOverBy(p.Spec.Project, v.Name)
		if hasOwnData || record.PlainNames || len(d.DataLocations(v.Name)) == 0 {
			record.KeptVolumes = append(slices.Clip(record.KeptVolumes), v.Name)
		}
	}
}

// ProjectVolumes returns the sorted names of the volumes that belong to a project, and that are
// mounted or have data.
func (s *State) ProjectVolumes(project string) []string {
	var names []string
	for _, sv := range s.ProjectServices(project) {
		for _, v := range sv.Spec.Volumes {
			names = append(names, v.Name)
		}
	}

	for _, r := range s.Volumes {
		if r.Project == project {
			names = append(names, r.Name())
		}
	}

	record, _ := s.Project(project)
	reserved := slices.Clone(record.KeptVolumes)
	for _, name := range s.SeparatedNames(project).Volumes {
		reserved = append(reserved, name)
	}

	names = append(names, filter(reserved, func(name string) bool { return len(s.DataLocations(name)) > 0 })...)
	slices.Sort(names)
	return filter(slices.Compact(names), func(name string) bool { owner, ok := s.VolumeOwner(name); return ok && owner == project })
}

// checkOwnership refuses a command that would take something from another project.
func (s *State) checkOwnership(p PutService) error {
	if s.AtLevel() < ProjectLevel {
		return nil
	}
	if err := cmp.Or(s.checkServiceOwner(p), s.checkPreviewRules(p.Spec)); err != nil {
		return err
	}
	if p.Shadowed && !s.IsPreview(p.Spec.Project) {
		return nil
	}
	if err := s.checkIsolatedNames(p); err != nil {
		return err
	}

	for _, use := range s.SharedUses(p.Spec) {
		taken := use.describe(s.describeOwner(use.Project))
		own := use.Kind == "volume" && slices.Contains(p.OwnVolumes, use.Name)
		switch {
		case use.Kind == "path" && use.NeedsShare && !p.Share:
			return fmt.Errorf("%w: %s: use another path or a volume, mount it read-only, "+
				"or allow it with 'orchctl apply --share'", ErrProjectConflict, taken)
		case own && use.NeedsShare:
			return fmt.Errorf("%w: %s: give the volume another name in the file", ErrProjectConflict, taken)
		case own && p.KeepProject:
			return fmt.Errorf("%w: %s: apply the file again, with --separate or --adopt", ErrProjectConflict, taken)
		case use.NeedsShare && (!p.Share || s.IsPreview(p.Spec.Project)):
			return fmt.Errorf("%w: %s, and isolated projects share nothing by accident: use another, or allow it with 'orchctl apply --share' as an unscoped user",
				ErrProjectConflict, taken)
		}
	}

	return nil
}

func (s *State) checkServiceOwner(p PutService) error {
	spec := p.Spec
	old, exists := s.Service(spec.Name)
	owner, taken := old.Spec.Project, exists
	for _, other := range s.Separated { // a name stays reserved, because containers have its address
		if !taken && s.IsIsolated(other.Project) && hasValue(other.Names.Services, spec.Name) {
			owner, taken = other.Project, true
		}
	}

	for _, other := range s.Projects {
		if !taken && slices.Contains(other.KeptServices, spec.Name) {
			owner, taken = other.Name, true
		}
	}

	switch {
	case !taken || owner == spec.Project:
	case s.IsIsolated(owner) || s.IsIsolated(spec.Project):
		return fmt.Errorf("%w: the name %s belongs to %s, and services cannot move from or into an isolated project: rename the service in the file",
			ErrProjectConflict, spec.Name, s.describeOwner(owner))
	case p.KeepProject && owner != "" && !old.Removing:
		return fmt.Errorf("%w: service %s belongs to project %s: apply the file again, with --separate or --adopt", ErrProjectConflict, spec.Name, owner)
	}

	return nil
}

// checkIsolatedNames requires that what is new in an isolated project is called PROJECT-NAME, unless the
// project has PlainNames.
func (s *State) checkIsolatedNames(p PutService) error {
	spec := p.Spec
	if !s.IsIsolated(spec.Project) {
		return nil
	}

	refuse := func(kind, name, nameInFile, advice string) error {
		return fmt.Errorf("%w: project %s is isolated, so its %s %s must be called %s: %s",
			ErrProjectConflict, spec.Project, kind, name, SeparatedName(spec.Project, nameInFile, 0), advice)
	}

	const applyAgain = "apply the project's file again, with the current orchctl"
	known := s.SeparatedNames(spec.Project)
	for _, names := range []struct {
		kind       string
		now, known map[string]string
	}{{"service", spec.Separated.Services, known.Services}, {"volume", spec.Separated.Volumes, known.Volumes}} {
		for _, plain := range sortedKeys(names.now) {
			if name := names.now[plain]; name != names.known[plain] && name != SeparatedName(spec.Project, plain, 0) {
				return refuse(names.kind, name, plain, applyAgain)
			}
		}
	}

	if s.hasPlainNames(spec.Project) {
		return s.checkNewNamesFree(spec)
	}

	old, exists := s.Service(spec.Name)
	if record, _ := s.Project(spec.Project); !exists && spec.NameInFile() == spec.Name && !slices.Contains(record.KeptServices, spec.Name) {
		return refuse("service", spec.Name, spec.Name, applyAgain)
	}

	for _, v := range spec.Volumes {
		_, mounted := old.Spec.Volume(v.Name)
		if mounted || p.Share || hasValue(spec.Separated.Volumes, v.Name) {
			continue
		}
		if len(s.VolumeProjects(v.Name)) == 0 && !s.claimsRestored(p, v.Name) {
			return refuse("volume", v.Name, v.Name, "if it is not an external volume, "+applyAgain+"; otherwise allow it with 'orchctl apply --share' as an unscoped user")
		}
	}

	return s.checkNewNamesFree(spec)
}

// checkNewNamesFree refuses a spec of an isolated project that would reserve another project's name.
func (s *State) checkNewNamesFree(spec appspec.Spec) error {
	for _, plain := range sortedKeys(spec.Separated.Services) {
		if err := s.checkServiceOwner(PutService{Spec: appspec.Spec{Name: spec.Separated.Services[plain], Project: spec.Project}}); err != nil {
			return err
		}
	}
	for _, plain := range sortedKeys(spec.Separated.Volumes) {
		name := spec.Separated.Volumes[plain]
		owner, taken := s.VolumeOwner(name)
		ownedByOther := taken && owner != spec.Project
		// A preview takes no data without an owner either, because its removal would delete them.
		unavailable := ownedByOther || (s.IsPreview(spec.Project) && s.hasVolumeData(name))
		if unavailable && s.SeparatedNames(spec.Project).Volumes[plain] != name {
			return fmt.Errorf("%w: volume %s would be called %s, which belongs to %s: give the volume another name in the file",
				ErrProjectConflict, plain, name, s.describeOwner(owner))
		}
	}
	return nil
}

// withCurrentProject returns the spec of a rollback, which undoes neither an adoption nor a change of
// shared_with. Networks return with their revision, because a wrong one may be why the update has failed.
func (s *State) withCurrentProject(current, target appspec.Spec) appspec.Spec {
	if s.AtLevel() >= ProjectLevel {
		target.Project, target.SharedWith = current.Project, current.SharedWith
	}
	return target
}

// checkRollbackShares refuses a rollback that would use what another project has taken since.
func (s *State) checkRollbackShares(target appspec.Spec, to uint64) error {
	for _, use := range s.SharedUses(target) {
		if use.NeedsShare {
			return fmt.Errorf("%w: cannot roll back to revision %d, because its %s: 'orchctl get %s --revision %[2]d' prints the file to apply",
				ErrProjectConflict, to, use.describe(s.describeOwner(use.Project)), target.Name)
		}
	}
	return nil
}
