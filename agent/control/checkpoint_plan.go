package control

import (
	"fmt"
	"slices"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// planCheckpointTimeouts cancels the checkpoints that were not copied in time.
func planCheckpointTimeouts(v *fsm.State, now int64) (plan []Action) {
	for _, h := range v.Histories {
		c, copying := h.Copying()
		if !copying || now < c.Deadline {
			continue
		}

		reason := "it was not copied within " + appspec.FormatDuration(time.Duration(c.Deadline-c.At)*time.Millisecond)
		cause := c.Failure.Reason
		for _, volume := range c.Volumes {
			if _, err := v.StandbySource(volume.Key); err != nil && volume.Copy.ID == 0 {
				cause = refusalText(err)
			} else if volume.Copy.ID == 0 && overwritesCheckpoint(v, h.Project, volume.Key) {
				cause = "an earlier checkpoint has yet to be stored in the repository"
			}
		}
		if cause != "" {
			reason = fmt.Sprintf("%s: %s", reason, cause)
		}

		plan = append(plan, Action{fsm.CancelCheckpoint{Project: h.Project, ID: c.ID, Reason: reason}, reason})
	}

	return plan
}

// withCheckpointKeys adds to the keys of backups those of the volumes that only a checkpoint waits for.
func withCheckpointKeys(v *fsm.State, keys []string) []string {
	for _, h := range v.Histories {
		c, _ := h.Copying()
		for _, volume := range c.Volumes {
			if v.CopiedOnlyForCheckpoint(volume.Key) && !slices.Contains(keys, volume.Key) {
				keys = append(keys, volume.Key)
			}
		}
	}
	return keys
}

// checkpointWaits reports whether a checkpoint needs a copy of a volume now.
func checkpointWaits(v *fsm.State, key string, now int64) bool {
	project, c, awaits := v.AwaitingCheckpoint(key)
	if awaits && !c.BeforeRestore && overwritesCheckpoint(v, project, key) {
		return false
	}
	return awaits && now < c.Deadline && (c.Failure.Count == 0 || now-c.Failure.At >= minStandbyRetry.Milliseconds())
}

// backupWaits reports whether the copy of a group to a node also has to serve for an ordinary backup.
func backupWaits(v *fsm.State, group []string, to string, now int64) bool {
	return slices.ContainsFunc(group, func(key string) bool {
		b, _ := v.BackupRecord(key)
		retries := b.CopyFailure.Count > 0 && !v.CopiedOnlyForCheckpoint(key)
		return retries || standbyDueAt(v, key, to) <= now
	})
}

// overwritesCheckpoint reports whether the next copy of a volume gets the directory of a checkpoint that is not
// stored yet. After failed attempts, that one may be the last from before their migration.
func overwritesCheckpoint(v *fsm.State, project, key string) bool {
	b, _ := v.BackupRecord(key)
	return slices.ContainsFunc(v.History(project).Checkpoints, func(c fsm.Checkpoint) bool {
		saved, _ := c.Volume(key)
		return v.CheckpointStatus(v.History(project), c.ID, v.Stamp) == fsm.CheckpointUploading && saved.Backup == "" &&
			saved.Copy.Node == b.Standby.Node && saved.Copy.Slot != b.Standby.Slot
	})
}

// uploadsCheckpoint reports whether a node has the only copy of a checkpoint's volume. An upload that keeps failing
// does not count, so that the node can still leave.
func uploadsCheckpoint(v *fsm.State, node string) bool {
	for _, h := range v.Histories {
		for _, c := range h.Checkpoints {
			status := v.CheckpointStatus(h, c.ID, v.Stamp)
			underWay := status == fsm.CheckpointCopying || status == fsm.CheckpointUploading
			if !underWay || c.Failure.Count >= maxRollbackFailures {
				continue
			}
			for _, volume := range c.Volumes {
				if volume.Copy.Node == node && volume.Backup == "" && !volume.Lost {
					return true
				}
			}
		}
	}
	return false
}
