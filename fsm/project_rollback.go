package fsm

import (
	"cmp"
	"fmt"
	"slices"
)

// RollBackProject returns every service of a project to the revision that it had after deployment To. It
// runs no before command and no one-time service, and restores no data.
type RollBackProject struct {
	Project string `json:"project" level:"19"`
	To      uint64 `json:"to"`
	// Base is the latest deployment. With Atomic, that one has failed, and the rollback becomes part of it.
	Base   uint64 `json:"base"`
	Atomic bool   `json:"atomic,omitempty"`
	// Request is unique for each request, so that a repeated command changes nothing.
	Request string `json:"request"`
	By      string `json:"by,omitempty"`
	Why     string `json:"why,omitempty"`
}

// Kind implements Command.
func (RollBackProject) Kind() Kind { return KindRollBackProject }

func (c RollBackProject) author() string { return c.By }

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
	for _, sv := range s.ProjectServices(project) {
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
	unprovenRestart := newest.Build != target.Build && newest.Outcome != Good && sameEnvSet(sv.Spec, target.Spec)
	awaitsRun := sv.Spec.RunOnce && !sv.Completed()
	return !unprovenRestart && !awaitsRun && !sv.NeedsBeforeTask()
}

// hasCodeOf reports whether a service has the image and the spec that a rollback to a revision would give it.
func (s *State) hasCodeOf(sv Service, target Revision) bool {
	return sameImage(sv.Newest(), target) && sameSpec(s.rollbackSpec(sv, target), sv.Spec)
}

func (s *State) mayHaveUpgradedFiles(sv Service, target Revision) bool {
	newest := sv.Newest()
	_, oneWriter := s.RequiredVolume(sv.Spec)
	isHealthy := func(row Container) bool { return row.Build == newest.Build && row.Status }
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

// isApplied reports whether the latest deployment already has the result of the command.
func (c RollBackProject) isApplied(last Deployment) bool {
	if c.Request != "" && last.Request.ID == truncate(c.Request) {
		return true
	}
	return c.Atomic && last.Number == c.Base && last.RollbackType() != NoRollback
}

func (c RollBackProject) apply(d *draft) (any, error) {
	h := d.History(c.Project)
	if c.isApplied(h.Latest()) {
		return nil, nil
	}
	to, err := h.Deployment(c.To)
	if err = cmp.Or(d.CheckNoDataRollback(c.Project), h.checkLatest(c.Base), err); err != nil {
		return nil, err
	}
	if c.Atomic {
		to = d.withoutRemovedServices(c.Project, to)
	}
	steps, err := d.codeRollbackSteps(h, to)
	if err != nil {
		return nil, err
	}
	if steps.Idle() && !c.Atomic {
		return nil, nil
	}
	rollbackType := RollbackOfCode
	if c.Atomic {
		rollbackType = RollbackAfterFailure
		d.editLatest(c.Project).markRolledBack(c.To, truncate(c.Why))
		isSafe := func(b RollBack) bool { return !slices.Contains(steps.Upgraded, b.Service) }
		steps.Return = filter(steps.Return, isSafe)
		steps.Stop = append(steps.Stop, d.addedButNotStarted(h.Latest(), to)...)
	} else {
		d.beginDeployment(c.Project, DeploymentRequest{ID: c.Request, Command: CommandRollback, Why: c.Why}, c.To)
	}
	d.usePreview(c.Project)
	d.returnServices(c.Project, steps.Return, rollbackType)
	for _, name := range steps.Stop {
		d.stopAdded(c.Project, name)
	}
	for _, name := range steps.Start {
		_, _ = StopService{Service: name}.stopOrStart(d) // it exists, and is not being deleted
	}
	return nil, nil
}

func (h ProjectHistory) checkLatest(base uint64) error {
	if latest := h.Latest().Number; latest != base {
		return fmt.Errorf("%w: project %s is at deployment %d, not %d", ErrStale, h.Project, latest, base)
	}
	return nil
}

// returnServices adds the revisions of a rollback, and records them in the latest deployment. After a failure,
// that is the deployment which they undo.
func (d *draft) returnServices(project string, steps []RollBack, rollbackType RollbackType) {
	deployment := d.History(project).Latest()
	failed := rollbackType == RollbackAfterFailure
	for _, b := range steps {
		s, _ := d.editService(b.Service) // RollbackSteps has found it, and its revision
		to := s.Revisions[slices.IndexFunc(s.Revisions, func(r Revision) bool { return r.Number == b.To })]
		b.By, b.Failed = deployment.By, failed
		b.Reason = fmt.Sprintf("rollback to deployment %d", deployment.To)
		if failed {
			b.Reason = fmt.Sprintf("deployment %d failed", deployment.Number)
		}
		oneTime := s.skipsRunOf(to)
		d.rollBack(s, b, to)
		s, _ = d.editService(b.Service)
		d.skipMigration(s, oneTime)
		s.Revisions[len(s.Revisions)-1].DataRestored = rollbackType == RollbackOfData
		entry := changedEntry(*s)
		if failed {
			entry, _ = d.History(project).Latest().Service(s.Name)
			entry.Name, entry.Revision = s.Name, s.Newest().Number
		}
		d.editLatest(project).put(entry)
	}
}

// skipMigration keeps the newest revision, which a rollback has added, from running a before command or
// running once. A one-time service still returns to its revision, so that the next apply runs it again.
func (d *draft) skipMigration(s *Service, oneTime bool) {
	s.Revisions = slices.Clone(s.Revisions)
	r := &s.Revisions[len(s.Revisions)-1]
	r.SkipsBefore = len(r.Spec.Before) > 0
	if !oneTime {
		return
	}
	const reason = "not run again by the rollback"
	if !s.Completed() {
		s.Finished = nil
		for i := range max(1, s.Spec.Scale.Min, s.Decision.Desired) {
			skipped := FinishedContainer{Build: r.Build, Number: i + 1, Reason: reason, At: d.Stamp}
			s.Finished = append(s.Finished, skipped)
		}
	}
	d.setOutcome(r, Good, CauseOther, reason)
}

// StoppedByRollback reports whether a rollback has stopped a service that was added since. Applying it is then a
// change even if its spec is the same, so that it starts as part of a deployment.
func (s *State) StoppedByRollback(sv Service) bool {
	current := s.History(sv.Spec.Project).Current()
	_, listed := current.Service(sv.Name)
	return sv.StartPending && current.Number != 0 && !listed
}

// stopAdded stops a service that was added after the deployment that a rollback returns to. The next apply of
// a file that has it starts it again.
func (d *draft) stopAdded(project, service string) {
	_, _ = StopService{Service: service, Stopped: true}.stopOrStart(d) // it exists, and is not being deleted
	s, _ := d.editService(service)
	s.StartPending, s.Index = true, d.index
	d.editLatest(project).remove(service)
}
