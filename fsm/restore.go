package fsm

import (
	"fmt"
	"slices"
	"strconv"
	"time"
)

// RestorePhase is the progress of a restore. Phases only move forward.
type RestorePhase string

// The phases of a restore.
const (
	// RestoreStaging means that the target is writing the new directories. The containers run.
	RestoreStaging RestorePhase = "staging"
	// RestoreStaged means that they are complete. The leader stops the containers when the target
	// can run them.
	RestoreStaged RestorePhase = "staged"
	// RestoreFrozen means that the containers are being stopped and none may start. Once RestoreIdle
	// holds, the target proposes FinishRestore.
	RestoreFrozen RestorePhase = "frozen"
	RestoreDone   RestorePhase = "done"
	RestoreFailed RestorePhase = "failed"
)

// VolumeRestore replaces the data of one volume, or of several that are mounted together. It stays
// in the state for a while after it has ended, so that its outcome can be read.
type VolumeRestore struct {
	ID      uint64           `json:"id"`      // the index of its BeginRestore
	Request string           `json:"request"` // see BeginRestore
	Node    string           `json:"node"`    // the target
	Volumes []RestoredVolume `json:"volumes"`
	Phase   RestorePhase     `json:"phase"`
	Since   int64            `json:"since"` // timestamp of the phase, ms
	// Automatic marks a restore that the leader began for IfLostRestore. LossIndex is the
	// OwnerLoss.Index on which that was based.
	Automatic bool   `json:"automatic,omitempty"`
	LossIndex uint64 `json:"loss_index,omitempty"`
	// OwnerLost is true if an owner was down when the restore began. Its data are kept even if it
	// returns in time, because the user was told so.
	OwnerLost bool `json:"owner_lost,omitempty"`
	// Failures counts the failed restores of these volumes in a row, including this one.
	Failures int    `json:"failures,omitempty"`
	Reason   string `json:"reason,omitempty"` // why it failed
	// Damage names the files of the standby copy that did not match their checksums.
	Damage string `json:"damage,omitempty" level:"20"`
	// OpenedBackup is the project that it fills, if it is of a RestoreOpenedBackup. Bytes is then its size.
	OpenedBackup string `json:"opened_backup,omitempty" level:"20"`
	Bytes        int64  `json:"bytes,omitempty" level:"20"`
}

// RestoredVolume is one volume of a restore.
type RestoredVolume struct {
	Key string `json:"key"`
	// Epoch is the one that is replaced; 0 for a volume without an owner or without a record.
	Epoch uint64        `json:"epoch,omitempty"`
	From  RestoreSource `json:"from"`
}

// RestoreSource is a standby copy or a backup.
type RestoreSource struct {
	Key string `json:"key"` // of the volume that it was made of
	// Copy and Node identify a standby copy, and Backup a snapshot in the repository.
	Copy   uint64 `json:"copy,omitempty"`
	Node   string `json:"node,omitempty"`
	Backup string `json:"backup,omitempty"`
	At     int64  `json:"at"` // the time of the data, ms
	Dump   bool   `json:"dump,omitempty"`
	// Project and NameInFile are the tags of a backup that say whose volume it was. Older backups have none.
	Project    string `json:"project,omitempty" level:"18"`
	NameInFile string `json:"name_in_file,omitempty" level:"18"`
}

// StandbyOf returns the standby copy of a key, and whether it can be read now.
func (s *State) StandbyOf(key string) (source RestoreSource, readable bool) {
	b, _ := s.BackupRecord(key)
	c := b.Standby
	return RestoreSource{Key: key, Copy: c.ID, Node: c.Node, At: c.At, Dump: c.Dump}, c.ID != 0 && !c.Missing && s.nodeUp(c.Node)
}

// Describe names the source for a message.
func (r RestoreSource) Describe() string {
	if r.Backup != "" {
		return fmt.Sprintf("backup %.8s of %s", r.Backup, r.Key)
	}
	return fmt.Sprintf("the standby copy of %s on %s", r.Key, r.Node)
}

// Age returns the age of the data at a time (ms), in whole seconds.
func (r RestoreSource) Age(now int64) time.Duration {
	return time.Duration(max(0, now-r.At)/1000) * time.Second
}

// Active reports whether the restore has not ended.
func (r VolumeRestore) Active() bool {
	return r.ID != 0 && r.Phase != RestoreDone && r.Phase != RestoreFailed
}

