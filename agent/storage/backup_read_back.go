package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"orch/agent/api"
	"orch/agent/control"
	"orch/agent/storage/restic"
	"orch/fsm"
)

const (
	// maxExpiredReads limits how often one run turns to a newer backup, because the one that it read has expired.
	maxExpiredReads = 3
	// readBackAllowance is how late a read-back may be without a note.
	readBackAllowance = 24 * time.Hour

	repairAdvice = "newer backups may share the damaged data; see docs/troubleshooting.md, 'Damaged repository'"
)

// readBackOrder is a run with the key that it reads.
type readBackOrder struct {
	key string
	fsm.ReadBackRun
}

// readBackups runs the read-backs that are assigned to this node. One that an earlier orchd did not
// finish starts again.
func (nv *Volumes) readBackups(ctx context.Context) error {
	return runReceivers(ctx, nv.views, nv.runReadBack, func(v *fsm.State) map[uint64]readBackOrder {
		key, run := v.RunningReadBack()
		if run.Node != nv.Store.Node {
			return nil
		}
		return map[uint64]readBackOrder{run.ID: {key, run}}
	})
}

func (nv *Volumes) runReadBack(ctx context.Context, order readBackOrder) {
	id, err := nv.readBack(ctx, order)
	if ctx.Err() != nil {
		return
	}
	end := fsm.EndReadBack{Key: order.key, Run: order.ID, Node: order.Node, Result: readBackResult(err)}
	end.Reason = fmt.Sprintf("snapshot %.8s was read back", id)
	if err != nil {
		end.Reason = fsm.ShortenReason(err.Error(), 0)
	}
	if end.Result == fsm.ReadBackGone {
		end.Result = nv.handleMissing(ctx, order.key, id, end.Reason)
	}

	nv.log.Info("read-back ended", "of", order.key, "result", end.Result, "reason", end.Reason)
	_ = nv.proposeUntilDecided(ctx, end) // fails only if the run is no longer wanted
}

func readBackResult(err error) fsm.ReadBackResult {
	switch {
	case err == nil:
		return fsm.ReadBackWhole
	case errors.Is(err, restic.ErrDamaged):
		return fsm.ReadBackDamaged
	case errors.Is(err, restic.ErrNoBackup):
		return fsm.ReadBackGone
	}
	return fsm.ReadBackUnread
}

// readBack returns the ID of the snapshot that it has read.
func (nv *Volumes) readBack(ctx context.Context, order readBackOrder) (id string, err error) {
	sealed := nv.views.Committed().BackupRepository
	if sealed == nil {
		return "", errNoRepository
	}

	repository, err := nv.OpenRepository(ctx, *sealed)
	if err != nil {
		return "", err
	}

	read := repository.ReadBack
	if order.key == fsm.ExportKey {
		read = repository.ReadBackStream
	}

	wanted := func() string { return cmp.Or(order.Suspect, nv.views.Committed().NewestBackup(order.key)) }
	for range maxExpiredReads {
		id = wanted()
		err = read(ctx, id)
		if !errors.Is(err, restic.ErrNoBackup) || wanted() == id {
			break
		}
	}

	return id, err
}

// suspectBackup has a backup read again if the error of its restore suggests damage. It wraps that error.
func (nv *Volumes) suspectBackup(ctx context.Context, from fsm.RestoreSource, restoreErr error) error {
	if !restic.SuggestsDamage(restoreErr) || !nv.views.Committed().CanReadBack(from.Key) {
		return restoreErr
	}
	if err := nv.propose(ctx, fsm.SuspectBackup{Key: from.Key, Node: nv.Store.Node, Backup: from.Backup}); err != nil {
		nv.log.Warn("failed to report a backup that may be damaged", "volume", from.Key, "reason", err)
	}
	return fmt.Errorf("the backup may be damaged (docs/troubleshooting.md, 'Damaged repository'): %w", restoreErr)
}

// describeDamage returns the impairment of a key whose read-back has found damage.
func describeDamage(v *fsm.State, key string) api.Impairment {
	return api.Impairment{
		What: "backup", Subject: key + "/" + fsm.StageVerification, Meaning: repairAdvice,
		Reason: fmt.Sprintf("%s failed its verification: %s", nameBackup(key), v.ReadBack(key).Damage.Reason),
	}
}

func nameBackup(key string) string {
	if key == fsm.ExportKey {
		return "the export"
	}
	return "the backup of volume " + key
}

// ReadBackNotes names the read-backs that are late at cluster time now.
func ReadBackNotes(v *fsm.State, now int64) (notes []fsm.CodedNote) {
	for _, key := range v.ReadBackKeys() {
		state := v.ReadBack(key)
		due, scheduled := v.ReadBackDue(key)
		late := time.Duration(now-due) * time.Millisecond
		if !scheduled || late <= readBackAllowance || state.Damage.Count > 0 || !v.CanReadBack(key) {
			continue
		}

		note := fsm.CodedNote{Code: "read-back-late"}
		note.Message = fmt.Sprintf("%s should have been read back %s ago", nameBackup(key), api.FormatAge(late))
		if state.Run.ID != 0 {
			note.Message += "; it is being read on " + state.Run.Node
		} else if state.Unread.Count > 0 {
			note.Message += "; the last attempt failed: " + state.Unread.Reason
		}

		if key != fsm.ExportKey {
			note.Subjects = []fsm.Cause{{Volume: key}}
		}

		notes = append(notes, note)
	}

	return notes
}

// pendingReadBacks lists the requested read-backs that wait for another.
func pendingReadBacks(v *fsm.State) (out []control.Pending) {
	_, run := v.RunningReadBack()
	for _, r := range v.Backups {
		if run.ID != 0 && r.History.ReadBack.Requested && v.CanReadBack(r.Key) {
			out = append(out, control.Pending{
				What: "verify volume " + r.Key, Reason: run.Node + " is reading another backup",
				Cause: fsm.Cause{Code: "verify-volume", Volume: r.Key},
			})
		}
	}
	return out
}
