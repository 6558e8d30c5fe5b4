package storage

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"orch/agent/storage/restic"
	"orch/fsm"
)

// checkCheckpoint fails unless the repository still has what was stored of a checkpoint.
func (s *backupService) checkCheckpoint(ctx context.Context, id uint64) error {
	if err := s.queries.Acquire(ctx, 1); err != nil {
		return err
	}
	defer s.queries.Release(1)
	key, err := s.reportIfDeleted(ctx, id)
	if err != nil {
		return fmt.Errorf("%w: node %s cannot read checkpoint %s; see 'orchctl backup status': %w",
			fsm.ErrVolumeConflict, s.Store.Node, fsm.CheckpointName(id), err)
	}
	if key != "" {
		return fmt.Errorf("%w: checkpoint %s is lost, because the snapshot of volume %s was deleted from the "+
			"repository; 'orchctl volume backups %[3]s' lists the others",
			fsm.ErrVolumeConflict, fsm.CheckpointName(id), key)
	}
	return nil
}

// reportDeletedCheckpoints looks for the stored checkpoints of a volume that its inventory lacks. They may only
// be newer than the inventory.
func (nv *Volumes) reportDeletedCheckpoints(ctx context.Context, key string, inventory restic.Inventory) {
	v := nv.views.Committed()
	for _, h := range v.Histories {
		for _, c := range h.Checkpoints {
			volume, listed := c.Volume(key)
			if !listed || v.CheckpointStatus(h, c.ID, v.Stamp) != fsm.CheckpointStored {
				continue
			}
			isIt := func(s restic.Snapshot) bool { return strings.HasPrefix(s.ID, volume.Backup) }
			if !slices.ContainsFunc(inventory.Checkpoints, isIt) {
				_, _ = nv.reportIfDeleted(ctx, c.ID) // the next backup tries again
			}
		}
	}
}

// reportIfDeleted returns a volume of a checkpoint whose snapshot is gone, or "", and records that loss.
func (nv *Volumes) reportIfDeleted(ctx context.Context, id uint64) (key string, err error) {
	ctx, cancel := withRepositoryTimeout(ctx)
	defer cancel()

	v := nv.views.Committed()
	h, c := findCheckpoint(v, id)
	repository, err := nv.unsealRepository(v.BackupRepository)
	if err != nil {
		return "", err
	}

	present, err := repository.SnapshotIDs(ctx)
	if err != nil {
		return "", nv.explainRestic(err)
	}

	i := slices.IndexFunc(c.Volumes, func(volume fsm.CheckpointVolume) bool {
		isIt := func(snapshot string) bool { return strings.HasPrefix(snapshot, volume.Backup) }
		return volume.Backup != "" && !slices.ContainsFunc(present, isIt)
	})
	if i < 0 {
		return "", nil
	}

	if err := nv.checkRepositoryID(ctx, repository, c.Repository); err != nil { // such as after a wrong mount
		return "", err
	}

	key = c.Volumes[i].Key
	nv.log.Warn("a checkpoint was deleted from the repository", "volume", key, "checkpoint", id)

	if v.AtLevel() >= fsm.IntegrityLevel {
		// The report is the node's, not the caller's. If it is lost, the next check makes another.
		lose := fsm.LoseCheckpoint{Project: h.Project, ID: id, Key: key, Node: nv.Store.Node}
		_ = nv.propose(context.Background(), lose)
	}

	return key, nil
}