// Incoming returns the name under which the target stages the new directories.
func (r VolumeRestore) Incoming() string { return "restore-" + strconv.FormatUint(r.ID, 10) }

// Keys lists the volumes that are restored.
func (r VolumeRestore) Keys() (keys []string) {
	for _, v := range r.Volumes {
		keys = append(keys, v.Key)
	}
	return keys
}

func (r VolumeRestore) includes(key string) bool {
	return slices.ContainsFunc(r.Volumes, func(v RestoredVolume) bool { return v.Key == key })
}

// Progress describes the phase of an active restore.
func (r VolumeRestore) Progress() string {
	switch {
	case r.Phase == RestoreStaging:
		return "copying the data to " + r.Node
	case !slices.ContainsFunc(r.Volumes, func(v RestoredVolume) bool { return v.Epoch != 0 }):
		return "copied to " + r.Node // a volume without an owner has no running containers
	case r.Phase == RestoreStaged:
		return "copied to " + r.Node + "; its containers stop next"
	}
	return "stopping its containers"
}

// LastRestore returns the newest restore of a volume, which may have ended.
func (s *State) LastRestore(key string) (VolumeRestore, bool) {
	for _, r := range slices.Backward(s.Restores) {
		if r.includes(key) {
			return r, true
		}
	}
	return VolumeRestore{}, false
}

// RestoreOf returns the active restore of a volume.
func (s *State) RestoreOf(key string) (VolumeRestore, bool) {
	if r, _ := s.LastRestore(key); r.Active() {
		return r, true
	}
	return VolumeRestore{}, false
}

// ActiveRestore returns the restore with that ID, unless it has ended.
func (s *State) ActiveRestore(id uint64) (VolumeRestore, bool) {
	i := slices.IndexFunc(s.Restores, func(r VolumeRestore) bool { return r.ID == id && r.Active() })
	if i < 0 {
		return VolumeRestore{}, false
	}
	return s.Restores[i], true
}

func (s *State) checkNotRestoring(key string) error {
	if _, active := s.RestoreOf(key); active {
		return fmt.Errorf("%w: volume %s is being restored: wait for that, or run 'orchctl volume restore %[2]s --cancel'", ErrVolumeConflict, key)
	}
	return nil
}

// RestoreIdle reports whether a restore is frozen, and nothing that mounts its volumes may be
// running on a node that is up. A node that is down cannot confirm that. It does not have to: what
// runs there keeps the old directory.
func (s *State) RestoreIdle(r VolumeRestore) bool {
	mayRun := func(row Container) bool { return s.nodeUp(row.Node) && (!row.Paused || row.Observed != Stopped) }
	return r.Phase == RestoreFrozen && s.RestoreBlocker(r) == "" &&
		!slices.ContainsFunc(r.Keys(), func(key string) bool { return slices.ContainsFunc(s.VolumeRows(key), mayRun) })
}

// RestoreBlocker describes a job or before command that a restore has to wait for, or is "".
func (s *State) RestoreBlocker(r VolumeRestore) string {
	for _, key := range r.Keys() {
		if sv, running := s.Service(s.VolumeTask(key)); running && s.nodeUp(sv.Task.Node) {
			return fmt.Sprintf("the before command of %s is running", sv.Name)
		}
		if job, node := s.VolumeJob(key); job != "" && s.nodeUp(node) {
			return fmt.Sprintf("job %s is running", job)
		}
	}
	return ""
}

func (s *State) nodeUp(id string) bool {
	n, member := s.Node(id)
	return member && !n.Status.gone()
}

// checkRestores checks that a volume has one active restore at most, and is frozen only by that.
func checkRestores(s *State) error {
	for i, r := range s.Restores {
		outOfOrder := i > 0 && s.Restores[i-1].ID >= r.ID
		if outOfOrder || len(r.Volumes) == 0 {
			return fmt.Errorf("restore %d is out of order or has no volume", r.ID)
		}
		for _, key := range r.Keys() {
			if last, _ := s.LastRestore(key); r.Active() && last.ID != r.ID {
				return fmt.Errorf("volume %s has the restores %d and %d", key, r.ID, last.ID)
			}
		}
	}

	for _, v := range s.Volumes {
		r, active := s.RestoreOf(v.Key)
		frozenWithoutRestore := v.Restoring && r.Phase != RestoreFrozen
		movesDuringRestore := active && v.Moving()
		if frozenWithoutRestore || movesDuringRestore {
			return fmt.Errorf("volume %s is frozen without a restore, or moves during one", v.Key)
		}
	}

	return nil
}
