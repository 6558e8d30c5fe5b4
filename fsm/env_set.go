package fsm

import (
	"maps"
	"slices"
)

// SetVariable is an environment variable that 'orchctl env set' has given a service.
type SetVariable struct {
	Value string `json:"value"` // always stored sealed
	By    string `json:"by,omitempty"`
	At    int64  `json:"at,omitempty"` // timestamp, ms
	// Attachment is set if the value is the URL of an attached database. It is no part of the containers.
	Attachment Attachment `json:"attachment,omitzero" level:"19"`
}

// Environment returns all variables of a spec's containers. Those that a command has set win over the file's.
func (s Spec) Environment() map[string]string {
	env := map[string]string{}
	maps.Copy(env, s.Env)
	maps.Copy(env, s.SecretEnv)
	for name, v := range s.EnvSet {
		env[name] = v.Value
	}
	return env
}

// envSetValues returns EnvSet with nothing but the values.
func (s Spec) envSetValues() map[string]SetVariable {
	values := maps.Clone(s.EnvSet)
	for name, v := range values {
		values[name] = SetVariable{Value: v.Value}
	}
	return values
}

func sameEnvSet(a, b Spec) bool { return maps.Equal(a.envSetValues(), b.envSetValues()) }

// isPastBefore reports whether the newest revision has a before command that it no longer waits for.
func (sv Service) isPastBefore() bool { return len(sv.Spec.Before) > 0 && !sv.NeedsBeforeTask() }

// rollbackBuild returns the build and the BeforeFrom of a rollback to a revision. The rollback keeps the variables
// that were set since, so that revision's containers may not do.
func (sv Service) rollbackBuild(to Revision, spec Spec) (build, beforeFrom uint64) {
	newest := sv.Newest()
	switch {
	case sameEnvSet(to.Spec, spec), to.Spec.RunOnce, to.Spec.MayComplete() && sv.Completed():
		return to.Build, to.BeforeFrom
	case SameContainers(sv.Spec, spec) && sameEnvSet(newest.Spec, spec) && sameImage(newest, to):
		return newest.Build, to.TaskID()
	}
	return newest.Number + 1, to.TaskID()
}

// differsOnlyInEnvSet reports whether nothing but 'orchctl env' separates two revisions.
func differsOnlyInEnvSet(a, b Revision) bool {
	spec := a.Spec
	spec.EnvSet = b.Spec.EnvSet
	isRestart := sameEnvSet(a.Spec, b.Spec) && a.TaskID() != b.TaskID() // a set and its unset keep the TaskID
	return !isRestart && sameSpec(spec, b.Spec) && sameImage(a, b)
}

// variablesSource returns the revision whose variables a service gets when it returns to another after a failure.
// Those from before the release that has failed stay, even if they have never run, because they may be the only copy.
func (s *State) variablesSource(sv Service, to Revision) Revision {
	if s.AtLevel() < IntegrityLevel {
		return to
	}
	for _, r := range slices.Backward(sv.Revisions) {
		if r.Number > to.Number && (r.TookKeptEnv || !s.hasCodeOf(sv, r)) {
			return r
		}
	}
	return to
}

// undoSetEnv returns the other services of a SetEnv to their earlier values once it has failed in one, so
// that a project does not go on with two values of a password.
func (d *draft) undoSetEnv(failed Service, b RollBack) {
	last := d.History(failed.Spec.Project).Current()
	own, _ := last.Service(failed.Name)
	if last.Request.Command != CommandEnv || own.Rollout != b.Left || !own.Changed || failed.Stopped {
		return
	}
	d.undoKeptEnv(failed.Spec.Project, last.Request.ID)
	entries := slices.Clip(last.Services)
	for _, sv := range d.ProjectServices(failed.Spec.Project) {
		if sv.StartPending && sv.Newest().Restart == last.Request.ID && d.AtLevel() >= IntegrityLevel {
			entries = append(entries, changedEntry(sv)) // the deployment does not list it
		}
	}
	for _, entry := range entries {
		sv, _ := d.Service(entry.Name)
		i := slices.IndexFunc(sv.Revisions, func(r Revision) bool { return r.Number == entry.Rollout-1 })
		if !entry.Changed || sv.Removing || sv.Newest().Number != entry.Rollout || i < 0 {
			continue
		}
		earlier, skipsBefore := sv.Revisions[i], sv.isPastBefore()
		variables := sv.Spec.envSetAfterFailure(earlier.Spec)
		if maps.Equal(variables, sv.Spec.EnvSet) {
			continue
		}
		s, _ := d.editService(entry.Name)
		s.Spec.EnvSet = variables
		d.rollBack(s, RollBack{Service: entry.Name, Left: entry.Rollout, To: earlier.Number, Failed: true,
			By: b.By, Reason: "the new variables failed in service " + failed.Name + ": " + b.Reason}, earlier)
		s, _ = d.editService(entry.Name)
		s.Revisions = slices.Clone(s.Revisions)
		r := &s.Revisions[len(s.Revisions)-1]
		r.SkipsBefore = skipsBefore
		if earlier.Outcome != Good && earlier.From == 0 {
			r.From = 0 // an unfinished update goes on: its before command runs, and its failure rolls it back
		}
		d.recordAutomaticRollback(*s, entry.Rollout)
	}
}
