package fsm

import (
	"fmt"
	"slices"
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
