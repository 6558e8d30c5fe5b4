package fsm

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"orch/fsm/appspec"
)

// isPastBefore reports whether the newest revision has a before command that it no longer waits for.
func (sv Service) isPastBefore() bool { return len(sv.Spec.Before) > 0 && !sv.NeedsBeforeTask() }

// rollbackBuild returns the build and the BeforeFrom of a rollback to a revision. The rollback keeps the variables
// that were set since, so that revision's containers may not do.
func (sv Service) rollbackBuild(to Revision, spec appspec.Spec) (build, beforeFrom uint64) {
	newest := sv.Newest()
	switch {
	case appspec.SameEnvSet(to.Spec, spec), to.Spec.RunOnce, to.Spec.MayComplete() && sv.Completed():
		return to.Build, to.BeforeFrom
	case appspec.SameContainers(sv.Spec, spec) && appspec.SameEnvSet(newest.Spec, spec) && sameImage(newest, to):
		return newest.Build, to.TaskID()
	}
	return newest.Number + 1, to.TaskID()
}

// differsOnlyInEnvSet reports whether nothing but 'orchctl env' separates two revisions.
func differsOnlyInEnvSet(a, b Revision) bool {
	spec := a.Spec
	spec.EnvSet = b.Spec.EnvSet
	isRestart := appspec.SameEnvSet(a.Spec, b.Spec) && a.TaskID() != b.TaskID() // a set and its unset keep the TaskID
	return !isRestart && appspec.SameSpec(spec, b.Spec) && sameImage(a, b)
}

// variablesSource returns the revision whose variables a service gets when a failed rollout returns it to target.
//
// Variables that were set between target and the failed release are kept, even if no container has run with them,
// because the state may have their only copy. Below IntegrityLevel, the service gets the variables of target.
func (s *State) variablesSource(sv Service, target Revision) Revision {
	if s.AtLevel() < IntegrityLevel {
		return target
	}

	for _, r := range slices.Backward(sv.Revisions) {
		if r.Number <= target.Number {
			continue
		}
		if r.TookKeptEnv {
			return r // the project had these variables before the release
		}

		belongsToFailedRelease := s.hasCodeOf(sv, r)
		if !belongsToFailedRelease {
			return r
		}
	}
	return target
}

// undoSetEnv returns the other services of a SetEnv to their earlier values once it has failed in one, so
// that a project does not go on with two values of a password.
func (d *draft) undoSetEnv(failed Service, rollback RollBack) {
	project := failed.Spec.Project
	deployment := d.History(project).Current()
	own, _ := deployment.Service(failed.Name)
	failedInSetEnv := deployment.Request.Command == CommandEnv && own.Changed && own.Rollout == rollback.Left
	if !failedInSetEnv || failed.Stopped {
		return
	}

	d.undoKeptEnv(project, deployment.Request.ID)

	entries := slices.Clip(deployment.Services)
	for _, sv := range d.ProjectServices(project) {
		if sv.StartPending && sv.Newest().Restart == deployment.Request.ID && d.AtLevel() >= IntegrityLevel {
			entries = append(entries, changedEntry(sv)) // the deployment does not list it
		}
	}

	reason := "the new variables failed in service " + failed.Name + ": " + rollback.Reason
	for _, entry := range entries {
		if entry.Changed {
			d.undoEnvRevision(entry.Name, entry.Rollout, rollback.By, reason)
		}
	}
}

