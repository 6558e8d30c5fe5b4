package storage

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"orch/agent/api"
	"orch/agent/storage/restic"
	"orch/fsm"
)

// A target tries maxStageAttempts times to reach the standby copy of a restore, stageRetry apart.
const (
	maxStageAttempts = 10
	stageRetry       = 3 * time.Second
)

// receiveRestores runs the target's side of each restore to this node, until the restore or ctx ends.
func (nv *Volumes) receiveRestores(ctx context.Context) error {
	return runReceivers(ctx, nv.views, nv.receiveRestore, func(v *fsm.State) map[uint64]fsm.VolumeRestore {
		restores := map[uint64]fsm.VolumeRestore{}
		for _, r := range v.Restores {
			if r.Active() && r.Node == nv.Store.Node {
				restores[r.ID] = r
			}
		}
		return restores
	})
}

// receiveRestore stages the volumes of a restore and finishes it, or aborts it with the reason.
func (nv *Volumes) receiveRestore(ctx context.Context, r fsm.VolumeRestore) {
	var watcher sync.WaitGroup
	defer watcher.Wait() // until the state shows that the restore has ended
	watcher.Go(func() { nv.restoreProgress.watch(ctx, r.ID, nv.Store.Staging(r.Incoming())) })
	err := nv.stageAndFinish(ctx, r)
	if err == nil || ctx.Err() != nil {
		return
	}
	nv.log.Warn("volume restore failed; the volume keeps its data", "volumes", r.Keys(), "reason", err)
	_ = nv.proposeUntilDecided(ctx, fsm.AbortRestore{ID: r.ID, Node: nv.Store.Node, Reason: fsm.ShortenReason(err.Error(), 0)})
}

func (nv *Volumes) stageAndFinish(ctx context.Context, r fsm.VolumeRestore) error {
	if r.Phase == fsm.RestoreStaging {
		report := fsm.ReportRestore{ID: r.ID, Node: nv.Store.Node}
		err := nv.stageWithRetries(ctx, r)
		if errors.Is(err, api.ErrDamagedCopy) {
			report.Damage = err.Error() // the state decides whether the restore goes on
		} else if err != nil {
			return err
		}

		if err := nv.proposeUntilDecided(ctx, report); err != nil {
			return err
		}
	}

	err := nv.views.WaitFor(ctx, func(v *fsm.State) bool {
		now, _ := v.ActiveRestore(r.ID)
		return v.RestoreIdle(now)
	})
	if err != nil {
		return err
	}

	for _, key := range r.Keys() { // an earlier process may have staged them, on a disk that is gone
		if _, err := os.Stat(nv.Store.Staged(r.Incoming(), key)); err != nil {
			return fmt.Errorf("the restored data of %s have disappeared: %w", key, err)
		}
	}

	return nv.proposeUntilDecided(ctx, fsm.FinishRestore{ID: r.ID, Node: nv.Store.Node})
}

// stageWithRetries tries again while the node with the standby copy does not respond, or stops
// in the middle. It may be restarting, and the volume's containers are still running.
func (nv *Volumes) stageWithRetries(ctx context.Context, r fsm.VolumeRestore) error {
	for attempt := 1; ; attempt++ {
		err := nv.stageRestore(ctx, r)
		cutOff := errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET)
		retryable := cutOff || errors.Is(err, api.ErrUnreachable)
		if !retryable || attempt == maxStageAttempts {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(stageRetry):
		}
	}
}

// stageRestore writes the new directories, after it has deleted what an interrupted attempt left.
// They are also complete after api.ErrDamagedCopy.
func (nv *Volumes) stageRestore(ctx context.Context, r fsm.VolumeRestore) error {
	if err := os.RemoveAll(nv.Store.Staging(r.Incoming())); err != nil {
		return err
	}
	if err := nv.Store.Stage(r.Incoming()); err != nil {
		return err
	}

	var damage []string
	for _, volume := range r.Volumes {
		err := nv.fetchSource(ctx, volume.From, nv.Store.Staged(r.Incoming(), volume.Key))
		if errors.Is(err, api.ErrDamagedCopy) {
			damage = append(damage, err.Error())
		} else if err != nil {
			return err
		}
	}

	if err := nv.Store.Sync(r.Incoming()); err != nil || len(damage) == 0 {
		return err
	}

	return damageError(strings.Join(damage, "; "))
}

