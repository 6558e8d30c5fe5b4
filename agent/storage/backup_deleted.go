package storage

import (
	"context"
	"slices"
	"strings"

	"orch/agent/storage/restic"
	"orch/fsm"
)

// handleMissing returns the result of a read-back that did not find its snapshot. orch never deletes the newest
// one, so that counts as damage, and is stored again.
func (nv *Volumes) handleMissing(ctx context.Context, key, id, reason string) fsm.ReadBackResult {
	// Another node may have stored a newer backup, and deleted this one as expired.
	if nv.peers.WaitCaughtUp(ctx) != nil {
		return fsm.ReadBackUnread
	}

	v := nv.views.Committed()
	if v.NewestBackup(key) != id || !isMaintained(v, key) {
		return fsm.ReadBackGone
	}

	if err := nv.suspectOtherDeletions(ctx, v, key); err != nil {
		nv.log.Warn("failed to look for other deleted backups", "reason", err)
	}

	v = nv.views.Committed()
	if v.NewestBackup(key) == id && isMaintained(v, key) && !isBeingReplaced(v, key) {
		_ = nv.proposeUntilDecided(ctx, nv.deletionReport(v, key, reason)) // fails only if it is no longer wanted
		return fsm.ReadBackDamaged
	}

	// The deletion was reported when it was first found. This replacement may have begun before the run, together
	// with that of another volume, so no read of it would end the damage.
	if v.ReadBack(key).Run.Suspect != "" {
		return fsm.ReadBackGone
	}

	return fsm.ReadBackDamaged
}

// isMaintained reports whether the cluster still stores backups of a key. A user may delete those of any other.
func isMaintained(v *fsm.State, key string) bool {
	return v.CanReadBack(key) && (key != fsm.ExportKey || v.StoresExports())
}

// isBeingReplaced reports whether a new backup is under way. A user who waits for it would take the report of a
// deletion for its failure.
func isBeingReplaced(v *fsm.State, key string) bool {
	if key == fsm.ExportKey {
		return v.Export.Pending()
	}

	b, _ := v.BackupRecord(key)
	isCopying := b.Run.ID != 0 && !b.Run.ForCheckpoint
	return b.Requested || isCopying || b.AwaitsUpload()
}

// deletionReport records a key's last backup as failed, so that the leader has another one made.
func (nv *Volumes) deletionReport(v *fsm.State, key, reason string) fsm.Command {
	node, repository := nv.Store.Node, v.BackupRepository.ID
	if key == fsm.ExportKey {
		// With the lowest index that is accepted, the report of a newer export counts instead.
		return fsm.ReportExport{Node: node, Repository: repository, Index: v.Export.Index + 1, Error: reason}
	}

	b, _ := v.BackupRecord(key)
	failures := b.History.Failure.Count + 1
	return fsm.ReportBackup{Key: key, Node: node, Repository: repository, Error: reason, Failures: failures}
}

// suspectOtherDeletions starts a read-back of every other key whose newest backup is not listed, because a bucket's
// rule or a 'restic forget' rarely deletes only one.
func (nv *Volumes) suspectOtherDeletions(ctx context.Context, v *fsm.State, found string) error {
	repository, err := nv.unsealRepository(v.BackupRepository)
	if err != nil {
		return err
	}

	inventory, err := nv.listIn(ctx, repository, "")
	if err != nil {
		return err
	}

	for _, key := range v.ReadBackKeys() {
		if id := v.NewestBackup(key); key != found && !hasSnapshot(inventory, id) {
			nv.suspectOnce(ctx, key, id)
		}
	}

	return nil
}

func hasSnapshot(inventory restic.Inventory, id string) bool {
	isBackup := func(s restic.Snapshot) bool { return strings.HasPrefix(s.ID, id) }
	isStream := func(s restic.Stream) bool { return strings.HasPrefix(s.ID, id) }
	return slices.ContainsFunc(inventory.Backups, isBackup) || slices.ContainsFunc(inventory.Streams, isStream)
}

// suspectOnce has a backup read back, unless its key is already suspected or known to be damaged.
func (nv *Volumes) suspectOnce(ctx context.Context, key, id string) {
	v := nv.views.Committed()
	if state := v.ReadBack(key); state.Suspect != "" || state.Damage.Count > 0 || !isMaintained(v, key) {
		return
	}

	if err := nv.propose(ctx, fsm.SuspectBackup{Key: key, Node: nv.Store.Node, Backup: id}); err != nil {
		nv.log.Warn("failed to report a backup that may be damaged or deleted", "of", key, "reason", err)
	}
}
