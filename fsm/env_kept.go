package fsm

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"orch/fsm/appspec"
)

// KeptEnv has the variables that a project keeps for an absent service: one that was removed, or has not been
// applied yet. They move into Spec.EnvSet when it is applied, so a variable is always in one of the two places.
type KeptEnv struct {
	Project string `json:"project"`
	// Service is the name that the values are sealed for. It is not reserved, so another project may have it.
	Service    string                         `json:"service"`
	NameInFile string                         `json:"name_in_file"`
	Variables  map[string]appspec.SetVariable `json:"variables"`
	// Index is the last index that changed it, and Size what it counts for in Usage.
	Index uint64 `json:"index,omitempty"`
	Size  int    `json:"size,omitempty"`
}

// Spec returns a spec with only these variables, which can be sealed and unsealed like any other.
func (k KeptEnv) Spec() appspec.Spec {
	return appspec.Spec{Name: k.Service, Project: k.Project, EnvSet: k.Variables}
}

// Names returns the sorted names of the variables.
func (k KeptEnv) Names() []string { return sortedKeys(k.Variables) }

func (k KeptEnv) compare(other KeptEnv) int {
	return cmp.Or(cmp.Compare(k.Project, other.Project), cmp.Compare(k.Service, other.Service))
}

// ProjectKeptEnv returns the variables of a project's absent services. The caller must not modify them.
func (s *State) ProjectKeptEnv(project string) []KeptEnv {
	first, _ := slices.BinarySearchFunc(s.KeptEnv, KeptEnv{Project: project}, KeptEnv.compare)
	end := first
	for end < len(s.KeptEnv) && s.KeptEnv[end].Project == project {
		end++
	}
	return s.KeptEnv[first:end:end]
}

// FindKeptEnv finds a service's kept variables by its name in the cluster, or else by that in the file. If it has
// none, the result has only the names.
func (s *State) FindKeptEnv(project, service, nameInFile string) (KeptEnv, bool) {
	all := s.ProjectKeptEnv(project)
	i := slices.IndexFunc(all, func(k KeptEnv) bool { return k.Service == service })
	if i < 0 {
		i = slices.IndexFunc(all, func(k KeptEnv) bool { return k.NameInFile == nameInFile })
	}
	if i < 0 {
		return KeptEnv{Project: project, Service: service, NameInFile: nameInFile}, false
	}
	return all[i], true
}

// PresentService finds a service like FindKeptEnv, among those of a project that are not being removed.
func (s *State) PresentService(project, service, nameInFile string) (Service, bool) {
	for _, name := range []string{service, s.SeparatedNames(project).Services[nameInFile], nameInFile} {
		sv, exists := s.Service(name)
		isMeant := name == service || sv.Spec.NameInFile() == nameInFile
		if exists && isMeant && !sv.Removing && sv.Spec.Project == project {
			return sv, true
		}
	}
	return Service{}, false
}

// ReturningEnv returns the kept variables that a service gets if this spec is applied.
func (s *State) ReturningEnv(spec appspec.Spec) (KeptEnv, bool) {
	if _, present := s.PresentService(spec.Project, spec.Name, ""); present {
		return KeptEnv{}, false
	}
	return s.FindKeptEnv(spec.Project, spec.Name, spec.NameInFile())
}

// putKeptEnv stores a record, or removes it if it has no variables.
func (d *draft) putKeptEnv(k KeptEnv) {
	d.KeptEnv = filter(d.KeptEnv, func(old KeptEnv) bool { return old.compare(k) != 0 })
	d.Changed = d.index
	if len(k.Variables) == 0 {
		return
	}
	k.Index, k.Size = d.index, encodedSize(k.Variables)
	i, _ := slices.BinarySearchFunc(d.KeptEnv, k, KeptEnv.compare)
	d.KeptEnv = slices.Insert(slices.Clip(d.KeptEnv), i, k)
}

// keepEnv gives the variables of a service that is being removed to its project.
func (d *draft) keepEnv(spec appspec.Spec) {
	if d.KeepsEnv(spec.Project) && len(spec.EnvSet) > 0 {
		d.putKeptEnv(KeptEnv{Project: spec.Project, Service: spec.Name, NameInFile: spec.NameInFile(),
			Variables: spec.EnvSet})
	}
}

// KeepsEnv reports whether the variables of a project outlive their services.
func (s *State) KeepsEnv(project string) bool {
	p, exists := s.Project(project)
	return s.AtLevel() >= IntegrityLevel && exists && !p.Preview.Rehearsal && !p.Preview.Removing
}

