package appspec

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"
	"unicode"
)

// Backup configures the standby copy and the backups of a volume.
type Backup struct {
	// Every is the time between two copies; see Interval.
	Every Duration `json:"every,omitempty" yaml:"every,omitempty"`
	// Keep says which backups stay in the repository.
	Keep Retention `json:"keep,omitempty" yaml:"keep,omitempty"`
	// Quiesce says how the volume's containers are kept from writing. Empty means QuiescePause.
	Quiesce string `json:"quiesce,omitempty" yaml:"quiesce,omitempty"`
	// Dump runs in a container of the service. Its output is copied instead of the directory.
	Dump []string `json:"dump,omitempty" yaml:"dump,omitempty"`
	// Verify runs on a restored backup, in the service's image. Exit code 0 means that it is good.
	Verify []string `json:"verify,omitempty" yaml:"verify,omitempty"`
	// RestoreHint is the command that loads a dump after a total loss, with {id} for the ID of the backup.
	// It is only printed.
	RestoreHint string `json:"restore_hint,omitempty" yaml:"restore_hint,omitempty" level:"18"`
	// Checkpoint decides whether an apply takes a checkpoint of the volume. Empty means CheckpointAuto.
	Checkpoint string `json:"checkpoint,omitempty" yaml:"checkpoint,omitempty" level:"19"`
	// ReadBack is the time between two reads of the newest backup, or "off". Empty means 7d. It does not
	// apply to a backup with Verify.
	ReadBack string `json:"read_back,omitempty" yaml:"read_back,omitempty" level:"20"`
}

// The values of Backup.Checkpoint.
const (
	CheckpointAuto     = "auto"     // unless the copy stops a container or pauses it for long
	CheckpointRequired = "required" // also then; an apply is refused if the volume can have none
	CheckpointOff      = "off"
)

// The values of Backup.Quiesce.
const (
	QuiescePause = "pause"
	QuiesceStop  = "stop"
)

const (
	defaultBackupInterval = time.Hour
	defaultRestoreAfter   = 5 * time.Minute
)

// Interval returns the time between two copies.
func (b Backup) Interval() time.Duration {
	return cmp.Or(time.Duration(b.Every), defaultBackupInterval)
}

// RestoreDelay returns how long the owner of a volume with IfLostRestore must be lost before the
// standby copy replaces it. The owner stops the volume's containers after half of that.
func (v Volume) RestoreDelay() time.Duration {
	return cmp.Or(time.Duration(v.RestoreAfter), defaultRestoreAfter)
}

// StandbyDump is the StandbyRun.Method of a volume with Backup.Dump.
const StandbyDump = "dump"

// Method returns how a consistent copy is made: QuiescePause, QuiesceStop or StandbyDump.
func (b Backup) Method() string {
	switch {
	case len(b.Dump) > 0:
		return StandbyDump
	case b.Quiesce == QuiesceStop:
		return QuiesceStop
	}
	return QuiescePause
}

const (
	readBackOff     = "off"
	DefaultReadBack = 7 * 24 * time.Hour
	maxReadBack     = 365 * 24 * time.Hour
)

// ReadBackInterval returns 0 for "off", and for a value that is no duration.
func (b Backup) ReadBackInterval() time.Duration {
	if b.ReadBack == "" {
		return DefaultReadBack
	}
	var interval Duration
	if interval.UnmarshalText([]byte(b.ReadBack)) != nil {
		return 0
	}
	return time.Duration(interval)
}

func (b Backup) hasValidReadBack() bool {
	interval := b.ReadBackInterval()
	return b.ReadBack == readBackOff || (interval >= minBackupInterval && interval <= maxReadBack)
}

// Verifies reports whether the spec has a backup.verify for the volume with that key.
func (s Spec) Verifies(key string) bool {
	name, _, _ := ParseVolumeKey(key)
	v, _ := s.Volume(name)
	return v.Backup != nil && len(v.Backup.Verify) > 0
}

const (
	minBackupInterval = 10 * time.Second
	maxBackupInterval = 31 * 24 * time.Hour
	// minRestoreAfter leaves the owner 10 s without a leader, which is enough for an election.
	minRestoreAfter = 20 * time.Second
	maxRestoreAfter = 7 * 24 * time.Hour
)

// maxRestoreHint limits Backup.RestoreHint, in bytes: one line of a terminal.
const maxRestoreHint = 200

// Restores reports whether the volume continues from its standby copy when its node is lost.
func (v Volume) Restores() bool { return v.IfLost == IfLostRestore }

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
			check(!v.PerNode(), key+".backup", "",
				fmt.Sprintf("a volume with %s has a directory on each node and cannot be backed up: use scope: cluster or scope: replica", v.Declaration()))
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
	return v.PerNode() == other.PerNode() && v.Restores() == other.Restores() && isCopied(v) == isCopied(other)
}

func (v Volume) checkRestore(key string, check func(ok bool, key string, value any, want string)) {
	if !v.Restores() {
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
	if v.PerNode() || other.PerNode() {
		return
	}
	check(v.Restores() == other.Restores(), key+".if_lost", "",
		fmt.Sprintf("volumes %s and %s are mounted together: give if_lost: restore to both or to neither", other.Name, v.Name))
	check(!v.Restores() || !other.Restores() || v.RestoreDelay() == other.RestoreDelay(), key+".restore_after", "",
		fmt.Sprintf("volumes %s and %s are mounted together: give both the same restore_after", other.Name, v.Name))
	if v.Backup != nil && other.Backup != nil {
		ours, theirs := v.Backup.Method(), other.Backup.Method()
		check(ours == theirs || ours == StandbyDump || theirs == StandbyDump, key+".backup.quiesce", "",
			fmt.Sprintf("volumes %s and %s are copied together: give both the same quiesce", other.Name, v.Name))
	}
}
