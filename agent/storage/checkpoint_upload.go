package storage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"orch/agent/storage/restic"
	"orch/fsm"
)

// firstCheckpointRetry is short, because a project is down while the checkpoint of its rollback is stored.
const firstCheckpointRetry = 3 * time.Second

var errCheckpointLost = errors.New("its standby copy was replaced or deleted before it was stored")

// findCheckpoint returns the checkpoint with that ID and its project's history, or zero values.
func findCheckpoint(v *fsm.State, id uint64) (fsm.ProjectHistory, fsm.Checkpoint) {
	for _, h := range v.Histories {
		if c, ok := h.Checkpoint(id); ok {
			return h, c
		}
	}
	return fsm.ProjectHistory{}, fsm.Checkpoint{}
}

// dueCheckpoints returns the uploads of checkpoints that a node still has to make.
func dueCheckpoints(v *fsm.State, node string) (ids []uploadID) {
	for _, h := range v.Histories {
		for _, c := range h.Checkpoints {
			current := !c.Canceled && v.BackupRepository != nil && c.Repository == v.BackupRepository.ID
			for _, volume := range c.Volumes {
				if current && volume.Copy.Node == node && volume.Backup == "" && !volume.Lost {
					ids = append(ids, uploadID{volume.Key, c.ID})
				}
			}
		}
	}
	return ids
}

// rollbackNeedsRepository reports whether a project is down until it has used the repository, which a node
// locks while it deletes backups. One that is stuck counts only for a limited time.
func rollbackNeedsRepository(v *fsm.State) bool {
	return slices.ContainsFunc(v.Histories, func(h fsm.ProjectHistory) bool {
		r := h.Rollback
		return r.Phase != "" && r.Phase != fsm.RollbackStarting && v.Stamp-r.Since < pruneTimeout.Milliseconds()
	})
}

// reportCheckpoint reports that one volume of a checkpoint is stored.
func (u *backupUploader) reportCheckpoint(ctx context.Context, id uploadID, s restic.Snapshot) error {
	h, c := findCheckpoint(u.views.Committed(), id.checkpoint)
	u.log.Info("stored a checkpoint", "volume", id.key, "checkpoint", c.ID, "id", s.ID)
	report := fsm.ReportCheckpoint{
		Project: h.Project, ID: c.ID, Key: id.key, Node: u.Store.Node, Backup: s.ID, Series: s.Series,
	}
	return u.reportStored(ctx, report, func(v *fsm.State) bool {
		return !slices.Contains(dueCheckpoints(v, u.Store.Node), id)
	})
}

func (u *backupUploader) reportCheckpointFailure(ctx context.Context, id uploadID, err error) {
	u.log.Warn("failed to store a checkpoint", "volume", id.key, "checkpoint", id.checkpoint, "reason", err)
	h, c := findCheckpoint(u.views.Committed(), id.checkpoint)
	// If the report is lost, the next attempt makes another.
	_ = u.propose(ctx, fsm.ReportCheckpoint{
		Project: h.Project, ID: c.ID, Key: id.key, Node: u.Store.Node, Failures: c.Failure.Count + 1,
		Error: fmt.Sprintf("volume %s: %v", id.key, err),
		Lost:  errors.Is(err, errCheckpointLost) || errors.Is(err, errUploadDamaged),
	})
}
