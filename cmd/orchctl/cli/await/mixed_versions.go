package await

import "orch/fsm"

// UpdatedBesideFailure returns the services that have or get their new version although the update of another has
// failed. It returns nil if none has failed.
func UpdatedBesideFailure(watches []*Rollout) (updated []string) {
	hasFailure := false
	for _, w := range watches {
		for _, r := range w.history {
			if r.Revision != w.Revision {
				continue
			}

			hasFailure = hasFailure || r.Outcome == fsm.Failed
			isUpdate := !w.Earlier && r.Revision > 1 && !r.Completed
			// One that waits for the failed service has not started.
			hasStarted := r.Outcome == fsm.Good || (r.Outcome == fsm.Rolling && r.Waiting == "")
			if isUpdate && hasStarted {
				updated = append(updated, w.Service)
			}
		}
	}

	if !hasFailure {
		return nil
	}
	return updated
}
