package scope

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"orch/fsm"
	"orch/fsm/appspec"
)

// ErrForbidden means that the caller lacks permission.
var ErrForbidden = errors.New("permission denied")

func forbidden(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrForbidden, fmt.Sprintf(format, args...))
}

// CheckCommand returns why the scope does not allow a command, or nil. It does not check the role.
func (a Access) CheckCommand(c fsm.Command) error {
	switch c := c.(type) {
	case fsm.PutService:
		return a.checkPut(c)
	case fsm.SetEnv:
		return a.checkSetEnv(c)
	case fsm.DropKeptEnv:
		return a.CheckProject(c.Project)
	case fsm.RollBack:
		return a.CheckRollback(c.Service, c.To)
	case fsm.RollBackProject:
		return a.checkProjectRollback(c.Project, c.To)
	case fsm.BeginDataRollback: // its volumes are the project's alone, or the state machine refuses
		return a.checkProjectRollback(c.Project, c.To)
	case fsm.SetAtomicDeadline:
		return a.CheckProject(c.Project)
	case fsm.BeginCheckpoint:
		return a.CheckProject(c.Project)
	case fsm.RemoveService:
		return a.CheckService(c.Name)
	case fsm.ManualScale:
		return a.CheckService(c.Service)
	case fsm.StopService:
		return a.CheckService(c.Service)
	case fsm.RequestJob:
		return a.CheckService(c.Service)
	case fsm.DefineNames:
		return cmp.Or(a.CheckProject(c.Project), a.checkReservedVolumes(c))
	case fsm.PutPreview:
		if c.Rehearsal {
			return a.CheckProject(c.Parent)
		}
		return a.CheckPreviewsOf(c.Parent)
	case fsm.RemovePreview:
		if a.full.IsRehearsal(fsm.PreviewProject(c.Parent, c.Name)) {
			return a.CheckProject(c.Parent)
		}
		return a.CheckPreviewsOf(c.Parent)
	case fsm.LockProject:
		return a.CheckLock(c.Project)
	case fsm.UnlockProject:
		return a.CheckLock(c.Project)
	case fsm.KeepImage:
		return cmp.Or(a.CheckProject(c.Project), CheckImageName(c.Name))
	case fsm.RequestStandbyCheck:
		return a.CheckVolume(c.Key)
	case fsm.RequestStandby:
		return a.CheckVolume(c.Key)
	case fsm.CopyPreviewData:
		return a.CheckProject(c.Project)
	case fsm.RestoreOpenedBackup: // its backups are the parent's, or the state machine refuses
		return a.CheckProject(c.Project)
	case fsm.RequestVerification:
		return a.CheckVolume(c.Key)
	case fsm.MoveVolume:
		return a.checkVolumeChange(c.Key)
	case fsm.RemoveVolume:
		return a.checkVolumeChange(c.Key)
	case fsm.AcceptVolume:
		return a.checkVolumeChange(c.Key)
	case fsm.ImportVolume:
		return a.checkVolumeChange(c.Key)
	case fsm.BeginRestore:
		return a.CheckRestore(c.Volumes)
	case fsm.AbortRestore:
		if _, ok := a.View.ActiveRestore(c.ID); ok {
			return nil
		}
	}

	return forbidden("a user who is scoped to %s may not make this change", a.projects)
}

// CheckProject refuses a project outside the scope, whether or not it exists.
func (a Access) CheckProject(name string) error {
	first, _, _ := strings.Cut(string(a.projects), " ")
	if parent, ok := strings.CutPrefix(first, appspec.PreviewsPrefix); ok {
		first = fsm.PreviewProject(parent, "NAME") + " for a preview that exists, or run 'orchctl preview up NAME'"
	}
	switch {
	case a.projects == "":
		return forbidden("your access has changed during this request: ask an admin for a new grant")
	case name == "":
		return forbidden("you are scoped to %s, and this names no project: add -p %s", a.projects, first)
	case !a.covers(name):
		return forbidden("you are scoped to %s, and this is for project %.80s: add -p %s", a.projects, name, first)
	}
	return nil
}

// CheckPreviewsOf refuses a project whose previews are outside the scope, whether or not it exists.
func (a Access) CheckPreviewsOf(parent string) error {
	if a.projects.HasPreviewsOf(parent) {
		return nil
	}
	return forbidden("you are scoped to %s, and this is for the previews of project %.80s: name the parent with -p", a.projects, parent)
}

// CheckLock refuses the fsm.ApplyLock of a project or a preview outside the scope.
func (a Access) CheckLock(name string) error {
	if parent, _, isPreview := strings.Cut(name, "/"); isPreview {
		return a.CheckPreviewsOf(parent)
	}
	return a.CheckProject(name)
}

