package export

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"orch/agent/lib/backoff"
	"orch/agent/storage"
	"orch/agent/storage/restic"
	"orch/fsm"
)

const (
	// exportInterval is the time between two looks for a change, so that one deploy makes few exports.
	exportInterval = 30 * time.Second
	// refreshInterval is the age at which an unchanged export is stored again, which shows that the
	// repository still takes it. Expired exports are deleted as often.
	refreshInterval = 24 * time.Hour
	exportRetention = 30 * 24 * time.Hour
	maxExportRetry  = 10 * time.Minute
	// exportTimeout bounds one attempt. The next reuses what restic has stored.
	exportTimeout = 2 * time.Hour
	// listTimeout bounds the listing of a whole repository.
	listTimeout = 10 * time.Minute
	keySize     = 32
)

var errExportObsolete = errors.New("the repository has changed, or a project was rolled back")

// Run stores exports while this node is the leader. It returns when ctx is done.
func (s *Service) Run(ctx context.Context) error {
	views := s.Member.Views
	var deletedAt time.Time
	var triedRollback int64
	for tried := uint64(0); ctx.Err() == nil; {
		waiting, cancel := context.WithTimeout(ctx, exportInterval)
		_ = views.WaitFor(waiting, func(v *fsm.State) bool { // or until the interval has passed
			hasNewRequest := v.Export.Pending() && v.Export.Requested > tried
			neverTried := v.Export.Index+tried == 0
			if !v.StoresExports() || !views.IsLeader() {
				return false
			}
			return hasNewRequest || neverTried || hasRollbackSince(v, triedRollback)
		})

		cancel()
		v := views.Committed()
		if ctx.Err() != nil || !v.StoresExports() || !views.IsLeader() {
			continue
		}

		e := exportOf(v)
		rolledBack, latestRollback := unexportedRollbacks(v)
		if len(rolledBack) > 0 || exportDue(v.Export, e.digest(), s.Member.Clock.Now()) {
			tried, triedRollback = v.Applied, latestRollback
			s.exportAndReport(ctx, v, e, &deletedAt)
		}
	}

	return nil
}

// exportDue reports whether to store the content with that digest at a time (ms).
func exportDue(last fsm.ExportRecord, digest string, now int64) bool {
	switch {
	case last.Pending():
		return true
	case last.Failure.Count > 0:
		return now-last.Failure.At >= backoff.Doubled(exportInterval, last.Failure.Count-1, maxExportRetry).Milliseconds()
	}
	return digest != last.Digest || now-last.At >= refreshInterval.Milliseconds()
}

func (s *Service) exportAndReport(parent context.Context, v *fsm.State, e export, deletedAt *time.Time) {
	ctx, cancel := context.WithTimeout(parent, exportTimeout)
	ctx, stop := context.WithCancelCause(ctx)
	watched := make(chan struct{})
	defer func() { cancel(); <-watched }()

	_, latestRollback := unexportedRollbacks(v)
	go func() {
		defer close(watched)
		_ = s.Member.Views.WaitFor(ctx, func(now *fsm.State) bool { // or until the attempt has ended
			if !now.StoresExports() || now.BackupRepository.ID != v.BackupRepository.ID {
				return true
			}
			return hasRollbackSince(now, latestRollback) // this attempt has the specs that were rolled back
		})
		stop(errExportObsolete)
	}()

	report := fsm.ReportExport{Node: s.Member.Views.Self, Repository: v.BackupRepository.ID, Index: v.Applied,
		At: max(s.Member.Clock.Now(), v.Stamp), Digest: e.digest()}
	s.step.Store(&exportStep{what: "listing what the repository has"})
	defer s.step.Store(nil)

	var isInterim bool
	repository, err := s.Storage.OpenRepository(ctx, *v.BackupRepository)
	if err == nil {
		isInterim, err = s.storeExport(ctx, repository, v, e, &report)
	}

	if parent.Err() != nil || context.Cause(ctx) == errExportObsolete {
		return
	}
	if err != nil {
		s.Logger.Warn("failed to store the export; retrying", "reason", err)
		report.Error = fsm.ShortenReason(err.Error(), 0)
	} else {
		s.Logger.Info("stored the export", "id", report.ID)
	}

	// The request comes first, so that 'backup now' goes on waiting for the whole export.
	if isInterim && s.commit(parent, fsm.RequestExport{}) != nil {
		return
	}

	_ = s.commit(parent, report) // if it is lost, the next pass stores the export again
	isWhole := report.ID != "" && !isInterim
	if isWhole && time.Since(*deletedAt) >= refreshInterval && !s.Member.Views.Committed().IsOpeningBackup() {
		*deletedAt = time.Now()
		s.step.Store(&exportStep{what: "deleting expired exports"})
		err := storage.PruneUntilOpened(ctx, s.Member.Views, func(ctx context.Context) error {
			return deleteExpired(ctx, repository, e.Cluster, time.UnixMilli(report.At))
		})
		if err != nil && ctx.Err() == nil {
			s.Logger.Warn("failed to delete expired exports; retrying in a day", "reason", err)
		}
	}
}