// fetchSource fills the new directory dir from a backup, or from the standby copy on any node.
func (nv *Volumes) fetchSource(ctx context.Context, from fsm.RestoreSource, dir string) error {
	if from.Backup != "" {
		_, err := nv.fetchBackup(ctx, from.Key, from.Backup, dir)
		return nv.suspectBackup(ctx, from, err)
	}
	return nv.unpack(ctx, dir, func(ctx context.Context, w io.Writer) error {
		if from.Node == nv.Store.Node {
			return nv.exportStandby(ctx, from.Key, from.Copy, w)
		}
		peer, err := nv.peers.Client(from.Node)
		if err == nil {
			err = peer.ExportStandby(ctx, from.Key, from.Copy, w)
		}
		if err != nil && !errors.Is(err, api.ErrDamagedCopy) {
			return fmt.Errorf("node %s: %w", from.Node, err)
		}
		return err
	})
}

// exportStandby writes this node's standby copy with that ID as a tar archive.
func (nv *Volumes) exportStandby(ctx context.Context, key string, id uint64, w io.Writer) error {
	return nv.readStandby(ctx, key, id, func(held heldStandby) error {
		return nv.exportChecked(ctx, held, forRestore, nil, w)
	})
}

// readStandby calls read with this node's standby copy with that ID.
func (nv *Volumes) readStandby(ctx context.Context, key string, id uint64, read func(heldStandby) error) error {
	// The caller may have seen the copy before this node has. If it never does, holdStandby says so.
	wait, cancel := context.WithTimeout(ctx, volumeRequestTimeout)
	defer cancel()
	_ = nv.views.WaitFor(wait, func(v *fsm.State) bool {
		b, _ := v.BackupRecord(key)
		return b.Standby.ID >= id
	})
	held, err := nv.holdStandby(key)
	if err != nil {
		return err
	}
	defer held.Release()
	if held.copy.ID != id {
		return fmt.Errorf("%w: a newer standby copy of %s has replaced that one", fsm.ErrVolumeConflict, key)
	}
	return read(held)
}

// writeFiles writes some files or directories of a source as a tar archive, without staging anything.
func (nv *Volumes) writeFiles(ctx context.Context, from fsm.RestoreSource, paths []string, w io.Writer) error {
	explain := func(err error) error {
		if missing, ok := err.(*fs.PathError); ok && missing.Err == fs.ErrNotExist {
			return fmt.Errorf("%w: %s has no file or directory %q: a path is relative to the top of the volume, not of the container, and does not follow symbolic links",
				api.ErrBadRequest, from.Describe(), missing.Path)
		}
		return nv.explainRestic(err)
	}

	switch {
	case from.Backup != "":
		repository, err := nv.unsealRepository(nv.views.Committed().BackupRepository)
		if err != nil {
			return err
		}
		err = repository.ExportPaths(ctx, w, restic.Snapshot{ID: from.Backup, Key: from.Key}, paths)
		return explain(nv.suspectBackup(ctx, from, err))
	case from.Node == nv.Store.Node:
		return nv.readStandby(ctx, from.Key, from.Copy, func(held heldStandby) error {
			return explain(nv.exportChecked(ctx, held, forRestore, paths, w))
		})
	}

	peer, err := nv.peers.Client(from.Node)
	if err != nil {
		return fmt.Errorf("node %s: %w", from.Node, err)
	}

	return peer.ExportStandbyFiles(ctx, from.Key, from.Copy, paths, w)
}

// writeDump writes the output of backup.dump that a source holds. It fetches all of it first, so that
// a damaged backup or a lost node does not feed half a dump to a database.
func (nv *Volumes) writeDump(ctx context.Context, from fsm.RestoreSource, w io.Writer) error {
	incoming := "dump-" + rand.Text()
	if err := nv.Store.Stage(incoming); err != nil {
		return err
	}
	defer os.RemoveAll(nv.Store.Staging(incoming)) // otherwise the sweep deletes it after a day
	dir := nv.Store.Staged(incoming, from.Key)
	if err := nv.fetchSource(ctx, from, dir); err != nil {
		return err
	}
	dump, err := os.OpenInRoot(dir, fsm.DumpFile)
	if err != nil {
		return err
	}
	defer dump.Close()
	_, err = io.Copy(w, dump)
	return err
}

