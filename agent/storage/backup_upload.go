package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"orch/agent/api/plan"
	"orch/agent/lib/backoff"
	"orch/agent/storage/restic"
	"orch/agent/storage/volumedir"
	"orch/fsm"
	"orch/fsm/appspec"
)

const (
	// maxUploads limits the restic processes of a node that store or delete backups. Checkpoints may run as
	// many more, so that they wait for no backup.
	maxUploads = 2
	// A failed upload is retried after firstUploadRetry, and then ever more rarely.
	firstUploadRetry = 15 * time.Second
	maxUploadRetry   = 10 * time.Minute
	// Once there is a newer standby copy, the next one needs the directory that an upload reads. The
	// upload may then go on for firstUploadGrace, which is longer than the 10 minutes after which
	// restic records what it has stored. Each interruption in a row doubles that, so that a large
	// first backup ends too.
	firstUploadGrace = 15 * time.Minute
	maxUploadGrace   = 2 * time.Hour
)

var (
	errUploadTooSlow  = errors.New("interrupted to let the next standby copy start, because the repository is too slow; the next attempt reuses what was stored")
	errUploadObsolete = errors.New("the volume was removed, or the repository has changed")
	errUploadDamaged  = errors.New("its standby copy was found damaged before it was stored")
)

// backupUploader stores this node's standby copies in the repository, and deletes expired backups.
type backupUploader struct {
	*Volumes
	running sync.WaitGroup

	mu      sync.Mutex
	uploads map[uploadID]*upload // those that run or wait for a retry
	// hasGarbage is true if this node has deleted backups since prunedAt.
	hasGarbage bool
	prunedAt   time.Time
}

// uploadID names a volume, and the checkpoint for which it is stored, or 0 for an ordinary backup.
type uploadID struct {
	key        string
	checkpoint uint64
}

// upload is an attempt to store one volume's standby copy.
type upload struct {
	repository fsm.BackupRepository
	cancel     context.CancelCauseFunc // nil once it has ended
	// began is the ID of the last good copy when the attempt began.
	began uint64
	// held is the ID of the copy that restic reads, and supersededAt when a newer one was first seen.
	held         uint64
	heldSlot     int
	supersededAt time.Time

	failures, interruptions int // in a row
	retryAt                 time.Time
}

// storeBackups returns when ctx is done and every restic has ended.
func (nv *Volumes) storeBackups(ctx context.Context) error {
	u := &backupUploader{Volumes: nv, uploads: map[uploadID]*upload{}}
	defer u.running.Wait()
	return nv.runPeriodically(ctx, "store backups", func(ctx context.Context, v *fsm.State) error {
		u.mu.Lock()
		defer u.mu.Unlock()
		for _, id := range u.plan(v, time.Now()) {
			u.start(ctx, v, id)
		}
		return nil
	})
}