// undoEnvRevision rolls back the revision that a SetEnv has added to a service, if it is still the newest.
func (d *draft) undoEnvRevision(service string, revision uint64, by, reason string) {
	sv, _ := d.Service(service)
	i := slices.IndexFunc(sv.Revisions, func(r Revision) bool { return r.Number == revision-1 })
	if sv.Removing || sv.Newest().Number != revision || i < 0 {
		return
	}

	earlier := sv.Revisions[i]
	skipsBefore := sv.isPastBefore()
	variables := sv.Spec.EnvSetAfterFailure(earlier.Spec)
	if maps.Equal(variables, sv.Spec.EnvSet) {
		return
	}

	s, _ := d.editService(service)
	s.Spec.EnvSet = variables
	rollback := RollBack{Service: service, Left: revision, To: earlier.Number, Failed: true, By: by, Reason: reason}
	d.rollBack(s, rollback, earlier)

	s, _ = d.editService(service)
	s.Revisions = slices.Clone(s.Revisions)
	added := &s.Revisions[len(s.Revisions)-1]
	added.SkipsBefore = skipsBefore
	if earlier.Outcome != Good && earlier.From == 0 {
		added.From = 0 // an unfinished update goes on: its before command runs, and its failure rolls it back
		added.Migrations = earlier.Migrations
	}

	d.recordAutomaticRollback(*s, revision)
}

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

// EnvUndo has what the last SetEnv of a project has replaced, for 'orchctl env rollback'. Revisions would not do,
// because they are dropped, and an absent service has none.
type EnvUndo struct {
	Project  string        `json:"project"`
	Request  string        `json:"request,omitempty"`
	Services []ReplacedEnv `json:"services"`
	// Rollback is set if that command was itself an 'env rollback'.
	Rollback bool `json:"rollback,omitempty"`
	// Previous and PreviousRollback are those of the command before. They return if this one fails.
	Previous         []ReplacedEnv `json:"previous,omitempty"`
	PreviousRollback bool          `json:"previous_rollback,omitempty"`
	// Size is what it counts for in Usage.
	Size int `json:"size"`
}

// ReplacedEnv is the part of an EnvUndo for one service.
type ReplacedEnv struct {
	Service    string `json:"service"` // the name that the values are sealed for
	NameInFile string `json:"name_in_file"`
	// Earlier are the variables that were changed or removed, and Added the names of the new ones.
	Earlier map[string]appspec.SetVariable `json:"earlier,omitempty"`
	Added   []string                       `json:"added,omitempty"`
	// NewPasswordOf is the attached database, if any, that got a new URL. It no longer accepts the earlier one.
	NewPasswordOf string `json:"new_password_of,omitempty"`
}

func newReplacedEnv(service, nameInFile string, before, after map[string]appspec.SetVariable) ReplacedEnv {
	r := ReplacedEnv{Service: service, NameInFile: nameInFile, Earlier: maps.Clone(before)}
	for _, name := range sortedKeys(after) {
		old, existed := before[name]
		v := after[name]
		sameAttachment := old.Attachment.Database == v.Attachment.Database &&
			old.Attachment.Driver == v.Attachment.Driver
		switch {
		case !existed:
			r.Added = append(r.Added, name)
		case old == v:
			delete(r.Earlier, name)
		case v.Attachment.Database != "" && sameAttachment && old.Value != v.Value:
			r.NewPasswordOf = v.Attachment.Database
			delete(r.Earlier, name)
		}
	}

	if len(r.Earlier) == 0 {
		r.Earlier = nil // as after a snapshot
	}

	return r
}

func findEnvUndo(list []EnvUndo, project string) (int, bool) {
	return slices.BinarySearchFunc(list, project, func(u EnvUndo, project string) int {
		return strings.Compare(u.Project, project)
	})
}

// EnvUndo returns what the last SetEnv of a project has replaced. There is none from below IntegrityLevel.
func (s *State) EnvUndo(project string) (EnvUndo, bool) {
	if i, ok := findEnvUndo(s.EnvUndos, project); ok {
		return s.EnvUndos[i], true
	}
	return EnvUndo{}, false
}

func (d *draft) recordEnvUndo(project string, c SetEnv, services []ReplacedEnv) {
	if _, exists := d.Project(project); !exists || d.AtLevel() < IntegrityLevel {
		return
	}
	previous, _ := d.EnvUndo(project)
	d.putEnvUndo(EnvUndo{Project: project, Request: truncate(c.Request), Services: services, Rollback: c.Rollback,
		Previous: previous.Services, PreviousRollback: previous.Rollback})
}

