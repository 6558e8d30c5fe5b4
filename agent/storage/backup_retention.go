package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/agent/storage/restic"
	"orch/fsm"
)

const (
	// pruneInterval is the least time between two prunes by one node. A prune reads the metadata of
	// all backups, and none can be made meanwhile.
	pruneInterval = time.Hour
	// pruneTimeout bounds the deletion of a volume's expired backups and of their data.
	pruneTimeout = time.Hour
	// retentionCatchUpTimeout outlasts an election.
	retentionCatchUpTimeout = time.Minute
)

// applyRetention runs deleteExpired, and records its result in the state.
func (u *backupUploader) applyRetention(ctx context.Context, repository restic.Repository, repositoryID, key, newestID string) (ok bool) {
	err := u.deleteExpired(ctx, repository, key, newestID)
	if ctx.Err() != nil || errors.Is(err, errPruneYields) {
		return false
	}
	record, _ := u.views.Committed().BackupRecord(key)
	report := fsm.ReportPrune{Key: key, Node: u.Store.Node, Repository: repositoryID}
	if err != nil {
		u.log.Warn("failed to delete expired backups; retrying after the next backup", "volume", key, "reason", err)
		report.Error, report.Failures = err.Error(), record.History.PruneFailure.Count+1
	}
	if err != nil || record.History.PruneFailure.Count > 0 {
		_ = u.propose(ctx, report) // if it is lost, the next backup makes another
	}
	return err == nil
}

// deleteExpired applies `keep` to a volume's backups, up to the one with newestID, and deletes its expired
// checkpoints.
func (u *backupUploader) deleteExpired(ctx context.Context, repository restic.Repository, key, newestID string) error {
	if _, _, declared := u.views.Committed().BackupOwner(key); !declared || newestID == "" {
		return nil
	}

	ctx, cancel := context.WithTimeoutCause(ctx, pruneTimeout, errRepositoryTimeout)
	defer cancel()

	inventory, err := u.listIn(ctx, repository, key)
	if err != nil {
		return err
	}

	u.reportDeletedCheckpoints(ctx, key, inventory)
	expired, err := u.currentlyExpired(ctx, key, inventory, newestID)
	if err != nil {
		return err
	}
	if err := repository.Forget(ctx, expired); err != nil {
		return err
	}

	u.mu.Lock()
	u.hasGarbage = u.hasGarbage || len(expired) > 0

	previous := u.prunedAt
	due := u.hasGarbage && time.Since(previous) >= pruneInterval && !u.views.Committed().IsOpeningBackup()
	if due {
		u.hasGarbage, u.prunedAt = false, time.Now()
	}
	u.mu.Unlock()

	if !due {
		return inventory.Damage
	}

	if err = pruneUntilNeeded(ctx, u.views, repository.Prune); err != nil {
		u.mu.Lock()
		defer u.mu.Unlock()
		u.hasGarbage, u.prunedAt = true, previous
	}

	return cmp.Or(inventory.Damage, err)
}

// currentlyExpired is expiredBackups on the leader's state, because this node's may lack a higher keep or a
// restore that has just begun.
func (u *backupUploader) currentlyExpired(ctx context.Context, key string, inventory restic.Inventory, newestID string) ([]string, error) {
	if len(expiredBackups(u.views.Committed(), key, inventory, newestID)) == 0 {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, retentionCatchUpTimeout)
	defer cancel()
	if err := u.peers.WaitCaughtUp(ctx); err != nil {
		return nil, err
	}
	return expiredBackups(u.views.Committed(), key, inventory, newestID), nil
}

// expiredBackups returns the IDs of the snapshots to delete, counting from the backup with newestID.
// One that is being restored stays until the next time.
func expiredBackups(v *fsm.State, key string, inventory restic.Inventory, newestID string) []string {
	_, volume, declared := v.BackupOwner(key)
	if !declared || newestID == "" {
		return nil
	}
	ids := slices.Concat(inventory.Leftovers, restic.Expired(inventory.Backups, newestID, volume.Backup.Keep.Expired),
		expiredCheckpoints(v, inventory, newestID))
	return slices.DeleteFunc(ids, func(id string) bool {
		return slices.ContainsFunc(v.Restores, func(r fsm.VolumeRestore) bool {
			return r.Active() && slices.ContainsFunc(r.Volumes, func(restored fsm.RestoredVolume) bool {
				return restored.From.Backup != "" && strings.HasPrefix(id, restored.From.Backup)
			})
		})
	})
}

