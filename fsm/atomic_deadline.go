package fsm

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/fsm/appspec"
)

// The kinds of event with which the leader ends an 'apply --atomic' that has not succeeded.
const (
	EventAtomicRolledBack = "atomic-rolled-back"
	EventAtomicRefused    = "atomic-rollback-refused"
)

// AwaitsDeadline reports whether the leader has yet to finish d, provided that it is the latest deployment.
func (d Deployment) AwaitsDeadline() bool { return d.Deadline != 0 && d.RollbackType() == NoRollback }

// latestAttempt returns the latest deployment with only the rollouts that decide its --atomic: its own, and those of
// the earlier attempts that a rollback would also undo.
func (h ProjectHistory) latestAttempt() Deployment {
	before := h.beforeAtomicAttempts().Number
	last := h.Latest()
	last.Services = filter(last.Services, func(entry DeployedService) bool {
		return slices.ContainsFunc(h.Deployments, func(d Deployment) bool {
			made, _ := d.Service(entry.Name)
			return d.Number > before && made.Changed && made.Rollout == entry.Rollout
		})
	})
	return last
}

// servicesWith returns the services whose rollout has that outcome. Like orchctl, it ignores stopped ones.
func (d Deployment) servicesWith(outcome Outcome) (names []string) {
	for _, entry := range d.Services {
		if entry.Outcome == outcome && !entry.Stopped {
			names = append(names, entry.Name)
		}
	}
	return names
}

// isRolledOut reports whether no service has failed, and none is left to wait for.
func (d Deployment) isRolledOut() bool {
	return len(d.Request.Remaining)+len(d.servicesWith(Rolling))+len(d.servicesWith(Failed)) == 0
}

// atomicFailure says why a deployment is rolled back.
func (d Deployment) atomicFailure() string {
	if failed := d.servicesWith(Failed); len(failed) > 0 {
		return "the update of " + strings.Join(failed, ", ") + " failed"
	}
	late := slices.Concat(d.servicesWith(Rolling), d.Request.Remaining)
	return fmt.Sprintf("the update of %s did not finish within --wait %s",
		strings.Join(slices.Compact(slices.Sorted(slices.Values(late))), ", "),
		appspec.FormatDuration(time.Duration(d.Request.Wait)))
}

// AtomicDue reports whether FinishAtomic is due for a project. A rollback waits for the project's lock: its holder
// either rolls back itself, or has planned its changes on what runs now.
func (s *State) AtomicDue(project string, now int64) bool {
	h := s.History(project)
	if !h.Latest().AwaitsDeadline() {
		return false
	}
	last := h.latestAttempt()
	if last.isRolledOut() {
		return true
	}
	if slices.ContainsFunc(s.ApplyLocks, func(l ApplyLock) bool { return l.Project == project && l.Expires > now }) {
		return false
	}
	return now >= last.Deadline || len(last.servicesWith(Failed)) > 0
}
