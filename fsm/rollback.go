package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"orch/fsm/appspec"
)

// DefaultRollback returns the deployment that a rollback chooses by itself: the latest successful one that
// differs from what runs. While a rollback is rolling out, it is that one's, so that a repeat does not undo it.
func (s *State) DefaultRollback(project string) (Deployment, error) {
	h := s.History(project)
	last := h.Current()
	rollbackUnderWay := last.RollbackType() != NoRollback && last.Result() == Rolling
	// A rollback with data does not count here, unless it was left half restored and so has no undo.
	if rollbackUnderWay && !last.HasUndo() {
		return h.Deployment(last.To)
	}

	d := s.lastDifferent(h, s.runsRevision)
	wasRemoved := func(entry DeployedService) bool { return s.wasRemoved(project, entry) }
	skipped := h.last(func(old Deployment) bool {
		return old.isRollbackCandidate() && slices.ContainsFunc(old.Services, wasRemoved)
	})
	if d.Number == 0 && skipped.Number != 0 {
		return d, fmt.Errorf("%w: project %s differs from deployment %d only by services that were removed since: "+
			"apply the earlier file, or see 'orchctl history -p %[2]s' for --to", ErrOutOfRange, project, skipped.Number)
	}
	if d.Number == 0 {
		return d, fmt.Errorf("%w: project %s has no successful deployment that differs from what runs; "+
			"'orchctl history -p %[2]s' lists those for --to", ErrOutOfRange, project)
	}

	return d, nil
}

// isRollbackCandidate reports whether a rollback may choose d by itself.
func (d Deployment) isRollbackCandidate() bool {
	keepsCode := d.Request.Command == CommandRestart || d.Request.Command == CommandEnv || d.IsRemoval()
	return d.Result() == Good && !keepsCode
}

// lastDifferent returns the latest candidate that differs from what runs by more than removed services, or the zero
// value. runs reports whether a service counts as being at a revision.
func (s *State) lastDifferent(h ProjectHistory, runs func(Service, Revision) bool) Deployment {
	differs := func(entry DeployedService) bool {
		if s.wasRemoved(h.Project, entry) {
			return false
		}
		sv, _ := s.Service(entry.Name)
		target, kept := sv.keptRevision(entry.Revision)
		return !kept || sv.StartPending || !runs(sv, target)
	}
	return h.last(func(d Deployment) bool {
		if !d.isRollbackCandidate() || h.CheckDataKept(d.Number) != nil {
			return false
		}
		return len(s.addedSince(h.Project, d)) > 0 || slices.ContainsFunc(d.Services, differs)
	})
}

// checkTarget refuses a line of the history that no rollback returns to.
func (h ProjectHistory) checkTarget(to Deployment) error {
	if !to.IsRemoval() {
		return nil
	}
	return withObstacle("it only removed services", fmt.Errorf(
		"%w: cannot return to deployment %d, because it is a '%s': choose another from 'orchctl history -p %s'",
		ErrOutOfRange, to.Number, to.Request.Command, h.Project))
}

// RolledBackBy returns the number of the latest rollback that has taken a deployment back, or one of its services.
// It is 0 if there is none.
func (s *State) RolledBackBy(project string, d Deployment) uint64 {
	wentFurtherBack := func(entry DeployedService) bool {
		sv, _ := s.Service(entry.Name)
		r, kept := sv.keptRevision(entry.Rollout)
		had, _ := d.Service(entry.Name)
		return entry.Changed && kept && r.From < had.Revision
	}
	return s.History(project).last(func(later Deployment) bool {
		if later.Number <= d.Number || later.Request.Command != CommandRollback || later.EndedEarly() {
			return false
		}
		if later.To == 0 { // a rollback of single services
			return slices.ContainsFunc(later.Services, wentFurtherBack)
		}
		return later.To < d.Number
	}).Number
}

// RollbackSteps are what it takes to return the services of a project to a deployment.
type RollbackSteps struct {
	Return []RollBack
	// Stop are the services that were added since, and Start those that a rollback has stopped since.
	Stop, Start []string
	// Upgraded are the services in Return whose image may have changed the format of their files.
	Upgraded []string
}

