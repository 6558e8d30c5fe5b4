package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"orch/fsm/appspec"
)

// StandbyPhase is the progress of a standby copy. Phases only move forward.
type StandbyPhase string

// The phases of a standby copy. A dump goes from StandbyCopying straight to StandbySyncing.
const (
	// StandbyCopying means that the target is copying while the volume's containers run.
	StandbyCopying StandbyPhase = "copying"
	// StandbyCopied means that little is left to copy.
	StandbyCopied StandbyPhase = "copied"
	// StandbyFrozen means that the containers are paused or stopped for the last round.
	StandbyFrozen StandbyPhase = "frozen"
	// StandbySyncing means that the source has sent consistent data and its containers run again.
	// The target has yet to confirm that the copy is on its disk.
	StandbySyncing StandbyPhase = "syncing"
)

// StandbyRun is a standby copy in progress. Volumes that are copied together have the same ID, and
// differ only in Of, Epoch and Slot.
type StandbyRun struct {
	ID   uint64 `json:"id"` // the index of its BeginStandby
	From string `json:"from"`
	To   string `json:"to"`
	// Of is the key of the parent's volume if the copy is for a preview; see PreviewData.
	Of string `json:"of,omitempty" level:"18"`
	// Method is QuiescePause, QuiesceStop or StandbyDump.
	Method string `json:"method"`
	// Epoch, Slot, At and FreezeMS become those of the StandbyCopy.
	Epoch    uint64 `json:"epoch,omitempty"`
	Slot     int    `json:"slot,omitempty"`
	At       int64  `json:"at"`
	FreezeMS int64  `json:"freeze_ms,omitempty"`

	Phase StandbyPhase `json:"phase"`
	Since int64        `json:"since"` // timestamp of the phase or of the last progress, ms
	// Deadline is the time (ms) at which the freeze ends, even if the copy is not complete.
	Deadline int64 `json:"deadline,omitempty"`
	// Bytes is the progress of the current round. In StandbySyncing, it is the size of a dump.
	Bytes int64 `json:"bytes,omitempty"`
	// ForCheckpoint is set if no ordinary copy was due. It then leaves their schedule and their failures alone.
	ForCheckpoint bool `json:"for_checkpoint,omitempty" level:"19"`
}

// BackupKey returns the key of the BackupRecord for a volume's key. They differ only for the
// replicas of a volume with a dump.
func (s *State) BackupKey(key string) string {
	if _, v, ok := s.BackupOwner(key); ok && v.Backup.Method() == appspec.StandbyDump {
		return v.Name
	}
	return key
}