// findBackup returns the backup or checkpoint of a key with that ID or name, or the newest backup for an empty ID.
func (nv *Volumes) findBackup(ctx context.Context, key, id string) (fsm.RestoreSource, error) {
	inventory, err := nv.backupInventory(ctx, key)
	if err != nil {
		return fsm.RestoreSource{}, err
	}

	v, backups := nv.views.Committed(), slices.Concat(inventory.Backups, inventory.Checkpoints)
	if id == "" {
		backups, err = defaultBackups(v, inventory.Backups)
	} else if strings.HasPrefix(id, fsm.CheckpointPrefix) {
		backups, err = namedCheckpoints(v, inventory.Checkpoints, key, id)
		id = ""
	}
	if err != nil {
		return fsm.RestoreSource{}, errors.Join(err, inventory.Damage)
	}

	s, err := restic.Select(backups, id)
	if errors.Is(err, restic.ErrNoBackup) {
		err = errors.Join(fmt.Errorf("%w: %w", api.ErrBadRequest, err), inventory.Damage)
	}

	from := fsm.RestoreSource{Key: key, Backup: s.ID, At: s.At.UnixMilli(), Dump: s.Dump}
	if v.AtLevel() >= fsm.ProjectLevel {
		from.Project, from.NameInFile = s.Project, s.NameInFile
	}

	return from, err
}

// namedCheckpoints returns this cluster's snapshots with a name such as cp-4711. The reported one is preferred,
// because an upload that was not reported may have left an incomplete one.
func namedCheckpoints(v *fsm.State, all []restic.Snapshot, key, name string) ([]restic.Snapshot, error) {
	named := slices.DeleteFunc(slices.Clone(all), func(s restic.Snapshot) bool {
		_, c := findCheckpoint(v, s.Checkpoint)
		reported, _ := c.Volume(key)
		return fsm.CheckpointName(s.Checkpoint) != name || s.Cluster != v.ClusterID ||
			!strings.HasPrefix(s.ID, reported.Backup)
	})
	if len(named) == 0 {
		return nil, fmt.Errorf("%w: this cluster has stored no checkpoint %.80q of volume %s; "+
			"choose an ID from 'orchctl volume backups %[3]s'", api.ErrBadRequest, name, key)
	}
	return named, nil
}

// defaultBackups returns the backups of a key among which the newest may be chosen without asking: a
// restored volume's own since that restore, or else all, if they are of one volume.
func defaultBackups(v *fsm.State, all []restic.Snapshot) ([]restic.Snapshot, error) {
	own := slices.DeleteFunc(slices.Clone(all), func(s restic.Snapshot) bool { return !isCurrentBackup(v, s) || !v.FollowsRestore(s.Key, s.Copy) })
	if len(own) > 0 {
		return own, nil
	}
	if slices.ContainsFunc(all, func(s restic.Snapshot) bool { return !s.SameVolume(all[0]) }) {
		return nil, fmt.Errorf("%w: choose a backup with --from ID, because several clusters or volumes have stored backups as %s: 'orchctl volume backups %[2]s' lists them",
			api.ErrBadRequest, all[0].Key)
	}
	return all, nil
}

// hasForeignBackups reports whether a key is known to have backups of another cluster or of a removed
// volume.
func (nv *Volumes) hasForeignBackups(ctx context.Context, key string) bool {
	list, _ := nv.listBackups(ctx, key) // the standby copy can be restored without the repository
	v := nv.views.Committed()
	return slices.ContainsFunc(list, func(s restic.Snapshot) bool { return !isCurrentBackup(v, s) })
}

// isBeingOpened reports whether an opened backup is reading the snapshot with that ID.
func isBeingOpened(v *fsm.State, id string) bool {
	return slices.ContainsFunc(v.Restores, func(r fsm.VolumeRestore) bool {
		reads := slices.ContainsFunc(r.Volumes, func(volume fsm.RestoredVolume) bool {
			return volume.From.Backup == id
		})
		return reads && r.OpenedBackup != "" && r.Active()
	})
}