// RollbackSteps returns the steps to a deployment, or why the project cannot return to it.
func (s *State) RollbackSteps(project string, to Deployment) (steps RollbackSteps, err error) {
	refuse := func(reason, detail string) {
		err = cmp.Or(err, withObstacle(reason, fmt.Errorf(
			"%w: cannot return to deployment %d, because %s%s: apply the earlier file instead",
			ErrOutOfRange, to.Number, reason, detail)))
	}

	for _, entry := range to.Services {
		sv, _ := s.Service(entry.Name)
		if s.wasRemoved(project, entry) {
			reason := "service " + entry.Name + " was removed since"
			if s.hasService(project, entry.Name) {
				reason += ", and added again"
			}
			refuse(reason, "")
			continue
		}

		target, kept := sv.keptRevision(entry.Revision)
		if !kept {
			refuse(fmt.Sprintf("revision %d of service %s is no longer kept", entry.Revision, entry.Name), "")
			continue
		}

		if sv.StartPending {
			steps.Start = append(steps.Start, sv.Name)
		}

		unchanged := s.runsRevision(sv, target)
		if s.rollbackLacksImage(sv, target) && (!unchanged || s.hasYetToStart(sv)) {
			refuse(fmt.Sprintf("no node has image %s of service %s any more", target.Spec.Image, sv.Name),
				s.lostImageDetail(target))
		}
		if unchanged {
			continue
		}

		if conflict := s.checkRollBack(sv, target); conflict != nil {
			reason := fmt.Sprintf("revision %d of service %s conflicts with other services", target.Number, sv.Name)
			err = cmp.Or(err, withObstacle(reason, conflict))
		}

		steps.Return = append(steps.Return, RollBack{Service: sv.Name, Left: sv.Newest().Number, To: target.Number})
		if s.mayHaveUpgradedFiles(sv, target) {
			steps.Upgraded = append(steps.Upgraded, sv.Name)
		}
	}

	steps.Stop = s.addedSince(project, to)
	return steps, err
}

// addedSince returns the services that may run, although a deployment did not have them.
func (s *State) addedSince(project string, d Deployment) (names []string) {
	for sv := range s.servicesOf(project) {
		_, listed := d.Service(sv.Name)
		mayRun := !sv.Stopped || sv.Asleep
		if !listed && !sv.Removing && mayRun {
			names = append(names, sv.Name)
		}
	}
	return names
}

// wasRemoved reports whether a deployment's service has left the project since. Another may have its name now.
func (s *State) wasRemoved(project string, entry DeployedService) bool {
	return entry.Revision == 0 || !s.hasService(project, entry.Name)
}

func (s *State) hasService(project, name string) bool {
	sv, _ := s.Service(name)
	return !sv.Removing && sv.Spec.Project == project
}

func (sv Service) keptRevision(number uint64) (Revision, bool) {
	if i := slices.IndexFunc(sv.Revisions, func(r Revision) bool { return r.Number == number }); i >= 0 {
		return sv.Revisions[i], true
	}
	return Revision{}, false
}

// Idle reports whether the project already runs the deployment.
func (r RollbackSteps) Idle() bool { return len(r.Return)+len(r.Stop)+len(r.Start) == 0 }

// runsRevision reports whether a rollback to a revision would change nothing. A restart or a SetEnv since is no
// change.
func (s *State) runsRevision(sv Service, target Revision) bool {
	if !s.hasCodeOf(sv, target) {
		return false
	}
	newest := sv.Newest()
	unprovenRestart := newest.Build != target.Build && newest.Outcome != Good &&
		appspec.SameEnvSet(sv.Spec, target.Spec)
	awaitsRun := sv.Spec.RunOnce && !sv.Completed()
	awaitsMigration := sv.NeedsBeforeTask() || len(s.unmetMigrations(sv)) > 0
	return !unprovenRestart && !awaitsRun && !awaitsMigration
}

// hasCodeOf reports whether a service has the image and the spec that a rollback to a revision would give it.
func (s *State) hasCodeOf(sv Service, target Revision) bool {
	return sameImage(sv.Newest(), target) && appspec.SameSpec(s.RollbackSpec(sv, target), sv.Spec)
}

