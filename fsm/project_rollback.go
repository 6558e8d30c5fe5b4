package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"orch/fsm/appspec"
)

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
	unprovenRestart := newest.Build != target.Build && newest.Outcome != Good &&
		appspec.SameEnvSet(sv.Spec, target.Spec)
	awaitsRun := sv.Spec.RunOnce && !sv.Completed()
	return !unprovenRestart && !awaitsRun && !sv.NeedsBeforeTask()
}

// hasCodeOf reports whether a service has the image and the spec that a rollback to a revision would give it.
func (s *State) hasCodeOf(sv Service, target Revision) bool {
	return sameImage(sv.Newest(), target) && appspec.SameSpec(s.rollbackSpec(sv, target), sv.Spec)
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
