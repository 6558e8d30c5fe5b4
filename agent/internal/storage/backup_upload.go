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

	"orch/agent/internal/backoff"
	"orch/agent/restic"
	"orch/fsm"
)

const (
	// maxUploads limits the restic processes of a node that store or delete backups.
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
)

// backupUploader stores this node's standby copies in the repository, and deletes expired backups.
type backupUploader struct {
	*Volumes
	running sync.WaitGroup

	mu      sync.Mutex
	uploads map[string]*upload // by key; those that run or wait for a retry
	// hasGarbage is true if this node has deleted backups since prunedAt.
	hasGarbage bool
	prunedAt   time.Time
}

// upload is an attempt to store one volume's standby copy.
type upload struct {
	repository fsm.BackupRepository
	cancel     context.CancelCauseFunc // nil once it has ended
	// began is the ID of the last good copy when the attempt began.
	began uint64
	// held is the ID of the copy that restic reads, and supersededAt when a newer one was first seen.
	held         uint64
	supersededAt time.Time

	failures, interruptions int // in a row
	retryAt                 time.Time
}

// storeBackups returns when ctx is done and every restic has ended.
func (nv *Volumes) storeBackups(ctx context.Context) error {
	u := &backupUploader{Volumes: nv, uploads: map[string]*upload{}}
	defer u.running.Wait()
	return nv.runPeriodically(ctx, "store backups", func(ctx context.Context, v *fsm.State) error {
		u.mu.Lock()
		defer u.mu.Unlock()
		for _, key := range u.plan(v, time.Now()) {
			u.start(ctx, v, key)
		}
		return nil
	})
}

// plan interrupts the uploads that must end, and returns the keys whose upload is to start.
func (u *backupUploader) plan(v *fsm.State, now time.Time) (keys []string) {
	if v.BackupRepository == nil {
		return nil
	}
	free := maxUploads
	for key, up := range u.uploads {
		record, _ := v.BackupRecord(key)
		switch cause := up.interruption(*v.BackupRepository, record, now); {
		case up.cancel != nil:
			free--
			if v.RepositoryReadOnly() {
				cause = errUploadObsolete
			}
			if cause != nil {
				up.cancel(cause)
			}
		case cause == errUploadObsolete || hasRequestedCopy(v, key, up.began): // neither new credentials nor a user waits for the retry
			delete(u.uploads, key)
		}
	}
	if v.RepositoryReadOnly() {
		return nil
	}
	due := slices.DeleteFunc(slices.Clone(v.Backups), func(b fsm.BackupRecord) bool {
		up := u.uploads[b.Key]
		return b.Standby.Node != u.Store.Node || b.Standby.Missing || b.Standby.ID <= b.History.Newest.Copy ||
			up != nil && (up.cancel != nil || now.Before(up.retryAt))
	})
	lastAttempt := func(b fsm.BackupRecord) int64 { return max(b.History.Newest.At, b.History.Failure.At) }
	slices.SortStableFunc(due, func(a, b fsm.BackupRecord) int { return cmp.Compare(lastAttempt(a), lastAttempt(b)) })
	for _, b := range due[:min(free, len(due))] {
		keys = append(keys, b.Key)
	}
	return keys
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
func (up *upload) interruption(repository fsm.BackupRepository, record fsm.BackupRecord, now time.Time) error {
	repository.PasswordPending = up.repository.PasswordPending
	switch {
	case repository != up.repository || record.Key == "":
		return errUploadObsolete
	case up.held == 0 || record.Standby.ID <= up.held:
	case up.supersededAt.IsZero():
		up.supersededAt = now
	case now.Sub(up.supersededAt) >= backoff.Doubled(firstUploadGrace, up.interruptions, maxUploadGrace):
		return errUploadTooSlow
	}
	return nil
}

// start must be called with mu held.
func (u *backupUploader) start(ctx context.Context, v *fsm.State, key string) {
	up, repository := cmp.Or(u.uploads[key], &upload{}), *v.BackupRepository
	record, _ := v.BackupRecord(key)
	up.began = record.Standby.ID
	uploading, cancel := context.WithCancelCause(ctx)
	up.repository, up.cancel, u.uploads[key] = repository, cancel, up
	u.running.Go(func() {
		defer cancel(nil)
		err := u.backUp(uploading, key, repository, up)
		// A user who waits for a newer copy would take this failure for that of the attempt that follows.
		if err != nil && ctx.Err() == nil && context.Cause(uploading) != errUploadObsolete && !hasRequestedCopy(u.views.Committed(), key, up.began) {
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
			delete(u.uploads, key)
			return
		}
		if errors.Is(err, errUploadTooSlow) {
			up.interruptions++
		}
		wait := backoff.Doubled(firstUploadRetry, up.failures, maxUploadRetry)
		up.cancel, up.failures, up.retryAt = nil, up.failures+1, time.Now().Add(wait+rand.N(wait/4))
	})
}

func (u *backupUploader) backUp(ctx context.Context, key string, sealed fsm.BackupRepository, up *upload) error {
	repository, err := u.unsealRepository(&sealed)
	if err != nil {
		return err
	}
	// This comes first, so that a repository that is unreachable never holds up a standby copy.
	if err := u.checkRepositoryID(ctx, repository, sealed.ID); err != nil {
		return err
	}
	snapshot, stored, err := u.storeOrFreeSpace(ctx, repository, key, up)
	if err != nil {
		return err
	}
	u.log.Info("stored a backup", "volume", key, "id", snapshot.ID)
	err = u.reportStored(ctx, fsm.ReportBackup{Key: key, Node: u.Store.Node, Repository: sealed.ID, Series: snapshot.Series, Stored: stored})
	if err != nil {
		return err
	}
	if !u.applyRetention(ctx, repository, sealed.ID, key, snapshot.ID) {
		return nil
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
func (u *backupUploader) storeCopy(ctx context.Context, repository restic.Repository, key string, up *upload) (restic.Snapshot, fsm.StoredBackup, error) {
	dir, standby, release, err := u.holdStandby(key)
	if err != nil {
		return restic.Snapshot{}, fsm.StoredBackup{}, err
	}
	defer release()
	setHeld := func(id uint64) {
		u.mu.Lock()
		defer u.mu.Unlock()
		up.held, up.supersededAt = id, time.Time{}
	}
	setHeld(standby.ID)
	defer setHeld(0)
	v := u.views.Committed()
	record, _ := v.BackupRecord(key)
	s := restic.Snapshot{
		Key: key, Cluster: v.ClusterID, Series: cmp.Or(record.History.Series, standby.ID), Copy: standby.ID,
		At: time.UnixMilli(standby.At), Bytes: standby.Bytes, Dump: standby.Dump,
	}
	s.Project, s.NameInFile = volumeOrigin(v, key)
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

// volumeOrigin returns the project of a volume and the name that the project's file gives it, if it
// has a project.
func volumeOrigin(v *fsm.State, key string) (project, nameInFile string) {
	name, _, _ := fsm.ParseVolumeKey(key)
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
func (u *backupUploader) reportStored(ctx context.Context, report fsm.ReportBackup) error {
	for {
		// The state shows if it worked, and ctx ends if the report can no longer be applied.
		_ = u.propose(ctx, report)
		waiting, cancel := context.WithTimeout(ctx, volumeInterval)
		err := u.views.WaitFor(waiting, func(v *fsm.State) bool {
			record, _ := v.BackupRecord(report.Key)
			return record.History.Newest.Copy >= report.Stored.Copy
		})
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
