package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/fsm/appspec"
)

const (
	maxApplyLocks = 1000
	// maxPreviewLocks, for each parent, keeps a scoped user from taking all locks: a preview may have any name.
	maxPreviewLocks = 100
	// keepExpiredLock is how long the holder of an expired lock can still renew it, if nobody has taken it.
	keepExpiredLock = time.Hour
)

// LockProject takes or renews the ApplyLock of a project.
type LockProject struct {
	Project string `json:"project" level:"18"`
	ID      string `json:"id"`
	// Renew fails with ErrStale unless the lock has had no other holder since this one took it.
	Renew bool   `json:"renew,omitempty"`
	By    string `json:"by,omitempty"`
}

// UnlockProject releases an ApplyLock. It does nothing if the lock has another holder.
type UnlockProject struct {
	Project string `json:"project" level:"18"`
	ID      string `json:"id"`
	By      string `json:"by,omitempty"`
}

// Kind implements Command.
func (LockProject) Kind() Kind   { return KindLockProject }
func (UnlockProject) Kind() Kind { return KindUnlockProject }

func (c LockProject) author() string   { return c.By }
func (c UnlockProject) author() string { return c.By }

func (c LockProject) apply(d *draft) (any, error) {
	if c.ID == "" || len(c.Project)+len(c.ID) > MaxReason {
		return nil, fmt.Errorf("%w: id: expected a short random text, got %q", ErrOutOfRange, truncate(c.ID))
	}

	atLimit := len(d.ApplyLocks) >= maxApplyLocks
	locks := slices.DeleteFunc(slices.Clone(d.ApplyLocks), func(l ApplyLock) bool {
		expired := l.Expires <= d.Stamp
		longExpired := l.Expires+keepExpiredLock.Milliseconds() <= d.Stamp
		return longExpired || (expired && atLimit)
	})

	i, found := slices.BinarySearchFunc(locks, c.Project, func(l ApplyLock, project string) int { return strings.Compare(l.Project, project) })
	if !found {
		locks = slices.Insert(locks, i, ApplyLock{})
	}

	l := locks[i]
	switch {
	case l.ID == c.ID:
	case c.Renew:
		return nil, fmt.Errorf("%w: the lock of project %s has expired, and another apply may have run: run 'orchctl apply' again", ErrStale, c.Project)
	case l.Expires > d.Stamp:
		return nil, fmt.Errorf("project %s %w by an apply of %s since %s", c.Project, ErrLocked, l.By, time.UnixMilli(l.Since).UTC().Format(time.RFC3339))
	case len(locks) > maxApplyLocks:
		return nil, fmt.Errorf("%w: %d projects are being applied, which is the limit: try again later", ErrOutOfRange, maxApplyLocks)
	case previewLocksBeside(locks, c.Project, d.Stamp) >= maxPreviewLocks:
		return nil, fmt.Errorf("%w: %d previews of this project are being applied, which is the limit: try again later", ErrOutOfRange, maxPreviewLocks)
	default:
		locks[i] = ApplyLock{Project: c.Project, ID: c.ID, By: d.by, Since: d.Stamp}
	}

	locks[i].Expires, d.ApplyLocks = d.Stamp+ApplyLockTTL.Milliseconds(), locks
	return nil, nil
}

// previewLocksBeside counts the live locks of previews with the same parent, if project is a preview.
func previewLocksBeside(locks []ApplyLock, project string, now int64) (n int) {
	parent, _, isPreview := strings.Cut(project, "/")
	for _, l := range locks {
		if isPreview && l.Expires > now && strings.HasPrefix(l.Project, parent+"/") {
			n++
		}
	}
	return n
}

func (c UnlockProject) apply(d *draft) (any, error) {
	d.ApplyLocks = slices.DeleteFunc(slices.Clone(d.ApplyLocks), func(l ApplyLock) bool { return l.Project == c.Project && l.ID == c.ID })
	return nil, nil
}

// SetAtomicDeadline renews the deadline of an 'apply --atomic', for a repeat that changes no service.
type SetAtomicDeadline struct {
	Project string `json:"project" level:"20"`
	Base    uint64 `json:"base"` // the latest deployment
	// Wait is the time from now. 0 stands for the deployment's last --wait.
	Wait appspec.Duration `json:"wait,omitempty"`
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

// renewDeadline restarts the time of the latest deployment, if that is atomic and has something to return to.
func (d *draft) renewDeadline(project string, wait appspec.Duration) {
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