// CheckService treats another project's service like one that does not exist.
func (a Access) CheckService(name string) error {
	if !a.HasService(name) {
		return fmt.Errorf("%w: %.80q in %s", fsm.ErrNoSuchService, name, a.projects)
	}
	return nil
}

// CheckExec refuses a command in a service whose containers may mount a host path, or have another's key.
func (a Access) CheckExec(service string) error {
	if err := a.CheckService(service); err != nil {
		return err
	}
	sv, _ := a.View.Service(service)
	next, _ := a.View.RevisionToPlace(sv)
	for _, r := range sv.Revisions {
		inUse := r.Number == sv.Newest().Number || r.Number == next.Number ||
			slices.ContainsFunc(a.View.Containers, func(c fsm.Container) bool { return c.Service == service && c.Build == r.Build })
		if inUse && len(r.Spec.Mounts) > 0 {
			return forbidden("service %s mounts the host path %s, so a command in its containers needs an unscoped user", service, r.Spec.Mounts[0].Source)
		}
	}
	return a.checkHeldKeys(service)
}

// CheckVolume treats another project's volume like one that does not exist.
func (a Access) CheckVolume(key string) error {
	if !a.OwnsVolume(key) {
		return fmt.Errorf("%w: %.80q in %s", fsm.ErrNoSuchVolume, key, a.projects)
	}
	return nil
}

// checkVolumeChange refuses a change that would stop another project's containers, or replace their data.
func (a Access) checkVolumeChange(key string) error {
	if err := a.CheckVolume(key); err != nil {
		return err
	}
	keys := []string{key}
	for _, r := range a.full.VolumeGroup(key) {
		keys = append(keys, r.Key)
	}
	if !all(keys, func(key string) bool { return all(a.full.VolumeProjects(volumeName(key)), a.covers) }) {
		return forbidden("volume %s, or one that is mounted with it, is shared with another project: ask an unscoped user", key)
	}
	return nil
}

// CheckRestore allows a restore only from and into the scope's volumes.
func (a Access) CheckRestore(volumes []fsm.RestoredVolume) error {
	for _, v := range volumes {
		if !a.OwnsVolume(v.Key) {
			return forbidden("volume %s would not belong to %s: restore without --as, or ask an unscoped user", v.Key, a.projects)
		}
		if err := cmp.Or(a.CheckVolume(v.From.Key), a.checkVolumeChange(v.Key)); err != nil {
			return err
		}
	}
	return nil
}

func (a Access) checkPut(c fsm.PutService) error {
	if c.Share || c.Shadowed {
		return ErrShare
	}
	if old, ok := a.View.Service(c.Spec.Name); ok && !old.Removing && c.Restart != "" && reflect.DeepEqual(old.Spec, c.Spec) {
		return nil // a restart keeps whatever an unscoped user has applied
	}
	if err := a.CheckSpec(c.Spec); err != nil {
		return err
	}

	if a.full.CheckConflicts(c) == nil {
		if p, _ := a.full.Project(c.Spec.Project); p.PlainNames { // only the view requires the prefix
			return a.View.CheckConflicts(c)
		}
		return nil
	}
	return cmp.Or(a.View.CheckConflicts(c), a.errTaken(c.Spec)) // the state machine's error might name another project
}

// checkSetEnv refuses a service that the scope could not apply, because a variable can change what it runs.
func (a Access) checkSetEnv(c fsm.SetEnv) error {
	for _, change := range c.Services {
		err := a.CheckProject(change.Project)
		if change.Project == "" { // the service is not absent
			sv, _ := a.View.Service(change.Service)
			err = cmp.Or(a.CheckService(change.Service), a.CheckSpec(sv.Spec))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// CheckRollback refuses a revision that the scope could not apply now.
func (a Access) CheckRollback(service string, to uint64) error {
	if err := a.CheckService(service); err != nil {
		return err
	}
	sv, _ := a.View.Service(service)
	i := slices.IndexFunc(sv.Revisions, func(r fsm.Revision) bool { return r.Number == to })
	if i < 0 {
		return fmt.Errorf("%w: service %s has no revision %d; run 'orchctl history %[2]s' to list its revisions", fsm.ErrOutOfRange, service, to)
	}
	target := a.full.WithCurrentBackups(sv.Revisions[i].Spec)
	target.Project = sv.Spec.Project
	if err := a.CheckSpec(target); err != nil {
		return fmt.Errorf("cannot roll back to revision %d: %w", to, err)
	}
	return nil
}

// checkProjectRollback applies CheckRollback to each service that returns to another revision.
func (a Access) checkProjectRollback(project string, to uint64) error {
	err := a.CheckProject(project)
	target, _ := a.full.History(project).Deployment(to)
	steps, _ := a.full.RollbackSteps(project, target) // the state machine refuses with these errors
	for _, step := range steps.Return {
		err = cmp.Or(err, a.CheckRollback(step.Service, step.To))
	}
	return err
}