// BackupKeys returns the sorted keys that are to be copied, with or without a record.
func (s *State) BackupKeys() (keys []string) {
	for _, r := range s.Volumes {
		if _, _, ok := s.BackupOwner(r.Key); ok {
			keys = append(keys, s.BackupKey(r.Key))
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// StandbyRunOf returns the records of the copy with that ID; none once it has ended.
func (s *State) StandbyRunOf(id uint64) []BackupRecord {
	return filter(s.Backups, func(b BackupRecord) bool { return id != 0 && b.Run.ID == id })
}

// PausedSince reports whether a row's container may have been paused for a standby copy at the
// given time (ms) or later. A check that started then and failed says nothing about the container.
func (s *State) PausedSince(row Container, at int64) bool {
	return len(s.Backups) > 0 && slices.ContainsFunc(s.RowVolumes(row), func(r VolumeRecord) bool {
		b, _ := s.BackupRecord(r.Key)
		return b.PausedUntil != 0 && b.PausedUntil >= at
	})
}

// StandbySource returns the node from which a key of BackupKeys is copied, or why it cannot be
// copied now.
func (s *State) StandbySource(key string) (node string, err error) {
	if s.CopiedOnlyForCheckpoint(key) {
		return s.FileCopySource(key)
	}
	sv, v, declared := s.BackupOwner(key)
	if !declared {
		return "", fmt.Errorf("%w: volume %s has no backup: add backup to it in the spec of its service; in a Compose file, under x-orch of the volume or of the directory's mount", ErrVolumeConflict, key)
	}
	if v.Backup.Method() == appspec.StandbyDump {
		return s.dumpSource(sv, key)
	}
	return s.FileCopySource(key)
}

// FileCopySource returns the node from which the files of a volume are copied, or why they cannot be now.
func (s *State) FileCopySource(key string) (node string, err error) {
	r, _ := s.Volume(key)
	if reason := s.standbyObstacle(r); reason != "" {
		return "", fmt.Errorf("%w: volume %s %s", ErrVolumeConflict, key, reason)
	}
	return r.Node, nil
}

func (s *State) standbyObstacle(r VolumeRecord) string {
	switch owner, member := s.Node(r.Node); {
	case r.Node == "" || r.State == VolumeNew:
		return "has no data yet"
	case !member || owner.Status.gone():
		return "is on " + r.Node + ", which is down"
	case r.Outdated:
		return "went back in time on " + r.Node
	case r.Missing:
		return "is missing on " + r.Node
	case r.Moving():
		return "is moving to " + r.Move.To
	case s.checkNotRestoring(r.Key) != nil:
		return "is being restored"
	case r.State != VolumeReady:
		return "has not been confirmed by " + r.Node + " yet"
	}
	return ""
}

func (s *State) dumpSource(sv Service, key string) (string, error) {
	for _, row := range s.DumpRows(key) {
		if n, _ := s.Node(row.Node); !n.Status.gone() {
			return row.Node, nil
		}
	}
	return "", fmt.Errorf("%w: service %s has no healthy and ready container to run the dump of volume %s in", ErrVolumeConflict, sv.Name, key)
}

// StandbyGroup returns the keys that are copied in one freeze with a key of BackupKeys, sorted and
// including that one, and their method. If any of them asks for QuiesceStop, that applies to all.
func (s *State) StandbyGroup(key string) (keys []string, method string) {
	if _, v, ok := s.BackupOwner(key); ok && v.Backup.Method() == appspec.StandbyDump &&
		!s.CopiedOnlyForCheckpoint(key) {
		return []string{key}, appspec.StandbyDump
	}
	return s.FileCopyGroup(key)
}

// FileCopyGroup is StandbyGroup for a copy of a volume's files. It has key itself only if a backup or a
// checkpoint asks for those.
func (s *State) FileCopyGroup(key string) (keys []string, method string) {
	r, _ := s.Volume(key)
	method = appspec.QuiescePause
	for _, member := range s.MoveGroup(r) {
		if s.CopiedOnlyForCheckpoint(member.Key) {
			keys = append(keys, member.Key)
			continue
		}
		_, v, ok := s.BackupOwner(member.Key)
		if !ok || v.Backup.Method() == appspec.StandbyDump || member.State == VolumeNew {
			continue
		}
		keys = append(keys, member.Key)
		if v.Backup.Method() == appspec.QuiesceStop {
			method = appspec.QuiesceStop
		}
	}
	return keys, method
}

// FrozenReason says why a volume is Frozen, as in "volume db is moving to n2".
func (r VolumeRecord) FrozenReason() string {
	if r.Moving() {
		return "moving to " + r.Move.To
	}
	if r.Restoring {
		return "being restored"
	}
	return "being copied for its backup"
}

// checkStandbyRuns checks that no copy is written over the last good one, and that a volume is
// stopped only for a copy that is in its last round.
func checkStandbyRuns(s *State) error {
	for i, b := range s.Backups {
		switch {
		case i > 0 && s.Backups[i-1].Key >= b.Key:
			return fmt.Errorf("backup %s is not after %s", b.Key, s.Backups[i-1].Key)
		case b.Run.ID != 0 && b.Run.To == b.Standby.Node && b.Run.Slot == b.Standby.Slot:
			return fmt.Errorf("copy %d of %s is written over the last good copy", b.Run.ID, b.Key)
		}
	}
	for _, r := range s.Volumes {
		stops := slices.ContainsFunc(s.Backups, func(b BackupRecord) bool { return b.SourceKey() == r.Key && b.Run.stopsContainers() })
		if r.StoppedForCopy != stops {
			return fmt.Errorf("volume %s has stopped_for_copy %t, but its copies say %t", r.Key, r.StoppedForCopy, stops)
		}
	}
	return checkPreviewCopies(s)
}

func (run StandbyRun) stopsContainers() bool {
	return run.Method == appspec.QuiesceStop && run.Phase == StandbyFrozen
}

// FrozenSibling returns a volume that is frozen for another copy and has a user in common with a
// copy's volumes, or "". Freezing both would take out two replicas of one service.
func (s *State) FrozenSibling(id uint64) string {
	usersOf := func(key string) []string {
		name, _, _ := appspec.ParseVolumeKey(key)
		return s.VolumeUsers(name)
	}
	var keys, users []string
	for _, b := range s.StandbyRunOf(id) {
		keys, users = append(keys, b.SourceKey()), append(users, usersOf(b.SourceKey())...)
	}
	for _, b := range s.Backups {
		if b.Run.ID != id && b.Run.Phase == StandbyFrozen && (slices.Contains(keys, b.SourceKey()) ||
			slices.ContainsFunc(usersOf(b.SourceKey()), func(user string) bool { return slices.Contains(users, user) })) {
			return b.SourceKey()
		}
	}
	return ""
}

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
