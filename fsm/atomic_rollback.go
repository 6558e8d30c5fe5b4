package fsm

import "fmt"

// AtomicRollback returns the deployment that a failed 'apply --atomic' returns to. It skips earlier attempts
// that failed, because their client may have been killed before it undid them.
func (h ProjectHistory) AtomicRollback() (Deployment, error) {
	failed := h.Latest()
	if !failed.Request.Atomic || failed.Result() == Good {
		return Deployment{}, fmt.Errorf("%w: deployment %d of project %s is not a failed 'apply --atomic'; "+
			"see 'orchctl history -p %[3]s'", ErrStale, failed.Number, h.Project)
	}
	d := h.last(func(d Deployment) bool { return !d.Request.Atomic || d.Result() == Good })
	if d.Number == 0 {
		return d, fmt.Errorf("%w: project %s has no earlier deployment to return to", ErrOutOfRange, h.Project)
	}
	return d, nil
}