// storeExport sets report.ID if it has stored the export, which it also does without an attachment that
// it cannot get. After a rollback with data it may store an interim export, which the whole one has to follow.
func (s *Service) storeExport(ctx context.Context, repository restic.Repository, v *fsm.State, e export,
	report *fsm.ReportExport) (isInterim bool, err error) {
	inventory, err := listAll(ctx, repository)
	if err != nil {
		return false, err
	}

	var previous export
	exports := exportsOf(inventory.Streams, e.Cluster)
	if len(exports) > 0 {
		previous, _ = readExport(ctx, repository, exports[0].ID) // without it, everything is stored again
		previous.dropMissingAttachments(inventory.Streams)
	}

	var postponed map[string]bool
	rolledBack, _ := unexportedRollbacks(v)
	if len(rolledBack) > 0 {
		postponed = e.postponedAttachments(previous.Attachments, rolledBack)
	}

	isInterim = len(postponed) > 0
	if isInterim {
		if opened, err := previous.resealed(previous.Key, s.Member.Auth.ClusterKey()); err == nil {
			e = e.interim(opened, postponed)
		}
		postponed = e.postponedAttachments(previous.Attachments, rolledBack)
		report.Digest = "" // it is not the export of any state
	}

	snapshot := restic.Stream{At: time.UnixMilli(report.At)}
	incomplete := s.attach(ctx, repository, &e, previous.Attachments, postponed, snapshot)
	sameSnapshot := func(a, b attachment) bool { return a.Snapshot == b.Snapshot }
	isRetry := report.Digest == v.Export.Digest && previous.Cluster != "" && len(rolledBack) == 0
	if incomplete != nil && isRetry && maps.EqualFunc(e.Attachments, previous.Attachments, sameSnapshot) {
		return false, incomplete // it has gained nothing
	}

	s.step.Store(&exportStep{what: "storing the projects, specs and settings"})
	report.ID, err = s.writeExport(ctx, repository, e, report.Index, snapshot)
	return isInterim && err == nil, cmp.Or(err, incomplete)
}

// writeExport stores an export whose attachments are stored, with a key of its own, and returns its ID.
func (s *Service) writeExport(ctx context.Context, repository restic.Repository, e export, index uint64,
	snapshot restic.Stream) (id string, err error) {
	key := make([]byte, keySize)
	rand.Read(key)
	if e, err = e.resealed(s.Member.Auth.ClusterKey(), key); err != nil {
		return "", err
	}

	e.Key, snapshot.Tags = key, []string{fmt.Sprintf("%s=%d", indexTag, index)}
	for _, a := range e.Attachments {
		snapshot.Tags = append(snapshot.Tags, attachmentTag+"="+a.Snapshot)
	}

	write := func(w io.Writer) error { return json.NewEncoder(w).Encode(e) }
	if id, err = repository.StoreStream(ctx, exportFile, e.Cluster, snapshot, write); err != nil {
		return "", err
	}
	return id, nil
}

