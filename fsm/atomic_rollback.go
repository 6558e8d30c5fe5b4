package fsm

import (
	"fmt"
)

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