// putEnvUndo stores a record, or removes it if it has no services.
func (d *draft) putEnvUndo(undo EnvUndo) {
	d.EnvUndos = filter(d.EnvUndos, func(u EnvUndo) bool { return u.Project != undo.Project })
	if len(undo.Services) == 0 {
		return
	}
	undo.Size = encodedSize(undo)
	i, _ := findEnvUndo(d.EnvUndos, undo.Project)
	d.EnvUndos = slices.Insert(slices.Clip(d.EnvUndos), i, undo)
}

// dropFailedEnvUndo forgets the commands of which an automatic rollback has left nothing to undo.
func (d *draft) dropFailedEnvUndo(project string) {
	hasEffect := func(r ReplacedEnv) bool { return !d.isEnvUndone(project, r) }
	for {
		undo, exists := d.EnvUndo(project)
		if !exists || slices.ContainsFunc(undo.Services, hasEffect) {
			return
		}
		d.putEnvUndo(EnvUndo{Project: project, Services: undo.Previous, Rollback: undo.PreviousRollback})
	}
}

func (s *State) isEnvUndone(project string, r ReplacedEnv) bool {
	kept, _ := s.FindKeptEnv(project, r.Service, r.NameInFile)
	spec := kept.Spec()
	if sv, present := s.PresentService(project, r.Service, r.NameInFile); present {
		spec = sv.Spec
	}
	return r.NewPasswordOf == "" && appspec.SameEnvSet(spec, appspec.Spec{EnvSet: r.undo(spec.EnvSet)})
}

// undo returns a copy of some variables without this change.
func (r ReplacedEnv) undo(current map[string]appspec.SetVariable) map[string]appspec.SetVariable {
	variables := maps.Collect(maps.All(current))
	maps.Copy(variables, r.Earlier)
	for _, name := range r.Added {
		delete(variables, name)
	}
	return variables
}

// dropEnvUndoOf forgets the earlier values of a service that leaves its project, and takes its variables with it.
func (d *draft) dropEnvUndoOf(spec appspec.Spec) {
	undo, exists := d.EnvUndo(spec.Project)
	if !exists {
		return
	}
	stays := func(r ReplacedEnv) bool { return r.NameInFile != spec.NameInFile() }
	undo.Services, undo.Previous = filter(undo.Services, stays), filter(undo.Previous, stays)
	d.putEnvUndo(undo)
}

// undoKeptEnv returns the absent services of a failed SetEnv to their earlier values.
func (d *draft) undoKeptEnv(project, request string) {
	undo, _ := d.EnvUndo(project)
	if undo.Request != request {
		return
	}
	for _, r := range undo.Services {
		kept, _ := d.FindKeptEnv(project, r.Service, r.NameInFile)
		if _, present := d.PresentService(project, r.Service, r.NameInFile); present || kept.Service != r.Service {
			continue
		}
		kept.Variables = r.undo(kept.Variables)
		d.putKeptEnv(kept)
	}
}

// DatabaseRestoreCommand returns the command that returns the database to an RFC 3339 time.
func DatabaseRestoreCommand(a appspec.Attachment, at string) string {
	return "orchctl postgres restore --database " + CommandArgument(a.Database, "NAME") + " --at " + at
}

// CheckAttachment refuses an invalid attachment with ErrOutOfRange.
func CheckAttachment(a appspec.Attachment) error {
	if err := a.Validate(); err != nil {
		return fmt.Errorf("%w: %w", ErrOutOfRange, err)
	}
	return nil
}

// AttachedDatabases returns one attachment for each database of some services, by name.
func AttachedDatabases(services ...Service) []appspec.Attachment {
	var all []appspec.Attachment
	for _, sv := range services {
		for _, v := range sv.Spec.EnvSet {
			if v.Attachment.Database != "" && !sv.Removing {
				all = append(all, v.Attachment)
			}
		}
	}
	slices.SortFunc(all, func(a, b appspec.Attachment) int {
		return cmp.Or(strings.Compare(a.Database, b.Database), strings.Compare(a.RestoreHint, b.RestoreHint),
			strings.Compare(a.Driver, b.Driver))
	})
	return slices.CompactFunc(all, func(a, b appspec.Attachment) bool { return a.Database == b.Database })
}