// attach stores the images and bundles of an export that are neither stored yet nor postponed. It returns the
// first failure.
func (s *Service) attach(ctx context.Context, repository restic.Repository, e *export, stored map[string]attachment,
	postponed map[string]bool, snapshot restic.Stream) (failure error) {
	e.Attachments = map[string]attachment{}
	missing := e.missingAttachments(stored)
	maps.DeleteFunc(missing, func(key string, _ bool) bool { return postponed[key] })

	add := func(key, what string, open func() (attachment, func(io.Writer) error, error)) {
		if postponed[key] {
			return
		}

		a, found := e.Attachments[key]
		if !found {
			a, found = stored[key]
		}

		if !found {
			delete(missing, key)
			s.step.Store(&exportStep{what: "fetching " + what, left: len(missing)})

			var write func(io.Writer) error
			var err error
			if a, write, err = open(); err == nil {
				step := &exportStep{what: "storing " + what, size: a.Size, left: len(missing)}
				s.step.Store(step)
				a.Snapshot, err = repository.StoreStream(ctx, attachmentFile, e.Cluster, snapshot, step.counting(write))
			}
			if err != nil {
				failure = cmp.Or(failure, fmt.Errorf("%s is not stored: %w", what, err))
				return
			}
		}

		e.Attachments[key] = a
	}

	for _, sv := range e.Services {
		for _, b := range sv.Spec.Bundles {
			add(b.Digest, fmt.Sprintf("%s of service %s", b.Target, sv.Spec.Name), func() (attachment, func(io.Writer) error, error) {
				_, err := s.Bundles.FetchBundle(ctx, b.Digest, toThisNode)
				return attachment{}, func(w io.Writer) error { return s.writeBundle(b.Digest, w) }, err
			})
		}
	}

	for _, image := range e.Images {
		add(image.Key, "image "+image.Name, func() (attachment, func(io.Writer) error, error) {
			about, write, err := s.ImageService.Locate(ctx, image.Key)
			return attachment{Layers: about.Layers, Platform: about.Platform, Size: about.Size}, write, err
		})
	}

	return failure
}

func (s *Service) writeBundle(digest string, w io.Writer) error {
	archive, err := s.Bundles.OpenBundle(digest)
	if err != nil {
		return err
	}
	defer archive.Close()
	_, err = io.Copy(w, archive)
	return err
}

func (e *export) dropMissingAttachments(streams []restic.Stream) {
	maps.DeleteFunc(e.Attachments, func(_ string, a attachment) bool {
		return len(a.Snapshot) < restic.ShortID || !slices.ContainsFunc(streams, func(s restic.Stream) bool { return strings.HasPrefix(s.ID, a.Snapshot) })
	})
}

func listAll(ctx context.Context, repository restic.Repository) (restic.Inventory, error) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	return repository.Inventory(ctx, "")
}

// indexOf returns the index of the state that an export has.
func indexOf(s restic.Stream) uint64 {
	n, _ := strconv.ParseUint(strings.Join(s.Values(indexTag), ""), 10, 64)
	return n
}

// exportsOf returns the exports of a cluster, newest first.
func exportsOf(streams []restic.Stream, cluster string) []restic.Stream {
	exports := slices.DeleteFunc(slices.Clone(streams), func(s restic.Stream) bool { return !s.Has(exportFile, cluster) })
	slices.SortFunc(exports, func(a, b restic.Stream) int {
		return cmp.Or(cmp.Compare(indexOf(b), indexOf(a)), b.At.Compare(a.At))
	})
	return exports
}

func deleteExpired(ctx context.Context, repository restic.Repository, cluster string, now time.Time) error {
	inventory, err := listAll(ctx, repository)
	if err = cmp.Or(err, inventory.Damage); err != nil { // an export that cannot be listed may need any attachment
		return err
	}
	expired := expiredSnapshots(inventory.Streams, cluster, now)
	if err := repository.Forget(ctx, expired); err != nil || len(expired) == 0 {
		return err
	}
	return repository.Prune(ctx)
}

// expiredSnapshots returns the exports that were replaced more than exportRetention ago, and the
// attachments that no other needs. A recent one may belong to an export that is being stored.
func expiredSnapshots(streams []restic.Stream, cluster string, now time.Time) (ids []string) {
	needed := map[string]bool{}
	exports := exportsOf(streams, cluster)
	for i, e := range exports {
		if i > 0 && now.Sub(exports[i-1].At) > exportRetention {
			ids = append(ids, e.ID)
			continue
		}
		for _, id := range e.Values(attachmentTag) {
			needed[id] = true
		}
	}
	for _, s := range streams {
		if s.Has(attachmentFile, cluster) && !needed[s.ID[:restic.ShortID]] && now.Sub(s.At) > refreshInterval {
			ids = append(ids, s.ID)
		}
	}
	return ids
}
