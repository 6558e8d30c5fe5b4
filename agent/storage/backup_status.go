package storage

import (
	"fmt"
	"strings"
	"time"

	"orch/agent/api"
	"orch/agent/control"
	"orch/fsm"
)

// ImpairedBackups reports the copies, backups and verifications that are overdue at cluster time now.
func ImpairedBackups(v *fsm.State, now int64) (out []api.Impairment) {
	out = impairedStandbys(v)
	if r := v.ClusterRestore; v.RepositoryReadOnly() && !r.Rehearsal {
		out = append(out, api.Impairment{What: "backup", Subject: "restore", Reason: fmt.Sprintf("the restore of cluster %s has not ended", r.Cluster),
			Meaning: "no backup is stored meanwhile; if 'orchctl backup restore' is no longer running, repeat it"})
	}
	if v.StoresExports() && v.Export.Overdue() {
		out = append(out, api.Impairment{What: "backup", Subject: "export", Reason: "the last export failed: " + v.Export.Failure.Reason,
			Meaning: "a total loss would cost more than it should; see 'orchctl backup status', and try again with 'orchctl backup now'"})
	}
	if v.Export.ReadBack.Damage.Count > 0 {
		out = append(out, describeDamage(v, fsm.ExportKey))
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
		if v.ReadBack(key).Damage.Count > 0 {
			return describeDamage(v, key)
		}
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

// PendingVerifications lists the requested verifications that cannot start yet.
func PendingVerifications(v *fsm.State) (out []control.Pending) {
	out = pendingReadBacks(v)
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
