package fsm

import (
	"fmt"
	"slices"
	"strings"
	"time"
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
