package fsm

import (
	"errors"
	"time"
)

// ErrLocked means that another apply has the lock of a project.
var ErrLocked = errors.New("is locked")

// ApplyLockTTL is how long a lock lasts unless its holder renews it.
const ApplyLockTTL = 30 * time.Second

// ApplyLock lets one apply at a time work on a project, which need not have a record. It is advisory:
// only FinishAtomic waits for it. No loop has to react to it at once, so it leaves State.Changed as it is.
type ApplyLock struct {
	// Project is PARENT/NAME for a preview, so that a user's scope can cover one that does not exist yet.
	Project string `json:"project"`
	ID      string `json:"id"` // chosen by the holder
	By      string `json:"by,omitempty"`
	Since   int64  `json:"since"`   // ms
	Expires int64  `json:"expires"` // ms
}

// clearStartPending reports whether a service had Service.StartPending. Stopping it ends that too.
func (d *draft) clearStartPending(service string) bool {
	if sv, _ := d.Service(service); !sv.StartPending {
		return false
	}
	s, _ := d.editService(service)
	s.StartPending = false
	s.Index = d.index
	d.Changed = d.index
	return true
}
