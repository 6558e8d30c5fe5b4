package fsm

import (
	"cmp"
	"slices"
	"time"
)

const (
	// standbyCheckInterval is the time between two checks.
	standbyCheckInterval = 7 * 24 * time.Hour
	// standbyCheckRetry is the wait after a check that was incomplete, or whose damage has been repaired.
	standbyCheckRetry = time.Hour
	// maxDamageText limits a text that names damaged files.
	maxDamageText = 1000
)

// StandbyCheck is the state of the weekly check, in which the node of a standby copy reads both of
// its slots against their checksums.
type StandbyCheck struct {
	// Requested is the index of a user's request, until a check that began after it has ended.
	Requested uint64 `json:"requested,omitempty"`
	// Ended is the index at which the last completed check began, and At the time (ms) of its end.
	Ended uint64 `json:"ended,omitempty"`
	At    int64  `json:"at,omitempty"`
	// Damage is what that check found, even if it has been repaired. Error is why it was incomplete.
	Damage string `json:"damage,omitempty"`
	Error  string `json:"error,omitempty"`
	// Passed is the time (ms) at which the copy on this node was last found whole.
	Passed int64 `json:"passed,omitempty"`
}

// Failure returns why the last check did not pass, or "".
func (c StandbyCheck) Failure() string { return cmp.Or(c.Damage, c.Error) }

// IsCheckDue reports whether the schedule calls for a check at cluster time now.
func (b BackupRecord) IsCheckDue(now int64) bool {
	wait := standbyCheckInterval
	if b.Check.Failure() != "" && b.UnrepairedDamage() == "" {
		wait = standbyCheckRetry
	}
	return b.Check.At == 0 || now-b.Check.At >= wait.Milliseconds()
}

// SlotDamage is the damage in one slot of the standby node. The first copy into that slot which
// begins after Index repairs it.
type SlotDamage struct {
	Index  uint64 `json:"index,omitempty"` // of the report; 0 if there is no damage
	Reason string `json:"reason,omitempty"`
	// InRestore is true once a restore has met it.
	InRestore bool `json:"in_restore,omitempty"`
}

// IsDamaged reports whether a slot of a node awaits its repair.
func (b BackupRecord) IsDamaged(node string, slot int) bool {
	return node == b.Standby.Node && b.Damage[slot].Index != 0
}

// UnrepairedDamage describes the damage that awaits its repair, or is "".
func (b BackupRecord) UnrepairedDamage() string {
	return cmp.Or(b.Damage[b.Standby.Slot].Reason, b.Damage[1-b.Standby.Slot].Reason)
}

// NeedsRepairCopy reports whether a copy is due at once because of damage. Damage that a restore has
// found waits for the schedule: a new copy would replace the data that the user is trying to get back.
func (b BackupRecord) NeedsRepairCopy() bool {
	mayBeWanted := func(d SlotDamage) bool { return d.InRestore && b.Standby.ID < d.Index }
	return b.UnrepairedDamage() != "" && !slices.ContainsFunc(b.Damage[:], mayBeWanted)
}

// recordRepair is called for a finished copy, before it becomes the last good one.
func (b *BackupRecord) recordRepair(run StandbyRun) {
	if run.To != b.Standby.Node {
		b.forgetChecks()
	} else if run.ID > b.Damage[run.Slot].Index {
		b.Damage[run.Slot] = SlotDamage{}
	}
}

// forgetChecks drops what was known of the disk of a node that no longer has the copy.
func (b *BackupRecord) forgetChecks() {
	b.Damage = [2]SlotDamage{}
	b.Check = StandbyCheck{Requested: b.Check.Requested}
}

// replacesAvailableData reports whether a restore would replace a directory that can still be used.
func (s *State) replacesAvailableData(r VolumeRestore) bool {
	return slices.ContainsFunc(r.Keys(), func(key string) bool {
		record, _ := s.Volume(key)
		_, lost := s.OwnerLoss(record)
		hasData := record.Node != "" && record.State != VolumeNew
		return hasData && !lost && !record.Missing
	})
}
