package fsm

import (
	"cmp"
	"slices"

	"orch/fsm/appspec"
)

// BackupRecord is the state of the copies and backups of one volume.
type BackupRecord struct {
	// Key is the volume's key. The replicas of a volume with a dump share one record, whose key is
	// the volume's name.
	Key string `json:"key"`
	// Standby is the last good copy.
	Standby StandbyCopy `json:"standby,omitzero"`
	// Check is the state of its weekly check, and Damage what awaits a repair in each slot of its node.
	Check  StandbyCheck  `json:"check,omitzero" level:"20"`
	Damage [2]SlotDamage `json:"damage,omitzero" level:"20"`
	// Run is the copy in progress. Requested is true while a user waits for the next one to start.
	Run       StandbyRun `json:"run,omitzero"`
	Requested bool       `json:"requested,omitempty"`
	// CopyFailure describes the last copy if that failed. FailedID is its ID, and FailedOn its target.
	CopyFailure BackupFailure `json:"copy_failure,omitzero"`
	FailedID    uint64        `json:"failed_id,omitempty"`
	FailedOn    string        `json:"failed_on,omitempty"`
	// PausedUntil is the time (ms) by which the latest pause of the volume's containers ends or ended.
	PausedUntil int64 `json:"paused_until,omitempty"`
	// History is the state of its backups in the repository.
	History BackupHistory `json:"history,omitzero"`
	// Verification is the state of the daily test of its newest backup.
	Verification Verification `json:"verification,omitzero"`
	// Lease is what the owner has confirmed for IfLostRestore.
	Lease VolumeLease `json:"lease,omitzero"`
}

// StandbyCopy is a complete and consistent copy of a volume on a node's disk.
type StandbyCopy struct {
	ID   uint64 `json:"id"` // the index of the command that started the copy
	Node string `json:"node"`
	// Epoch is the volume's epoch when it was copied.
	Epoch uint64 `json:"epoch"`
	// At is the time (ms) of the data: when the containers were frozen, or the dump started.
	At    int64 `json:"at"`
	Bytes int64 `json:"bytes,omitempty"`
	// Dump is true if the copy holds DumpFile instead of the volume's files.
	Dump bool `json:"dump,omitempty"`
	// Slot says which of the node's two directories has the copy: 0 or 1.
	Slot int `json:"slot,omitempty"`
	// FreezeMS is how long the containers were paused or stopped for it.
	FreezeMS int64 `json:"freeze_ms,omitempty"`
	// Missing is set while the node reports that it does not have the copy.
	Missing bool `json:"missing,omitempty"`
	// ScheduledID and ScheduledAt are set if the copy was made only for a checkpoint; see scheduled.
	ScheduledID uint64 `json:"scheduled_id,omitempty" level:"19"`
	ScheduledAt int64  `json:"scheduled_at,omitempty" level:"19"`
}

// BackupFailure is the last attempt that failed. A success clears it.
type BackupFailure struct {
	At     int64     `json:"at"`    // timestamp, ms
	Count  int       `json:"count"` // failures in a row
	Reason string    `json:"reason"`
	Code   CauseCode `json:"code,omitempty" level:"19"`
}

func findBackup(s []BackupRecord, key string) (int, bool) {
	return slices.BinarySearchFunc(s, key, func(r BackupRecord, key string) int { return cmp.Compare(r.Key, key) })
}

// BackupRecord returns the record with that key.
func (s *State) BackupRecord(key string) (BackupRecord, bool) {
	i, ok := findBackup(s.Backups, key)
	if !ok {
		return BackupRecord{}, false
	}
	return s.Backups[i], true
}

// editBackup returns a writable record, which it adds if there is none. The pointer is valid until
// the next call.
func (d *draft) editBackup(key string) *BackupRecord {
	d.Backups, d.Changed = slices.Clone(d.Backups), d.index
	i, ok := findBackup(d.Backups, key)
	if !ok {
		d.Backups = slices.Insert(d.Backups, i, BackupRecord{Key: key})
	}
	return &d.Backups[i]
}

// BackupOwner returns the first service that declares a backup for the volume with that key, and
// the volume as it declares it.
func (s *State) BackupOwner(key string) (Service, appspec.Volume, bool) {
	name, _, _ := appspec.ParseVolumeKey(key)
	for _, sv := range s.Services {
		if v, ok := sv.Spec.Volume(name); ok && v.Backup != nil && !sv.Removing {
			return sv, v, true
		}
	}
	return Service{}, appspec.Volume{}, false
}