// plan interrupts the uploads that must end, and returns those that are to start.
func (u *backupUploader) plan(v *fsm.State, now time.Time) (ids []uploadID) {
	if v.BackupRepository == nil {
		return nil
	}

	free := maxUploads
	freeForCheckpoints := maxUploads
	busy := map[string]bool{}
	for id, up := range u.uploads {
		cause := up.interruption(v, id, now)
		switch {
		case up.cancel != nil:
			free--
			busy[id.key] = true
			if id.checkpoint != 0 {
				freeForCheckpoints--
			}

			if record, _ := v.BackupRecord(id.key); up.held != 0 && record.IsDamaged(u.Store.Node, up.heldSlot) {
				cause = cmp.Or(cause, errUploadDamaged)
			}
			if v.RepositoryReadOnly() {
				cause = errUploadObsolete
			}
			if cause != nil {
				up.cancel(cause)
			}
		case cause == errUploadObsolete || (id.checkpoint == 0 && hasRequestedCopy(v, id.key, up.began)):
			delete(u.uploads, id) // neither new credentials nor a user waits for the retry
		}
	}

	if v.RepositoryReadOnly() {
		return nil
	}

	mayStart := func(id uploadID) bool {
		up := u.uploads[id]
		if up == nil {
			return true
		}
		isRunning := up.cancel != nil
		return !isRunning && !now.Before(up.retryAt)
	}

	for _, id := range dueCheckpoints(v, u.Store.Node) {
		// A volume's first upload chooses its series, so no other runs beside it.
		record, _ := v.BackupRecord(id.key)
		_, c := findCheckpoint(v, id.checkpoint)
		hasRoom := freeForCheckpoints > len(ids) || c.BeforeRestore // its project is down meanwhile
		if hasRoom && mayStart(id) && (record.History.Series != 0 || !busy[id.key]) {
			ids = append(ids, id)
			free--
			busy[id.key] = true
		}
	}

	due := slices.DeleteFunc(slices.Clone(v.Backups), func(b fsm.BackupRecord) bool {
		hasNewCopy := b.Standby.Node == u.Store.Node && !b.Standby.Missing && b.AwaitsUpload()
		damaged := b.IsDamaged(u.Store.Node, b.Standby.Slot)
		return !hasNewCopy || damaged || busy[b.Key] || !mayStart(uploadID{key: b.Key})
	})

	lastAttempt := func(b fsm.BackupRecord) int64 { return max(b.History.Newest.At, b.History.Failure.At) }
	slices.SortStableFunc(due, func(a, b fsm.BackupRecord) int { return cmp.Compare(lastAttempt(a), lastAttempt(b)) })

	for _, b := range due[:min(max(free, 0), len(due))] {
		ids = append(ids, uploadID{key: b.Key})
	}

	return ids
}

// hasRequestedCopy reports whether a user has asked for a backup since the copy with that ID began,
// and the standby copy for it is complete.
func hasRequestedCopy(v *fsm.State, key string, since uint64) bool {
	record, _ := v.BackupRecord(key)
	// BackupRecord.Requested lasts only until the copy begins, which this node may never see.
	return record.Standby.ID > since && slices.ContainsFunc(v.Events, func(e fsm.Event) bool {
		return e.Index > since && e.Index < record.Standby.ID && e.Kind == "backup-requested" && e.Cause().Volume == key
	})
}

// interruption returns why the upload must end, or nil.
func (up *upload) interruption(v *fsm.State, id uploadID, now time.Time) error {
	repository := *v.BackupRepository
	record, _ := v.BackupRecord(id.key)
	_, c := findCheckpoint(v, id.checkpoint)
	repository.PasswordPending = up.repository.PasswordPending

	recordGone := id.checkpoint == 0 && record.Key == ""
	checkpointGone := c.ID != id.checkpoint || c.Canceled
	switch {
	case repository != up.repository || recordGone || checkpointGone:
		return errUploadObsolete
	case up.held == 0 || record.Standby.ID <= up.held:
	case up.supersededAt.IsZero():
		up.supersededAt = now
	case id.checkpoint != 0: // no newer copy can replace it, so it yields only to one that has begun
		if record.Run.ID != 0 && now.Sub(up.supersededAt) >= firstUploadGrace {
			return errUploadTooSlow
		}
	case now.Sub(up.supersededAt) >= backoff.Doubled(firstUploadGrace, up.interruptions, maxUploadGrace):
		return errUploadTooSlow
	}

	return nil
}

