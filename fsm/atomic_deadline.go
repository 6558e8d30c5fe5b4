package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// The kinds of event with which the leader ends an 'apply --atomic' that has not succeeded.
const (
	EventAtomicRolledBack = "atomic-rolled-back"
	EventAtomicRefused    = "atomic-rollback-refused"
)

// SetAtomicDeadline renews the deadline of an 'apply --atomic', for a repeat that changes no service.
type SetAtomicDeadline struct {
	Project string `json:"project" level:"20"`
	Base    uint64 `json:"base"` // the latest deployment
	// Wait is the time from now. 0 stands for the deployment's last --wait.
	Wait Duration `json:"wait,omitempty"`
	// Clear removes the deadline instead, because the client has seen its services succeed.
	Clear bool   `json:"clear,omitempty"`
	By    string `json:"by,omitempty"`
}

// FinishAtomic is how the leader ends an 'apply --atomic'. It removes the deadline, and rolls the deployment back
// unless it has succeeded.
type FinishAtomic struct {
	Project string `json:"project" level:"20"`
	Base    uint64 `json:"base"` // the latest deployment
	// Refusal says why the deployment's user may not roll it back.
	Refusal string `json:"refusal,omitempty"`
}

// Kind implements Command.
func (SetAtomicDeadline) Kind() Kind { return KindSetAtomicDeadline }
func (FinishAtomic) Kind() Kind      { return KindFinishAtomic }

func (c SetAtomicDeadline) author() string { return c.By }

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
		FormatDuration(time.Duration(d.Request.Wait)))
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

// renewDeadline restarts the time of the latest deployment, if that is atomic and has something to return to.
func (d *draft) renewDeadline(project string, wait Duration) {
	h := d.History(project)
	last := h.Latest()
	wait = cmp.Or(wait, last.Request.Wait)
	if wait <= 0 || !last.Request.Atomic || last.RollbackType() != NoRollback {
		return
	}
	if to := d.withoutRemovedServices(project, h.beforeAtomicAttempts()); len(to.Services) == 0 {
		return
	}
	deadline := d.Stamp + time.Duration(wait).Milliseconds()
	if deadline == last.Deadline {
		return
	}
	deployment := d.editLatest(project)
	deployment.Request.Wait = wait
	deployment.Deadline = deadline
	user, _ := d.Trust.User(d.by)
	deployment.DeadlineScope = cmp.Or(user.Projects, last.DeadlineScope)
	deployment.Reason = "" // that of a refused rollback
}

func (c SetAtomicDeadline) apply(d *draft) (any, error) {
	h := d.History(c.Project)
	if err := h.checkLatest(c.Base); err != nil {
		return nil, err
	}
	last := h.latestAttempt()
	switch {
	case last.RollbackType() == RollbackAfterFailure:
		return nil, fmt.Errorf("%w: deployment %d of project %s has been rolled back", ErrStale, c.Base, c.Project)
	case c.Clear && last.AwaitsDeadline():
		d.editLatest(c.Project).Deadline = 0
	case !c.Clear && !last.isRolledOut():
		d.renewDeadline(c.Project, c.Wait)
	}
	return nil, nil
}

func (c FinishAtomic) apply(d *draft) (any, error) {
	last := d.History(c.Project).latestAttempt()
	if last.Number != c.Base || !d.AtomicDue(c.Project, d.Stamp) {
		return nil, fmt.Errorf("%w: deployment %d of project %s is not due", ErrStale, c.Base, c.Project)
	}
	d.editLatest(c.Project).Deadline = 0
	if last.isRolledOut() {
		return nil, nil
	}
	kind := EventAtomicRolledBack
	reason := last.atomicFailure()
	if err := c.rollBack(d, reason); err != nil {
		kind = EventAtomicRefused
		reason = fmt.Sprintf("%s, and --atomic could not roll back: %v", reason, err)
		d.editLatest(c.Project).Reason = d.truncateReason(reason)
	}
	reason = fmt.Sprintf("deployment %d of project %s: %s", c.Base, c.Project, reason)
	d.addCausedEvent(Event{Kind: kind, Project: c.Project}, CauseOther, reason)
	return nil, nil
}

// rollBack changes nothing if it returns an error.
func (c FinishAtomic) rollBack(d *draft, failure string) error {
	if c.Refusal != "" {
		return errors.New(c.Refusal)
	}
	to, err := d.AtomicTarget(c.Project)
	if err != nil {
		return err
	}
	rollback := RollBackProject{Project: c.Project, To: to.Number, Base: c.Base, Atomic: true,
		Why: "rolled back by --atomic, because " + failure}
	if _, err := rollback.apply(d); err != nil {
		return err
	}
	// The holder of an expired lock could otherwise renew it, and carry out a plan from before the rollback.
	d.ApplyLocks = filter(d.ApplyLocks, func(l ApplyLock) bool { return l.Project != c.Project })
	return nil
}
