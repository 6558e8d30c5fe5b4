package fsm

import (
	"maps"
	"slices"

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
	}

	d.recordAutomaticRollback(*s, revision)
}
