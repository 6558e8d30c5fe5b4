package engine

import (
	"slices"

	"orch/fsm/appspec"
)

// Setgid is that bit of Ownership.Mode.
const Setgid = 0o2000

// Ownership is the owner and mode of a file or directory.
type Ownership struct {
	UID, GID int   // appspec.NoID leaves the choice to the engine
	Mode     int64 // as chmod takes it; 0 leaves the choice to the engine
}

// OwnershipOf returns the Ownership that a spec declares.
func OwnershipOf(owner appspec.Owner, mode int64) Ownership {
	uid, gid := owner.IDs()
	return Ownership{UID: uid, GID: gid, Mode: mode}
}

// Or returns o with the values of defaults for what it leaves open.
func (o Ownership) Or(defaults Ownership) Ownership {
	if o.UID == appspec.NoID {
		o.UID = defaults.UID
	}
	if o.GID == appspec.NoID {
		o.GID = defaults.GID
	}
	if o.Mode == 0 {
		o.Mode = defaults.Mode
	}
	return o
}

// Access is a set of the permission bits r, w and x.
type Access int64

// The access that a mount allows.
const (
	ReadAccess Access = 0o5
	FullAccess Access = 0o7
)

// Access returns what a container may do through the mount.
func (m Mount) Access() Access {
	if m.ReadOnly {
		return ReadAccess
	}
	return FullAccess
}

// User is the account that a container starts as.
type User struct {
	UID, GID int
	Groups   []int // supplementary
	// Privileged is set for root, if it may override permissions or switch to another user.
	Privileged bool
}

// IsLockedOut reports whether the user lacks some of that access although the owner has it.
func (u User) IsLockedOut(o Ownership, access Access) bool {
	if u.Privileged || u.UID == o.UID {
		return false
	}

	granted := o.Mode
	if u.GID == o.GID || slices.Contains(u.Groups, o.GID) {
		granted = o.Mode >> 3
	}
	return Access(o.Mode>>6&^granted)&access != 0
}

// IsPrivate reports whether a mode lets the owner read or execute, but not everybody.
func IsPrivate(mode int64) bool {
	othersRead := mode&0o004 != 0
	ownerExecutes := mode&0o100 != 0
	othersExecute := mode&0o001 != 0
	return !othersRead || (ownerExecutes && !othersExecute)
}
