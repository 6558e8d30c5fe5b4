package fsm

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"time"

	"orch/fsm/appspec"
)

const (
	// VerifyInterval is the time between two verifications that pass.
	VerifyInterval = 24 * time.Hour
	// VerifyTimeout limits one verification: the restore and the command together.
	VerifyTimeout = 4 * time.Hour
)

// Verification is the state of the daily test of a volume's newest backup.
type Verification struct {
	// Passed is the time (ms) at which a test last passed.
	Passed  int64         `json:"passed,omitempty"`
	Failure BackupFailure `json:"failure,omitzero"`
	// Run is the test in progress.
	Run VerificationRun `json:"run,omitzero"`
	// Ended is the ID of the last run that passed or failed.
	Ended uint64 `json:"ended,omitempty"`
	// Requested is true from a user's request until a run begins.
	Requested bool `json:"requested,omitempty"`
}

// VerificationRun is the order to a node to restore a backup and run backup.verify on it.
type VerificationRun struct {
	ID   uint64 `json:"id"` // the index of its BeginVerification
	Node string `json:"node"`
	// Revision is the revision of the service that provides the image and the command.
	Revision uint64 `json:"revision"`
	// Backup is the ID of a backup in the repository. Empty means the node's standby copy.
	Backup string `json:"backup,omitempty"`
	Began  int64  `json:"began"` // timestamp, ms
}

const (
	// ExportKey stands for the export where a read-back takes the key of a volume. No volume can have it.
	ExportKey = "the export"
)

// ReadBack is the state of the regular reading of a volume's newest backup, or of the newest export.
type ReadBack struct {
	// Since is the time (ms) from which the first run is scheduled.
	Since int64 `json:"since,omitempty"`
	// Passed is the time (ms) at which the newest backup was last found whole.
	Passed int64 `json:"passed,omitempty"`
	// Damage stays until a run passes.
	Damage BackupFailure `json:"damage,omitzero"`
	// Unread is set if the last run could not tell whether the backup is whole.
	Unread BackupFailure `json:"unread,omitzero"`
	// Suspect is the ID of a backup in which a restore has met damage, until it has been read again.
	Suspect string `json:"suspect,omitempty"`
	// Requested is true from a user's request until a run begins.
	Requested bool        `json:"requested,omitempty"`
	Run       ReadBackRun `json:"run,omitzero"`
	// Ended is the ID of the last run that was not canceled.
	Ended uint64 `json:"ended,omitempty"`
}

// ReadBackRun is the order to a node to read a backup.
type ReadBackRun struct {
	ID   uint64 `json:"id"` // the index of its BeginReadBack
	Node string `json:"node"`
	// Suspect is the backup to read. Empty means the newest.
	Suspect   string `json:"suspect,omitempty"`
	Requested bool   `json:"requested,omitempty"`
}

// ReadBackKeys returns the keys that have something in the repository, including ExportKey.
func (s *State) ReadBackKeys() (keys []string) {
	for _, r := range s.Backups {
		if r.History.Newest.ID != "" {
			keys = append(keys, r.Key)
		}
	}
	if s.Export.ID != "" {
		keys = append(keys, ExportKey)
	}
	return keys
}

// ReadBack returns the state of a key's read-back.
func (s *State) ReadBack(key string) ReadBack {
	if key == ExportKey {
		return s.Export.ReadBack
	}
	r, _ := s.BackupRecord(key)
	return r.History.ReadBack
}

// NewestBackup returns restic's ID of a volume's newest backup or of the newest export, or "".
func (s *State) NewestBackup(key string) string {
	if key == ExportKey {
		return s.Export.ID
	}
	r, _ := s.BackupRecord(key)
	return r.History.Newest.ID
}

// CanReadBack reports whether a key has a backup that may be read back, on schedule or on request.
func (s *State) CanReadBack(key string) bool {
	if s.AtLevel() < IntegrityLevel || !s.StoresBackups() || s.NewestBackup(key) == "" {
		return false
	}
	if key == ExportKey {
		return true
	}
	_, _, declared := s.BackupOwner(key)
	return declared && s.BackupKey(key) == key
}

// ReadBackInterval returns the time between two read-backs of a key, or 0 if none is scheduled.
func (s *State) ReadBackInterval(key string) time.Duration {
	if s.AtLevel() < IntegrityLevel || !s.StoresBackups() {
		return 0
	}
	if key == ExportKey {
		return s.exportReadBackInterval()
	}
	sv, v, declared := s.BackupOwner(key)
	if !declared || sv.Spec.Verifies(key) {
		return 0
	}
	return v.Backup.ReadBackInterval()
}

// exportReadBackInterval is the shortest of the volumes' intervals, because the export has no spec.
func (s *State) exportReadBackInterval() (shortest time.Duration) {
	declared := false
	for _, sv := range s.Services {
		for _, v := range sv.Spec.Volumes {
			if v.Backup == nil {
				continue
			}
			declared = true
			if interval := v.Backup.ReadBackInterval(); interval != 0 {
				shortest = min(interval, cmp.Or(shortest, interval))
			}
		}
	}
	if !declared {
		return appspec.DefaultReadBack
	}
	return shortest
}

// ReadBackDue returns the time (ms) at which a key is to be found whole next. First runs are spread over
// a week, so that an upgrade does not download every backup at once.
func (s *State) ReadBackDue(key string) (due int64, scheduled bool) {
	state, interval := s.ReadBack(key), s.ReadBackInterval(key)
	if interval <= 0 || state.Since == 0 {
		return 0, false
	}
	if state.Passed != 0 {
		return state.Passed + interval.Milliseconds(), true
	}
	hash := sha256.Sum256([]byte(s.ClusterID + key))
	delay := binary.BigEndian.Uint64(hash[:]) % uint64(min(interval, appspec.DefaultReadBack))
	return state.Since + time.Duration(delay).Milliseconds(), true
}

// BackupFoundWhole returns the time (ms) at which a key's newest backup last passed a read-back or
// backup.verify, or 0.
func (s *State) BackupFoundWhole(key string) int64 {
	r, _ := s.BackupRecord(key)
	passed := s.ReadBack(key).Passed
	// An earlier verification has tested the standby copy, or another repository.
	if r.History.Newest.ID != "" && r.Verification.Passed > s.repositorySince() {
		return max(passed, r.Verification.Passed)
	}
	return passed
}

// RunningReadBack returns the read-back in progress. Its ID is 0 if there is none.
func (s *State) RunningReadBack() (key string, run ReadBackRun) {
	for _, r := range s.Backups {
		if run := r.History.ReadBack.Run; run.ID != 0 {
			return r.Key, run
		}
	}
	return ExportKey, s.Export.ReadBack.Run
}
