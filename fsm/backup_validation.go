package fsm

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"
	"unicode"
)

const (
	minBackupInterval = 10 * time.Second
	maxBackupInterval = 31 * 24 * time.Hour
	// minRestoreAfter leaves the owner 10 s without a leader, which is enough for an election.
	minRestoreAfter = 20 * time.Second
	maxRestoreAfter = 7 * 24 * time.Hour
)

// maxRestoreHint limits Backup.RestoreHint, in bytes: one line of a terminal.
const maxRestoreHint = 200

// restores reports whether the volume continues from its standby copy when its node is lost.
func (v Volume) restores() bool { return v.IfLost == IfLostRestore }

// checkBackups validates backup, if_lost: restore and restore_after.
func (s Spec) checkBackups(check func(ok bool, key string, value any, want string)) {
	// What agrees with the first volume of each kind agrees with all, so the others need no comparison.
	var firstOfKind []Volume
	for i, v := range s.Volumes {
		key := fmt.Sprintf("volumes[%d]", i)
		v.checkRestore(key, check)
		if first, _ := s.Volume(v.Name); !reflect.DeepEqual(first.Backup, v.Backup) && v.Backup != nil {
			check(false, key+".backup", "", fmt.Sprintf("volume %s is listed twice: declare its backup in the first entry", v.Name))
		}

		if v.Backup != nil {
			check(!v.perNode(), key+".backup", "",
				fmt.Sprintf("a volume with %s has a directory on each node and cannot be backed up: use scope: cluster or scope: replica", v.declaration()))
			v.Backup.check(key+".backup", check)
			copiesFiles := len(v.Backup.Dump) == 0 && v.Scope != ScopeReplica
			check(copiesFiles || v.Backup.Checkpoint != CheckpointRequired, key+".backup.checkpoint", `"required"`,
				`"auto" or "off", because a volume with dump or scope: replica can have no checkpoint`)
		}

		for _, other := range firstOfKind {
			checkMountedTogether(key, v, other, check)
		}

		if !slices.ContainsFunc(firstOfKind, v.hasSameRules) {
			firstOfKind = append(firstOfKind, v)
		}
	}
}

// hasSameRules reports whether checkMountedTogether compares the same keys of two volumes.
func (v Volume) hasSameRules(other Volume) bool {
	isCopied := func(v Volume) bool { return v.Backup != nil && v.Backup.Method() != StandbyDump }
	return v.perNode() == other.perNode() && v.restores() == other.restores() && isCopied(v) == isCopied(other)
}

func (v Volume) checkRestore(key string, check func(ok bool, key string, value any, want string)) {
	if !v.restores() {
		check(v.RestoreAfter == 0, key+".restore_after", "", "applies only to if_lost: restore: add that, or remove restore_after")
		return
	}
	after := v.RestoreDelay()
	check(after >= minRestoreAfter && after <= maxRestoreAfter, key+".restore_after", FormatDuration(after), fmt.Sprintf("%s to %s", minRestoreAfter, FormatDuration(maxRestoreAfter)))
	check(v.Backup != nil, key+".if_lost", "", "restore needs a standby copy: add backup, such as backup: {every: 5m}")
	check(v.Backup == nil || len(v.Backup.Dump) == 0, key+".if_lost", "", "a volume cannot be restored from a dump: remove backup.dump, or if_lost")
}

func (b Backup) check(key string, check func(ok bool, key string, value any, want string)) {
	every := b.Interval()
	check(every >= minBackupInterval && every <= maxBackupInterval, key+".every", FormatDuration(every), fmt.Sprintf("%s to %s", minBackupInterval, FormatDuration(maxBackupInterval)))
	if err := b.Keep.Validate(); err != nil {
		check(false, key+".keep", "", err.Error())
	}
	check(slices.Contains([]string{"", QuiescePause, QuiesceStop}, b.Quiesce), key+".quiesce", fmt.Sprintf("%q", b.Quiesce), `"pause" or "stop"`)
	check(slices.Contains([]string{"", CheckpointAuto, CheckpointRequired, CheckpointOff}, b.Checkpoint),
		key+".checkpoint", fmt.Sprintf("%q", b.Checkpoint), `"auto", "required" or "off"`)
	check(b.Quiesce == "" || len(b.Dump) == 0, key+".quiesce", "", "a dump runs while the service does: remove quiesce, or dump")
	check(len(b.Dump) == 0 || b.Dump[0] != "", key+".dump", `""`, "a command such as [pg_dumpall]")
	check(b.RestoreHint == "" || len(b.Dump) > 0, key+".restore_hint", "", "applies only to a dump: add dump, or remove restore_hint")
	check(len(b.RestoreHint) <= maxRestoreHint && !strings.ContainsFunc(b.RestoreHint, unicode.IsControl), key+".restore_hint", fmt.Sprintf("%.80q", b.RestoreHint),
		fmt.Sprintf("one line of at most %d bytes", maxRestoreHint))
	check(b.hasValidReadBack(), key+".read_back", fmt.Sprintf("%.40q", b.ReadBack),
		fmt.Sprintf(`a duration from %s to %s, or "off"`, minBackupInterval, FormatDuration(maxReadBack)))
	check(len(b.Verify) == 0 || b.Verify[0] != "", key+".verify", `""`, "a command such as [test, -s, /data/app.db]")
}

