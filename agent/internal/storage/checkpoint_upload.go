package storage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"orch/agent/restic"
	"orch/fsm"
)

const (
	// firstCheckpointRetry is short, because a project is down while the checkpoint of its rollback is stored.
	firstCheckpointRetry = 3 * time.Second
	// checkpointPatience is how long a deployment's checkpoint waits for a node that deletes backups.
	checkpointPatience = 20 * time.Second
)

var (
	errCheckpointLost  = errors.New("its standby copy was replaced or deleted before it was stored")
	errRetentionYields = errors.New("a checkpoint needs the repository")
)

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

// retentionMustYield reports whether a rollback with data or a checkpoint needs the repository, which a node locks
// while it deletes backups. One that is stuck prevents that only for a limited time.
func retentionMustYield(v *fsm.State, now time.Time) bool {
	return slices.ContainsFunc(v.Histories, func(h fsm.ProjectHistory) bool {
		return h.Rollback.Phase != "" && now.Sub(time.UnixMilli(h.Rollback.Since)) < pruneTimeout ||
			slices.ContainsFunc(h.Checkpoints, func(c fsm.Checkpoint) bool {
				age := now.Sub(time.UnixMilli(c.At))
				return age >= checkpointPatience && age < maxUploadRetry &&
					v.CheckpointStatus(h, c.ID, now.UnixMilli()) == fsm.CheckpointUploading
			})
	})
}

// storeCheckpoint stores one volume of a checkpoint, and reports it.
func (u *backupUploader) storeCheckpoint(ctx context.Context, repository restic.Repository, id uploadID,
	up *upload) error {
	_, _, release, err := u.hold(id, up)
	if err != nil {
		return err
	}
	release = sync.OnceFunc(release)
	defer release()
	if up.failures > 0 { // the repository may be unreachable, which must not hold up standby copies
		release()
	}
	h, c := findCheckpoint(u.views.Committed(), id.checkpoint)
	if u.checkpointLimits[c.BeforeRestore].Acquire(ctx, 1) != nil {
		return context.Cause(ctx)
	}
	defer u.checkpointLimits[c.BeforeRestore].Release(1)
	if err := u.checkRepositoryID(ctx, repository, up.repository.ID); err != nil {
		return err
	}
	s, _, err := u.storeOrFreeSpace(ctx, repository, id, up)
	if err != nil {
		return err
	}
	release()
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
		Error: fmt.Sprintf("volume %s: %v", id.key, err), Lost: errors.Is(err, errCheckpointLost),
	})
}