// takeEnvSet returns the variables that a command gives its service, and removes them from the kept ones. old is the
// service so far.
func (d *draft) takeEnvSet(p PutService, old Service) (map[string]appspec.SetVariable, error) {
	own := d.ownEnvSet(p, old)
	kept, returns := d.ReturningEnv(p.Spec)
	isIgnored := p.IfAbsent && old.Name != ""
	if !returns || isIgnored {
		return own, nil
	}

	variables, ok := kept.sealedFor(p.Spec)
	if !ok && p.Shadowed {
		return own, nil // they stay kept
	}
	if !ok {
		return nil, fmt.Errorf("%w: the variables of service %s", ErrStale, kept.NameInFile)
	}

	for _, name := range sortedKeys(own) {
		if v, isKept := variables[name]; isKept && v.Value != own[name].Value && !p.Shadowed {
			return nil, fmt.Errorf("%w: service %s has the variable %q, and project %s keeps another value for it: "+
				"remove one of them with 'orchctl env unset'", ErrProjectConflict, p.Spec.Name, name, kept.Project)
		}
		variables[name] = own[name]
	}

	kept.Variables = nil
	d.putKeptEnv(kept)
	return variables, nil
}

// ownEnvSet returns the variables of a service apart from the kept ones. Only a restore and a rehearsal bring their
// own, because a SetEnv may have come after the request.
func (s *State) ownEnvSet(p PutService, old Service) map[string]appspec.SetVariable {
	isRehearsed := s.IsRehearsal(p.Spec.Project) && (old.Name == "" || old.Removing)
	switch {
	case p.Shadowed || isRehearsed:
		return p.Spec.EnvSet
	case !old.Removing:
		return old.Spec.EnvSet
	case s.AtLevel() < IntegrityLevel:
		return p.Spec.EnvSet
	}
	return nil
}

// sealedFor returns a copy of the variables for a spec. If the service returns under another name, the proposer has
// sealed them again into the spec. ok is false if they have changed since.
func (k KeptEnv) sealedFor(spec appspec.Spec) (variables map[string]appspec.SetVariable, ok bool) {
	variables = maps.Clone(k.Variables)
	if k.Service == spec.Name {
		return variables, true
	}
	for name, v := range k.Variables {
		resealed, exists := spec.EnvSet[name]
		if !exists || resealed.At != v.At {
			return nil, false
		}
		variables[name] = resealed
	}
	return variables, true
}

func (d *draft) dropOrphanedEnv() {
	d.keepEnvOfProjects(func(project string) bool { _, exists := d.Project(project); return exists })
}

// MissingKeptEnv returns those of some saved variables that their service does not have, with any value. The error
// says why a restore cannot add them.
func (s *State) MissingKeptEnv(saved KeptEnv) (KeptEnv, error) {
	kept, _ := s.FindKeptEnv(saved.Project, saved.Service, saved.NameInFile)
	sv, present := s.PresentService(saved.Project, saved.Service, saved.NameInFile)
	current := kept.Variables
	if present {
		current = sv.Spec.EnvSet
	}

	saved.Variables = maps.Clone(saved.Variables)
	maps.DeleteFunc(saved.Variables, func(name string, _ appspec.SetVariable) bool {
		_, has := current[name]
		return has
	})

	switch {
	case len(saved.Variables) == 0:
	case present:
		return saved, fmt.Errorf("%w: service %s has been applied since: set them with 'orchctl env set', or "+
			"remove it and restore again", ErrProjectConflict, sv.Name)
	case kept.Service != saved.Service:
		return saved, fmt.Errorf("%w: the service is called %s now: set them with 'orchctl env set'",
			ErrProjectConflict, kept.Service)
	}

	return saved, nil
}

// checkKeptEnv checks that the records are sorted, and that each belongs to an absent service of a project.
func checkKeptEnv(s *State) error {
	for i, k := range s.KeptEnv {
		_, hasProject := s.Project(k.Project)
		_, present := s.PresentService(k.Project, k.Service, "")
		outOfOrder := i > 0 && s.KeptEnv[i-1].compare(k) >= 0
		if !hasProject || present || outOfOrder {
			return fmt.Errorf("the kept variables of %q are out of order, or not of an absent service of project %q",
				k.Service, k.Project)
		}
	}
	return nil
}
