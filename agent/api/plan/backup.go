package plan

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// backupPlan says what a volume's backup will do, or that an update removes it; before and after are
// the states without and with the spec.
func backupPlan(before, after *fsm.State, x appspec.Volume) string {
	if x.Backup == nil {
		_, _, had := before.BackupOwner(x.Name)
		if _, _, has := after.BackupOwner(x.Name); had && !has && after.ScopeOf(x) == appspec.ScopeNode {
			return "no longer made"
		} else if had && !has {
			return "no longer made; the standby copy is deleted"
		}
		return ""
	}

	every := appspec.FormatDuration(x.Backup.Interval())
	parts := []string{map[string]string{
		appspec.QuiescePause: "copied every " + every + "; its containers are paused while the last changes are copied",
		appspec.QuiesceStop:  "copied every " + every + "; its containers are stopped while the last changes are copied, and requests wait",
		appspec.StandbyDump:  "dumped every " + every + ", without a pause",
	}[x.Backup.Method()]}
	if after.BackupRepository == nil {
		parts = append(parts, "only the last copy is kept until 'orchctl backup init'")
	} else {
		parts = append(parts, "stored in the repository")
	}

	if len(x.Backup.Verify) > 0 {
		parts = append(parts, "verified daily")
	} else if interval := after.ReadBackInterval(x.Name); interval != 0 {
		parts = append(parts, "read back every "+appspec.FormatDuration(interval))
	}

	if x.IfLost == appspec.IfLostRestore {
		parts = append(parts, fmt.Sprintf("if its node is lost for %s, the last copy replaces it and newer writes are lost", FormatAge(x.RestoreDelay())))
	}
	if _, was, _ := before.BackupOwner(x.Name); before.AtLevel() < fsm.ProjectLevel && len(before.VolumeUsers(x.Name)) > 0 && !reflect.DeepEqual(was.Backup, x.Backup) {
		parts = append(parts, "until 'orchctl upgrade --finish', a rollback undoes this, also an automatic one")
	}

	return strings.Join(parts, "; ")
}

// backupRollbackWarnings says which protection volumes lose by a rollback to target, and which keep
// other backup settings than target has.
func backupRollbackWarnings(before, after *fsm.State, target appspec.Spec) []string {
	warnings := before.BackupLosses(after)
	sv, _ := after.Service(target.Name)
	for _, x := range sv.Spec.Volumes {
		if earlier, _ := target.Volume(x.Name); !reflect.DeepEqual(x.Backup, earlier.Backup) {
			warnings = append(warnings, fmt.Sprintf("volume %s keeps its current backup settings, which only 'orchctl apply' changes", x.Name))
		}
	}
	return warnings
}

// FormatAge rounds an age down to one unit, as in 45s, 90m, 30h or 3d.
func FormatAge(age time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case age < 2*time.Minute:
		return fmt.Sprintf("%ds", max(0, age)/time.Second)
	case age < 2*time.Hour:
		return fmt.Sprintf("%dm", age/time.Minute)
	case age < 2*day:
		return fmt.Sprintf("%dh", age/time.Hour)
	}
	return fmt.Sprintf("%dd", age/day)
}

// maxNamedVolumes is how many volumes a note names.
const maxNamedVolumes = 3

// BackupNotes returns one line for each way in which volumes are less protected than they could be.
// It is about the volumes whose keys include accepts.
func BackupNotes(v *fsm.State, include func(key string) bool) (notes []fsm.CodedNote) {
	if v.AtLevel() < fsm.BackupLevel {
		return nil
	}

	var unprotected, sameDisk, unpruned, inexact []string
	var pruneReason, warning string
	for _, r := range v.Volumes {
		if !include(r.Key) {
			continue
		}

		_, _, declared := v.BackupOwner(r.Key)
		b, _ := v.BackupRecord(v.BackupKey(r.Key))
		switch {
		case r.State == fsm.VolumeNew || len(v.VolumeUsers(r.Name())) == 0:
		case !declared:
			unprotected = append(unprotected, r.Name())
		case b.Standby.ID != 0 && !slices.ContainsFunc(v.Volumes, func(other fsm.VolumeRecord) bool {
			// A dump is safe enough next to one replica if another is elsewhere.
			return other.Name() == r.Name() && v.BackupKey(other.Key) == b.Key &&
				!v.SameLocation(other.Node, b.Standby.Node)
		}):
			sameDisk = append(sameDisk, b.Key)
		}

		if declared && b.History.PruneFailure.Count > 0 {
			unpruned, pruneReason = append(unpruned, b.Key), b.History.PruneFailure.Reason
		}
		if declared && b.History.Newest.Warning != "" {
			inexact, warning = append(inexact, b.Key), b.History.Newest.Warning
		}
	}

	note := func(code fsm.CauseCode, volumes []string, format string, args ...any) {
		volumes = slices.Compact(slices.Sorted(slices.Values(volumes)))
		var subjects []fsm.Cause
		for _, key := range volumes {
			subjects = append(subjects, fsm.Cause{Volume: key})
		}
		if len(volumes) > 0 {
			message := fmt.Sprintf(format, append([]any{nameVolumes(volumes)}, args...)...)
			notes = append(notes, fsm.CodedNote{Code: code, Message: message, Subjects: subjects})
		}
	}

	note("no-backup", unprotected, "no backup of %s: add 'backup: {}' to a volume whose data must survive its node; "+
		"in a Compose file, add 'x-orch: {backup: {}}' at the top level for all volumes, or to one volume or directory mount")
	note("standby-on-same-disk", sameDisk,
		"the standby copy of %s is on the same disk as the data; it moves to another node's disk when there is one")
	note("prune-failed", unpruned, "expired backups of %s are not being deleted: %s", pruneReason)
	note("inexact-backup", inexact, "a restore of %s from the repository would differ: %s", warning)

	if v.BackupRepository == nil {
		note("no-repository", slices.DeleteFunc(v.BackupKeys(), func(key string) bool { return !include(key) }),
			"only the last copy of %s is kept, on the nodes: run 'orchctl backup init' to keep backups elsewhere")
	}

	return notes
}

// nameVolumes returns "volume a", or "volumes a, b, c and 2 more".
func nameVolumes(names []string) string {
	switch {
	case len(names) == 1:
		return "volume " + names[0]
	case len(names) > maxNamedVolumes:
		return fmt.Sprintf("volumes %s and %d more", strings.Join(names[:maxNamedVolumes], ", "), len(names)-maxNamedVolumes)
	}
	return "volumes " + strings.Join(names, ", ")
}