// start must be called with mu held.
func (u *backupUploader) start(ctx context.Context, v *fsm.State, id uploadID) {
	key := id.key
	repository := *v.BackupRepository
	record, _ := v.BackupRecord(key)
	up := cmp.Or(u.uploads[id], &upload{})
	up.began = record.Standby.ID

	uploading, cancel := context.WithCancelCause(ctx)
	up.repository = repository
	up.cancel = cancel
	u.uploads[id] = up
	u.running.Go(func() {
		defer cancel(nil)
		err, firstRetry := u.backUp(uploading, id, repository, up), firstUploadRetry
		switch {
		case err == nil || ctx.Err() != nil || context.Cause(uploading) == errUploadObsolete:
		case id.checkpoint != 0:
			firstRetry = firstCheckpointRetry
			u.reportCheckpointFailure(ctx, id, err)
		case errors.Is(err, errUploadDamaged):
			err = nil // the damage has been reported, and the next copy must not wait for a retry
		// A user who waits for a newer copy would take this failure for that of the attempt that follows.
		case !hasRequestedCopy(u.views.Committed(), key, up.began):
			u.log.Warn("failed to store a backup; retrying", "volume", key, "reason", err)
			record, _ := u.views.Committed().BackupRecord(key)
			// If the report is lost, the next attempt makes another.
			_ = u.propose(ctx, fsm.ReportBackup{
				Key: key, Node: u.Store.Node, Repository: repository.ID, Error: err.Error(), Failures: record.History.Failure.Count + 1,
			})
		}

		u.mu.Lock()
		defer u.mu.Unlock()

		if err == nil {
			delete(u.uploads, id)
			return
		}
		if errors.Is(err, errUploadTooSlow) {
			up.interruptions++
		}

		wait := backoff.Doubled(firstRetry, up.failures, maxUploadRetry)
		up.cancel = nil
		up.failures++
		up.retryAt = time.Now().Add(wait + rand.N(wait/4))
	})
}

func (u *backupUploader) backUp(ctx context.Context, id uploadID, sealed fsm.BackupRepository, up *upload) error {
	repository, err := u.unsealRepository(&sealed)
	if err != nil {
		return err
	}

	// This comes first, so that a repository that is unreachable never holds up a standby copy.
	if err := u.checkRepositoryID(ctx, repository, sealed.ID); err != nil {
		return err
	}

	snapshot, stored, err := u.storeOrFreeSpace(ctx, repository, id, up)
	if err != nil {
		return err
	}
	if id.checkpoint != 0 {
		return u.reportCheckpoint(ctx, id, snapshot)
	}

	key := id.key
	u.log.Info("stored a backup", "volume", key, "id", snapshot.ID)

	report := fsm.ReportBackup{Key: key, Node: u.Store.Node, Repository: sealed.ID, Series: snapshot.Series,
		Stored: stored}
	err = u.reportStored(ctx, report, func(v *fsm.State) bool {
		record, _ := v.BackupRecord(key)
		return record.History.Newest.Copy >= stored.Copy
	})
	if err != nil || rollbackNeedsRepository(u.views.Committed()) ||
		!u.applyRetention(ctx, repository, sealed.ID, key, snapshot.ID) {
		return err
	}

	// Deleting needs an exclusive lock, which a volume never gets if each of its backups ends during
	// that of a larger one. So the backup that ends last deletes for the others.
	for _, b := range u.views.Committed().Backups {
		if h := b.History; b.Key != key && h.PruneFailure.Count > 0 && !u.applyRetention(ctx, repository, sealed.ID, b.Key, h.Newest.ID) {
			break
		}
	}

	return nil
}

// storeCopy returns the new snapshot, and what the state is to record of it.
func (u *backupUploader) storeCopy(ctx context.Context, repository restic.Repository, id uploadID,
	up *upload) (restic.Snapshot, fsm.StoredBackup, error) {
	dir, standby, release, err := u.hold(id, up)
	if err != nil {
		return restic.Snapshot{}, fsm.StoredBackup{}, err
	}
	defer release()

	v, key := u.views.Committed(), id.key
	_, checkpoint := findCheckpoint(v, id.checkpoint)
	record, _ := v.BackupRecord(key)
	if record.IsDamaged(u.Store.Node, standby.Slot) {
		return restic.Snapshot{}, fsm.StoredBackup{}, errUploadDamaged
	}

	s := restic.Snapshot{
		Key: key, Cluster: v.ClusterID, Series: cmp.Or(record.History.Series, standby.ID), Copy: standby.ID,
		At: time.UnixMilli(standby.At), Bytes: standby.Bytes, Dump: standby.Dump,
		Checkpoint: id.checkpoint, BeforeRestore: checkpoint.BeforeRestore,
	}
	s.Project, s.NameInFile = volumeOrigin(v, key)

	history := v.History(s.Project)
	deployment := plan.DeploymentOfCopy(history, key, standby)
	if s.BeforeRestore {
		deployment = plan.RollbackOfCheckpoint(history, s.Checkpoint)
	}
	s.Deployment, s.DeploymentIndex = deployment.Number, deployment.Index

	if s.ID, err = repository.Backup(ctx, dir, s); err != nil {
		return s, fsm.StoredBackup{}, err
	}

	stored := fsm.StoredBackup{ID: s.ID, Copy: s.Copy, At: standby.At}
	if warning := restic.RestoreWarning(ctx, dir); warning != "" {
		u.log.Warn("a backup has files that restic does not restore as they are", "volume", key, "reason", warning)
		if v.AtLevel() >= fsm.ProjectLevel {
			stored.Warning = fsm.ShortenReason(warning, 0)
		}
	}

	return s, stored, nil
}

