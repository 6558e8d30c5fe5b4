package plan

import (
	"fmt"
	"reflect"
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