// expiredCheckpoints returns the IDs of a volume's checkpoints that are too old, canceled or dropped. Its newest
// stored copy stays: the backup with newestID, or a later checkpoint.
func expiredCheckpoints(v *fsm.State, inventory restic.Inventory, newestID string) (ids []string) {
	for _, s := range inventory.Checkpoints {
		hasSuccessor := slices.ContainsFunc(inventory.Backups, func(b restic.Snapshot) bool {
			return strings.HasPrefix(b.ID, newestID) && b.SameVolume(s) && b.Copy >= s.Copy
		}) || slices.ContainsFunc(inventory.Checkpoints, func(c restic.Snapshot) bool {
			return c.SameVolume(s) && c.Copy > s.Copy
		})
		_, c := findCheckpoint(v, s.Checkpoint)
		retention := fsm.Checkpoint{BeforeRestore: s.BeforeRestore}.Retention()
		tooOld := v.Stamp-max(c.At, s.At.UnixMilli()) >= retention.Milliseconds()
		dropped := !s.BeforeRestore && (c.ID == 0 || c.Canceled)
		needed := slices.ContainsFunc(v.Histories, func(h fsm.ProjectHistory) bool { return h.Needs(s.Checkpoint) })
		expired := (tooOld || dropped) && !needed
		if isCurrentBackup(v, s) && hasSuccessor && expired {
			ids = append(ids, s.ID)
		}
	}
	return ids
}

// newestGoodBackup returns the ID of the last backup that was reported as stored, or that of the one
// before if it is no longer in the list. A later snapshot may be incomplete.
func newestGoodBackup(v *fsm.State, key string, list []restic.Snapshot) string {
	for _, s := range list {
		if isCurrentBackup(v, s) && isReportedOrOlder(v, key, s) {
			return s.ID
		}
	}
	return ""
}

// isReportedOrOlder compares a backup with the last one that was reported as stored.
func isReportedOrOlder(v *fsm.State, key string, s restic.Snapshot) bool {
	record, _ := v.BackupRecord(key)
	newest := record.History.Newest
	isReported := s.Copy == newest.Copy && strings.HasPrefix(s.ID, newest.ID)
	return isReported || s.Copy < newest.Copy
}

// freeSpace deletes the expired backups of all volumes from a full repository, and the data that no
// backup uses. It reports whether any had expired.
func (u *backupUploader) freeSpace(ctx context.Context, repository restic.Repository) (deleted bool, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, pruneTimeout, errRepositoryTimeout)
	defer cancel()

	var damage, failure error
	for _, key := range u.views.Committed().BackupKeys() {
		inventory, err := u.listIn(ctx, repository, key)
		newest := newestGoodBackup(u.views.Committed(), key, inventory.Backups)
		var expired []string
		if err == nil {
			expired, err = u.currentlyExpired(ctx, key, inventory, newest)
		}
		if err == nil && len(expired) > 0 {
			// Unlike after a backup, nothing has just shown that the one that stays can be read.
			if err = repository.CheckSnapshot(ctx, newest); err != nil {
				err = fmt.Errorf("older backups of %s are kept, because backup %.8s cannot be read: %w", key, newest, err)
			} else if err = repository.Forget(ctx, expired); err == nil {
				u.log.Info("deleted expired backups from the full repository", "volume", key, "count", len(expired))
				deleted = true
			}
		}

		damage, failure = cmp.Or(damage, inventory.Damage), cmp.Or(failure, err)
	}

	if err := PruneUntilOpened(ctx, u.views, repository.PruneFull); err != nil {
		return deleted, cmp.Or(damage, failure, err)
	}

	return deleted, failure
}

// storeOrFreeSpace is storeCopy, and makes room if the repository is full.
func (u *backupUploader) storeOrFreeSpace(ctx context.Context, repository restic.Repository, id uploadID,
	up *upload) (restic.Snapshot, fsm.StoredBackup, error) {
	snapshot, stored, err := u.storeCopy(ctx, repository, id, up)
	if !errors.Is(err, restic.ErrFull) {
		return snapshot, stored, err
	}

	deleted, obstacle := u.freeSpace(ctx, repository)
	// The first time, there may have been data to prune. Later, another attempt would only fill the disk.
	if deleted || up.failures == 0 {
		snapshot, stored, err = u.storeCopy(ctx, repository, id, up)
	}
	switch {
	case !errors.Is(err, restic.ErrFull):
	case obstacle != nil && !errors.Is(obstacle, restic.ErrFull):
		err = fmt.Errorf("%w: %w", restic.ErrFull, obstacle)
	default:
		err = fmt.Errorf("%w: give it more space, or apply a lower backup.keep; then run 'orchctl volume backup %s'",
			err, id.key)
	}

	return snapshot, stored, err
}