// checkMountedTogether compares two volumes of one container, which are copied and restored as one.
func checkMountedTogether(key string, v, other Volume, check func(ok bool, key string, value any, want string)) {
	if v.perNode() || other.perNode() {
		return
	}
	check(v.restores() == other.restores(), key+".if_lost", "",
		fmt.Sprintf("volumes %s and %s are mounted together: give if_lost: restore to both or to neither", other.Name, v.Name))
	check(!v.restores() || !other.restores() || v.RestoreDelay() == other.RestoreDelay(), key+".restore_after", "",
		fmt.Sprintf("volumes %s and %s are mounted together: give both the same restore_after", other.Name, v.Name))
	if v.Backup != nil && other.Backup != nil {
		ours, theirs := v.Backup.Method(), other.Backup.Method()
		check(ours == theirs || ours == StandbyDump || theirs == StandbyDump, key+".backup.quiesce", "",
			fmt.Sprintf("volumes %s and %s are copied together: give both the same quiesce", other.Name, v.Name))
	}
}

// conflictWithBackups refuses a backup that would never be made, or that another service
// contradicts. The services of a project are applied one by one, so a change may pass through
// states in which they differ.
func (s *State) conflictWithBackups(spec Spec, v Volume) error {
	_, recorded := s.Volume(v.Name)
	unscoped := v.Backup != nil && v.Scope == "" && !recorded
	if unscoped && !spec.impliesCluster(v) {
		return unscopedBackupError(v)
	}

	old, _ := s.Service(spec.Name)
	_, had := old.Spec.Volume(v.Name)
	for _, sv := range s.Services {
		theirs, uses := sv.Spec.Volume(v.Name)
		if !uses || sv.Name == spec.Name || sv.Removing {
			continue
		}

		sameProject := spec.Project != "" && spec.Project == sv.Spec.Project
		switch {
		case unscoped && !sv.Spec.impliesCluster(theirs):
			return unscopedBackupError(v)
		case sameProject && had:
		case v.Backup != nil && theirs.Backup != nil && !reflect.DeepEqual(v.Backup, theirs.Backup):
			return fmt.Errorf("%w: volume %s has a different backup in service %s: declare it in only one of them, or the same way in both",
				ErrVolumeConflict, v.Name, sv.Name)
		case v.restores() && theirs.IfLost == IfLostWait, theirs.restores() && v.IfLost == IfLostWait,
			v.restores() && theirs.restores() && v.RestoreDelay() != theirs.RestoreDelay():
			return fmt.Errorf("%w: volume %s has a different if_lost or restore_after in service %s: declare them in only one of them, or the same way in both",
				ErrVolumeConflict, v.Name, sv.Name)
		case v.restores() && !theirs.restores() && !sameProject:
			if err := checkRestoredTogether(sv.Spec, v.Name, spec); err != nil {
				return err
			}
		case theirs.restores() && !v.restores():
			if err := checkRestoredTogether(spec, v.Name, sv.Spec); err != nil {
				return err
			}
		}
	}

	return nil
}

func unscopedBackupError(v Volume) error {
	return fmt.Errorf("%w: volume %s has no scope, so each node has its own directory, and cannot be backed up: add scope: cluster or scope: replica",
		ErrVolumeConflict, v.Name)
}

// checkRestoredTogether refuses a user that mounts a volume which the owner's spec restores together
// with one that would stay on the lost node.
func checkRestoredTogether(user Spec, restored string, owner Spec) error {
	for _, other := range user.Volumes {
		if declared, _ := owner.Volume(other.Name); !other.perNode() && !declared.restores() {
			return fmt.Errorf("%w: volume %s has if_lost: restore in service %s, and service %s mounts it together with %s: give if_lost: restore to both volumes there, or to neither",
				ErrVolumeConflict, restored, owner.Name, user.Name, other.Name)
		}
	}
	return nil
}