func (s *State) mayHaveUpgradedFiles(sv Service, target Revision) bool {
	newest := sv.Newest()
	_, oneWriter := s.RequiredVolume(sv.Spec)
	isHealthy := func(row Container) bool { return row.Build == newest.Build && row.IsHealthy() }
	succeeded := sv.BuildWasGood(newest.Build) || slices.ContainsFunc(s.rows(sv.Name), isHealthy)
	return oneWriter && succeeded && !sv.IsOneTime() && !sameImage(newest, target)
}

// CheckDataKept refuses a rollback without data to a deployment whose data a rollback has set aside.
func (h ProjectHistory) CheckDataKept(number uint64) error {
	origin := h.Latest().Number // the data descend from those of this deployment
	for _, d := range slices.Backward(h.Deployments) {
		if !d.RestoresData() || d.Number > origin || d.Number <= number {
			continue
		}
		origin = d.To
		if origin < number {
			return withObstacle(fmt.Sprintf("deployment %d has set its data aside", d.Number),
				fmt.Errorf("%w: deployment %d has set aside the data of deployment %d: add --with-data, "+
					"or apply that one's file so that its migrations run", ErrOutOfRange, d.Number, number))
		}
	}
	return nil
}

// codeRollbackSteps returns the steps of a rollback without data, or why it is refused.
func (s *State) codeRollbackSteps(h ProjectHistory, to Deployment) (RollbackSteps, error) {
	if err := cmp.Or(s.CheckNoDataRollback(h.Project), h.checkTarget(to)); err != nil {
		return RollbackSteps{}, err
	}
	steps, err := s.RollbackSteps(h.Project, to)
	return steps, cmp.Or(err, h.CheckDataKept(to.Number)) // the latter advises --with-data, which needs the code too
}

func (h ProjectHistory) checkLatest(base uint64) error {
	if latest := h.Latest().Number; latest != base {
		return fmt.Errorf("%w: project %s is at deployment %d, not %d", ErrStale, h.Project, latest, base)
	}
	return nil
}

// StoppedByRollback reports whether a rollback has stopped a service that was added since. Applying it is then a
// change even if its spec is the same, so that it starts as part of a deployment.
func (s *State) StoppedByRollback(sv Service) bool {
	current := s.History(sv.Spec.Project).Current()
	_, listed := current.Service(sv.Name)
	return sv.StartPending && current.Number != 0 && !listed
}

// AtomicRollback returns the deployment that a failed 'apply --atomic' returns to. It skips earlier attempts
// that failed, because their client may have been killed before it undid them.
func (h ProjectHistory) AtomicRollback() (Deployment, error) {
	failed := h.Latest()
	if !failed.Request.Atomic || failed.Result() == Good {
		return Deployment{}, fmt.Errorf("%w: deployment %d of project %s is not a failed 'apply --atomic'; "+
			"see 'orchctl history -p %[3]s'", ErrStale, failed.Number, h.Project)
	}
	d := h.beforeAtomicAttempts()
	if d.Number == 0 {
		return d, fmt.Errorf("%w: project %s has no earlier deployment to return to", ErrOutOfRange, h.Project)
	}
	return d, nil
}

// beforeAtomicAttempts returns the last deployment before the latest that --atomic may return to, or the zero value.
func (h ProjectHistory) beforeAtomicAttempts() Deployment {
	latest := h.Latest().Number
	return h.last(func(d Deployment) bool {
		isFailedAttempt := d.Request.Atomic && d.Result() != Good
		return d.Number != latest && !isFailedAttempt && !d.IsRemoval()
	})
}

// AtomicTarget is AtomicRollback without the services that a user has removed since. Those stay absent, or are
// stopped if the failed apply has added them again.
func (s *State) AtomicTarget(project string) (Deployment, error) {
	to, err := s.History(project).AtomicRollback()
	if err != nil {
		return to, err
	}
	to = s.withoutRemovedServices(project, to)
	if len(to.Services) == 0 && s.AtLevel() >= IntegrityLevel {
		return Deployment{}, fmt.Errorf("%w: project %s has no earlier deployment to return to, "+
			"because all services of deployment %d were removed", ErrOutOfRange, project, to.Number)
	}
	return to, nil
}

