package fsm

import (
	"cmp"
	"slices"
	"time"

	"orch/fsm/appspec"
)

// The stages of a volume's backup. Each works on the result of the one before.
const (
	StageCopy         = "copy"
	StageBackup       = "backup"
	StageVerification = "verification"
)

const (
	// A stage may be late by its interval, within these limits, before it is overdue.
	minBackupAllowance = 10 * time.Minute
	maxBackupAllowance = 6 * time.Hour
	// maxBackupFailures in a row make a copy or backup overdue, however long its interval is.
	maxBackupFailures = 3
)

// BackupStage is the status of one stage of a volume's backup.
type BackupStage struct {
	Name string
	// Last is the time (ms) of the data in the last copy or backup, or at which a verification last
	// passed. It is 0 if there is none.
	Last    int64
	Failure BackupFailure
	Overdue bool
}

// BackupStages returns the stages that apply to a key of BackupKeys, at cluster time now. A stage
// that only waits for the one before is not overdue itself.
func (s *State) BackupStages(key string, now int64) []BackupStage {
	sv, v, declared := s.BackupOwner(key)
	if !declared {
		return nil
	}

	r, _ := s.BackupRecord(key)
	interval := v.Backup.Interval()
	since := sv.declaredSince(v.Name, func(appspec.Backup) bool { return true })

	standby := BackupStage{Name: StageCopy, Failure: r.CopyFailure}
	if !r.Standby.Missing {
		standby.Last = r.Standby.At
	}
	record, recorded := s.Volume(key)
	hasNoData := recorded && record.State == VolumeNew
	cannotDump := sv.Stopped && v.Backup.Method() == appspec.StandbyDump
	idle := hasNoData || cannotDump
	standby.Overdue = !idle && (standby.Failure.Count >= maxBackupFailures || isLate(standby.Last, since, interval, now))
	stages := []BackupStage{standby}

	if s.StoresBackups() {
		since = max(since, s.repositorySince())
		stored := BackupStage{Name: StageBackup, Last: r.History.Newest.At, Failure: r.History.Failure}
		behind := standby.Last != 0 && r.AwaitsUpload() && (stored.Last == 0 || r.Standby.At > stored.Last)
		// The allowance of the copy comes first.
		late := isLate(stored.Last, since, interval, now-backupAllowance(interval).Milliseconds())
		stored.Overdue = behind && (stored.Failure.Count >= maxBackupFailures || late)
		stages = append(stages, stored)
	}

	read := r.History.ReadBack
	if sv.Spec.Verifies(key) {
		since = max(since, sv.declaredSince(v.Name, func(b appspec.Backup) bool { return len(b.Verify) > 0 }))
		verified := BackupStage{Name: StageVerification, Last: r.Verification.Passed}
		verified.Failure = cmp.Or(r.Verification.Failure, read.Damage)
		late := stages[len(stages)-1].Last != 0 && isLate(verified.Last, since, VerifyInterval, now)
		// One failure is enough: it is evidence that the backup cannot be used.
		verified.Overdue = verified.Failure.Count > 0 || late
		stages = append(stages, verified)
	} else if damaged := read.Damage.Count > 0; damaged || read.Passed != 0 { // a late read-back is not overdue
		verified := BackupStage{Name: StageVerification, Last: read.Passed, Failure: read.Damage, Overdue: damaged}
		stages = append(stages, verified)
	}

	return stages
}

func backupAllowance(interval time.Duration) time.Duration {
	return min(max(interval, minBackupAllowance), maxBackupAllowance)
}

// isLate reports whether something that last succeeded at last (0: never), and has been wanted from
// since on, has used up its allowance.
func isLate(last, since int64, interval time.Duration, now int64) bool {
	due := since
	if last != 0 {
		due = max(due, last+interval.Milliseconds())
	}
	return now-due > backupAllowance(interval).Milliseconds()
}

// declaredSince returns the time (ms) since which the service's revisions have had a matching backup
// for a volume, as far as they are kept.
func (sv Service) declaredSince(volume string, matches func(appspec.Backup) bool) (since int64) {
	for _, r := range slices.Backward(sv.Revisions) {
		if v, _ := r.Spec.Volume(volume); v.Backup == nil || !matches(*v.Backup) {
			break
		}
		since = r.At
	}
	return since
}

// repositorySince returns the time (ms) since which the repository takes backups, or 0 if that is older than
// the events.
func (s *State) repositorySince() int64 {
	for _, e := range slices.Backward(s.Events) {
		if e.Kind == "backup-repository-set" || e.Kind == "cluster-restored" {
			return e.At
		}
	}
	return 0
}
