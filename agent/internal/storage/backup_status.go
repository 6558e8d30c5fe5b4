package storage

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/agent/control"
	"orch/fsm"
)

// maxNamedVolumes is how many volumes a note names.
const maxNamedVolumes = 3

// ImpairedBackups reports the copies, backups and verifications that are overdue at cluster time now.
func ImpairedBackups(v *fsm.State, now int64) (out []api.Impairment) {
	if r := v.ClusterRestore; v.RepositoryReadOnly() && !r.Rehearsal {
		out = append(out, api.Impairment{What: "backup", Subject: "restore", Reason: fmt.Sprintf("the restore of cluster %s has not ended", r.Cluster),
			Meaning: "no backup is stored meanwhile; if 'orchctl backup restore' is no longer running, repeat it"})
	}
	if v.StoresExports() && v.Export.Overdue() {
		out = append(out, api.Impairment{What: "backup", Subject: "export", Reason: "the last export failed: " + v.Export.Failure.Reason,
			Meaning: "a total loss would cost more than it should; see 'orchctl backup status', and try again with 'orchctl backup now'"})
	}
	for _, key := range v.BackupKeys() {
		for _, stage := range v.BackupStages(key, now) {
			if stage.Overdue {
				out = append(out, describeOverdue(v, key, stage, now))
			}
		}
	}
	return out
}

func describeOverdue(v *fsm.State, key string, stage fsm.BackupStage, now int64) api.Impairment {
	var noun, obstacle, advice string
	switch stage.Name {
	case fsm.StageCopy:
		noun = "standby copy"
		advice = fmt.Sprintf("newer data are lost with the volume's node; fix the cause, and try again with 'orchctl volume backup %s'", key)
		if _, err := v.StandbySource(key); err != nil {
			obstacle = strings.TrimPrefix(err.Error(), fsm.ErrVolumeConflict.Error()+": ")
		}
	case fsm.StageBackup:
		noun = "backup"
		advice = fmt.Sprintf("newer data are only on the nodes; check the repository with 'orchctl backup status', and try again with 'orchctl volume backup %s'", key)
	case fsm.StageVerification:
		noun, obstacle = "successful verification", control.VerificationObstacle(v, key)
		advice = fmt.Sprintf("its backups may be unusable; fix the cause or backup.verify, and try again with 'orchctl volume verify %s'", key)
	}
	reason := fmt.Sprintf("volume %s has no %s", key, noun)
	if stage.Last != 0 {
		reason = fmt.Sprintf("the last %s of volume %s is %s old", noun, key, api.FormatAge(time.Duration(now-stage.Last)*time.Millisecond))
	}
	if stage.Failure.Count > 0 {
		reason += "; the last attempt failed: " + stage.Failure.Reason
	}
	if obstacle != "" {
		reason += "; the next attempt waits: " + obstacle
	}
	return api.Impairment{What: "backup", Subject: key + "/" + stage.Name, Reason: reason, Meaning: advice}
}

// BackupNotes returns one line for each way in which volumes are less protected than they could be.
func BackupNotes(v *fsm.State) (notes []string) {
	if v.AtLevel() < fsm.BackupLevel {
		return nil
	}
	var unprotected, sameDisk, unpruned, inexact []string
	var pruneReason, warning string
	for _, r := range v.Volumes {
		_, _, declared := v.BackupOwner(r.Key)
		b, _ := v.BackupRecord(v.BackupKey(r.Key))
		switch {
		case r.State == fsm.VolumeNew || len(v.VolumeUsers(r.Name())) == 0:
		case !declared:
			unprotected = append(unprotected, r.Name())
		case b.Standby.ID != 0 && !slices.ContainsFunc(v.Volumes, func(other fsm.VolumeRecord) bool {
			// A dump is safe enough next to one replica if another is elsewhere.
			return other.Name() == r.Name() && v.BackupKey(other.Key) == b.Key && !v.SameLocation(other.Node, b.Standby.Node)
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
	note := func(volumes []string, format string, args ...any) {
		if len(volumes) > 0 {
			notes = append(notes, fmt.Sprintf(format, append([]any{nameVolumes(volumes)}, args...)...))
		}
	}
	note(unprotected, "no backup of %s: add 'backup: {}' to a volume whose data must survive its node; "+
		"in a Compose file, add 'x-orch: {backup: {}}' at the top level for all volumes, or to one volume or directory mount")
	note(sameDisk, "the standby copy of %s is on the same disk as the data; it moves to another node's disk when there is one")
	note(unpruned, "expired backups of %s are not being deleted: %s", pruneReason)
	note(inexact, "a restore of %s from the repository would differ: %s", warning)
	if v.BackupRepository == nil {
		note(v.BackupKeys(), "only the last copy of %s is kept, on the nodes: run 'orchctl backup init' to keep backups elsewhere")
	}
	if v.ClusterRestore.Rehearsal {
		notes = append(notes, fmt.Sprintf("this cluster is a rehearsal of cluster %s: its services hold real credentials", v.ClusterRestore.Cluster))
	}
	return notes
}

// nameVolumes returns "volume a", or "volumes a, b, c and 2 more".
func nameVolumes(names []string) string {
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	switch {
	case len(names) == 1:
		return "volume " + names[0]
	case len(names) > maxNamedVolumes:
		return fmt.Sprintf("volumes %s and %d more", strings.Join(names[:maxNamedVolumes], ", "), len(names)-maxNamedVolumes)
	}
	return "volumes " + strings.Join(names, ", ")
}

// PendingVerifications lists the requested verifications that cannot start yet.
func PendingVerifications(v *fsm.State) (out []control.Pending) {
	for _, r := range v.Backups {
		if sv, _, _ := v.BackupOwner(r.Key); !r.Verification.Requested || !sv.Spec.Verifies(r.Key) {
			continue
		}
		if obstacle := control.VerificationObstacle(v, r.Key); obstacle != "" {
			out = append(out, control.Pending{What: "verify volume " + r.Key, Reason: obstacle,
				Cause: fsm.Cause{Code: "verify-volume", Volume: r.Key}})
		}
	}
	return out
}