// addedButNotStarted returns the services that a failed apply has added, and had yet to start. If they stayed in its
// deployment, a later rollback to that one would start them.
func (s *State) addedButNotStarted(failed, to Deployment) (names []string) {
	for _, entry := range failed.Services {
		sv, _ := s.Service(entry.Name)
		_, existed := to.Service(entry.Name)
		awaitsStart := sv.StartPending && !sv.Removing
		if awaitsStart && !existed && s.AtLevel() >= IntegrityLevel {
			names = append(names, sv.Name)
		}
	}
	return names
}

// checkNotRolledBack refuses a further change of an apply that has been rolled back. It would begin a deployment
// with only a part of the release.
func (s *State) checkNotRolledBack(project string, r *DeploymentRequest) error {
	if r == nil || r.ID == "" || s.AtLevel() < IntegrityLevel {
		return nil
	}
	own := s.History(project).last(func(d Deployment) bool { return d.Request.ID == truncate(r.ID) })
	if own.RollbackType() != RollbackAfterFailure {
		return nil
	}
	return fmt.Errorf("%w: deployment %d of project %s has been rolled back: run 'orchctl apply' again",
		ErrStale, own.Number, project)
}

// WayBack reports whether a project can return to a deployment: with its code, and with its code and data.
type WayBack struct {
	// CodeErr is why a rollback without data is refused, or nil. Steps are that rollback's.
	CodeErr error
	Steps   RollbackSteps
	// DataErr is why no rollback can restore the deployment's data, or nil. Data is what one would restore.
	DataErr error
	Data    CheckpointCoverage
	// AfterNewImage is set if those data were copied only after another image had been deployed.
	AfterNewImage bool
	// Absent are the deployment's services that were removed since, and Readded those that were then added again.
	// A rollback with data leaves the former absent, and stops the latter.
	Absent, Readded []string
}

// WayBack returns the way back to a deployment at a time (ms). It runs the checks of RollBackProject and
// BeginDataRollback themselves, so that nothing is offered which they would refuse.
func (s *State) WayBack(project string, to Deployment, now int64) (w WayBack) {
	later := *s
	later.Stamp = max(s.Stamp, now) // a checkpoint expires also while the log is idle
	h := s.History(project)
	w.Steps, w.CodeErr = s.codeRollbackSteps(h, to)
	w.Data = s.CheckpointCoverage(project, to, to.NextCheckpoint)

	var chosen []string
	if !w.Data.IsWhole() {
		chosen = w.Data.Volumes
	}
	next, err := later.NextDataRollback(project, to.Number, chosen)
	w.DataErr = err
	if err == nil && !next.InProgress() {
		w.DataErr = h.nothingToRestore()
	}
	if next.Phase == RollbackStarting {
		w.Data = CheckpointCoverage{} // it cancels a rollback, so all data stay as they are
	}
	w.AfterNewImage = to.ImageBeforeCheckpoint && len(w.Data.Volumes) > 0

	for _, entry := range to.Services {
		if !s.hasService(project, entry.Name) {
			w.Absent = append(w.Absent, entry.Name)
		} else if s.wasRemoved(project, entry) {
			w.Readded = append(w.Readded, entry.Name)
		}
	}

	return w
}

// nothingToRestore says why a rollback with data would be accepted, but change nothing.
func (h ProjectHistory) nothingToRestore() error {
	format := "deployment %d has just restored its data"
	if h.Latest().EndedEarly() {
		format = "deployment %d has left the data unchanged"
	} else if h.Rollback.InProgress() {
		format = "deployment %d is restoring its data"
	}
	reason := fmt.Sprintf(format, h.Latest().Number)
	return withObstacle(reason, fmt.Errorf("%w: %s", ErrOutOfRange, reason))
}

// obstacleError is the refusal of a rollback, with its reason in a few words.
type obstacleError struct {
	error
	reason string
}

func (e obstacleError) Unwrap() error { return e.error }

func withObstacle(reason string, err error) error { return obstacleError{err, reason} }

// RollbackObstacle returns the reason for an error of a WayBack in a few words, or "" for nil. Unlike the error, it
// never names another project.
func RollbackObstacle(err error) string {
	if err == nil {
		return ""
	}
	if obstacle, ok := errors.AsType[obstacleError](err); ok {
		return obstacle.reason
	}
	return "the cluster would refuse it"
}
