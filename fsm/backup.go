package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"orch/fsm/appspec"
)

// BackupRecord is the state of the copies and backups of one volume.
type BackupRecord struct {
	// Key is the volume's key. The replicas of a volume with a dump share one record, whose key is
	// the volume's name.
	Key string `json:"key"`
	// Standby is the last good copy.
	Standby StandbyCopy `json:"standby,omitzero"`
	// KeepBefore is the last index at which the copies became the only source of some data; see KeepsCopy.
	KeepBefore uint64 `json:"keep_before,omitempty" level:"23"`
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

// maxResticID is the length of the ID of a restic repository or snapshot.
const maxResticID = 64

// BackupRepository is the restic repository in which the cluster stores its backups.
type BackupRepository struct {
	// ID is restic's ID of the repository.
	ID string `json:"id"`
	// Location is a directory, an S3 bucket or an SFTP URL, as restic takes it.
	Location string `json:"location"`
	Region   string `json:"region,omitempty"`
	// Password is sealed; see agent/cluster/pki.
	Password string `json:"password"`
	// Credentials are the sealed S3 or SSH keys. Without them a node uses its instance role.
	Credentials string `json:"credentials,omitempty"`
	// PasswordPending is true until a client confirms that it has printed the generated password.
	PasswordPending bool `json:"password_pending,omitempty"`
	// Export is true if the repository also gets exports, so that its password opens the services' secrets.
	Export bool `json:"export,omitempty" level:"18"`
}

// BackupHistory is what the cluster remembers of a volume's backups. The repository has the list.
type BackupHistory struct {
	Newest  StoredBackup  `json:"newest,omitzero"`
	Failure BackupFailure `json:"failure,omitzero"`
	// PruneFailure is the last failure to delete expired backups.
	PruneFailure BackupFailure `json:"prune_failure,omitzero"`
	// Series is the ID of the first copy that was stored. It tells this volume's backups from those
	// of a removed volume that had the same name.
	Series uint64 `json:"series,omitempty"`
	// Keep is the retention under which Newest was stored. It outlives the service that declared it.
	Keep appspec.Retention `json:"keep,omitempty" level:"18"`
	// ReadBack is the state of the regular reading of the newest backup.
	ReadBack ReadBack `json:"read_back,omitzero" level:"20"`
}

// StoredBackup is a standby copy that was stored in the repository.
type StoredBackup struct {
	ID   string `json:"id"`   // restic's snapshot ID
	Copy uint64 `json:"copy"` // the StandbyCopy.ID
	At   int64  `json:"at"`   // the StandbyCopy.At
	// Warning names the files that restic does not restore as they are.
	Warning string `json:"warning,omitempty" level:"18"`
}

// ExportRecord is what the cluster remembers of its exports: the copies of its projects, specs and
// settings in the backup repository.
type ExportRecord struct {
	// ID is restic's ID of the newest export, At its time (ms), and Digest identifies its content.
	ID     string `json:"id,omitempty"`
	At     int64  `json:"at,omitempty"`
	Digest string `json:"digest,omitempty"`
	// Requested is the index of the last RequestExport, and Index that of the state which the last
	// attempt read.
	Requested uint64        `json:"requested,omitempty"`
	Index     uint64        `json:"index,omitempty"`
	Failure   BackupFailure `json:"failure,omitzero"`
	// ReadBack is the state of the regular reading of the newest export.
	ReadBack ReadBack `json:"read_back,omitzero" level:"20"`
}

// Pending reports whether a user waits for an attempt that has not ended.
func (e ExportRecord) Pending() bool { return e.Requested > e.Index }

// Overdue reports whether so many attempts have failed that the cluster counts as impaired.
func (e ExportRecord) Overdue() bool { return e.Failure.Count >= maxBackupFailures }

// StoresExports reports whether the leader is to store exports now.
func (s *State) StoresExports() bool { return s.StoresBackups() && s.BackupRepository.Export }

// DumpRows returns the containers in which the dump of a volume can run: the ready ones of the
// service that declares it. One that is only healthy may be starting, or have old data.
func (s *State) DumpRows(key string) []Container {
	sv, volume, ok := s.BackupOwner(key)
	if !ok || len(volume.Backup.Dump) == 0 {
		return nil
	}
	return filter(s.Rows(sv.Name), func(row Container) bool {
		_, mounts := sv.SpecOf(row).Volume(volume.Name)
		return mounts && row.Desired == Running && row.Observed == Running && sv.IsReady(row)
	})
}

// DumpFile is the name of the only file in the copy of a dump.
const DumpFile = "dump"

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

// BackupLosses says which protection volumes lose when the state becomes after. The sentences are
// for display, and are never stored.
func (s *State) BackupLosses(after *State) (losses []string) {
	names := append(s.backedUpVolumeNames(), after.backedUpVolumeNames()...)
	slices.Sort(names)

	add := func(format string, args ...any) { losses = append(losses, fmt.Sprintf(format, args...)) }
	for _, name := range slices.Compact(names) {
		_, was, had := s.BackupOwner(name)
		_, now, has := after.BackupOwner(name)
		if had && !has {
			add("backups of volume %s end, and its standby copy is %s; the backups in the repository are kept", name, after.standbyOutcome(name))
		}
		if !has {
			continue
		}

		if keep := s.currentRetention(name); now.Backup.Keep.KeepsLess(keep) {
			add("keep of volume %s goes from %s to %s, so its backups beyond that are deleted", name, keep, cmp.Or(now.Backup.Keep, appspec.DefaultRetention))
		} else if keep == "" && s.AtLevel() >= ProjectLevel && s.hasStoredBackup(name) { // an earlier release did not record its keep
			add("volume %s has earlier backups, and those beyond keep %s are deleted", name, cmp.Or(now.Backup.Keep, appspec.DefaultRetention))
		}

		if had && was.Backup.Method() != appspec.StandbyDump && now.Backup.Method() == appspec.StandbyDump {
			add("the standby copy of volume %s is deleted after the first dump, which you have to load yourself to restore it", name)
		}
		if s.WantedLease(name) != 0 && after.WantedLease(name) == 0 {
			add("volume %s is no longer restored automatically if its node is lost", name)
		}
	}

	return losses
}

// backedUpVolumeNames returns the name of each volume that a spec gives a backup, with repeats.
func (s *State) backedUpVolumeNames() (names []string) {
	for i := range s.Services {
		for _, v := range s.Services[i].Spec.Volumes {
			if v.Backup != nil {
				names = append(names, v.Name)
			}
		}
	}
	return names
}

func (s *State) hasStoredBackup(volume string) bool {
	return slices.ContainsFunc(s.Backups, func(b BackupRecord) bool { return keyCovers(volume, b.Key) && b.History.Newest.ID != "" })
}

// standbyOutcome says what the leader does with the standby copy of a volume that has no backup.
func (s *State) standbyOutcome(volume string) string {
	for _, sv := range s.Services {
		if v, mounted := sv.Spec.Volume(volume); mounted && !sv.Removing && !v.PerNode() {
			return "deleted"
		}
	}
	return "kept"
}

// currentRetention returns the keep of a volume, or else the one under which its newest backup was
// stored. It is empty if there is neither.
func (s *State) currentRetention(volume string) (keep appspec.Retention) {
	if _, v, declared := s.BackupOwner(volume); declared {
		return cmp.Or(v.Backup.Keep, appspec.DefaultRetention)
	}
	var newest int64
	for _, b := range s.Backups {
		if keyCovers(volume, b.Key) && b.History.Newest.At >= newest {
			keep, newest = b.History.Keep, b.History.Newest.At
		}
	}
	return keep
}