// hold is holdStandby for the copy that an upload stores.
func (u *backupUploader) hold(id uploadID, up *upload) (dir string, c fsm.StandbyCopy, release func(), err error) {
	setHeld := func(standby fsm.StandbyCopy) {
		u.mu.Lock()
		defer u.mu.Unlock()
		if up.held != standby.ID {
			up.held, up.supersededAt = standby.ID, time.Time{}
			up.heldSlot = standby.Slot
		}
	}

	if id.checkpoint == 0 {
		held, err := u.holdStandby(id.key)
		if err != nil {
			return "", c, nil, err
		}
		setHeld(held.copy)
		return held.Dir(), held.copy, func() { setHeld(fsm.StandbyCopy{}); held.Release() }, nil
	}

	v := u.views.Committed()
	_, checkpoint := findCheckpoint(v, id.checkpoint)
	volume, listed := checkpoint.Volume(id.key)
	if !listed {
		return "", c, nil, errUploadObsolete
	}

	slot, err := u.Store.ReadStandby(v.ClusterID, id.key, volume.Copy)
	if errors.Is(err, volumedir.ErrMissing) {
		err = errCheckpointLost
	}
	if err != nil {
		return "", c, nil, err
	}

	setHeld(volume.Copy) // it stays set, so that all attempts share one grace period
	return slot.Dir(), volume.Copy, slot.Release, nil
}

// volumeOrigin returns the project of a volume and the name that the project's file gives it, if it
// has a project.
func volumeOrigin(v *fsm.State, key string) (project, nameInFile string) {
	name, _, _ := appspec.ParseVolumeKey(key)
	i := slices.IndexFunc(v.Volumes, func(r fsm.VolumeRecord) bool { return r.Name() == name && r.Project != "" })
	if i < 0 {
		return "", ""
	}
	for plain, separated := range v.SeparatedNames(v.Volumes[i].Project).Volumes {
		if separated == name {
			return v.Volumes[i].Project, plain
		}
	}
	return v.Volumes[i].Project, name
}

// reportStored returns when this node's state has the report. It waits for a leader, because
// without the report the same copy would be stored again.
func (u *backupUploader) reportStored(ctx context.Context, report fsm.Command, applied func(*fsm.State) bool) error {
	for {
		// The state shows if it worked, and ctx ends if the report can no longer be applied.
		_ = u.propose(ctx, report)
		waiting, cancel := context.WithTimeout(ctx, volumeInterval)
		err := u.views.WaitFor(waiting, applied)
		cancel()
		if err == nil || ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
}

// checkRepositoryID opens a repository, and checks that it is the one with that ID.
func (nv *Volumes) checkRepositoryID(ctx context.Context, repository restic.Repository, want string) error {
	ctx, cancel := withRepositoryTimeout(ctx)
	defer cancel()
	id, err := repository.ID(ctx)
	if err == nil && id != want {
		return fmt.Errorf("%s has repository %.8s instead of %.8s; check what is mounted there, or run 'orchctl backup init --replace'",
			repository.Location.Address, id, want)
	}
	return nv.explainRestic(err)
}
