package export

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"orch/agent/api"
	"orch/agent/images/imagestore"
	"orch/agent/lib/backoff"
	"orch/agent/storage/restic"
	"orch/fsm"
)

const (
	// maxParallelRestores limits the volumes that are read from the repository at once.
	maxParallelRestores = 4
	// A command is proposed for commitTimeout, which allows for an election.
	commitTimeout = 30 * time.Second
	commitRetry   = 250 * time.Millisecond
)

// RestoreCluster implements server.ClusterRestorer.
func (s *Service) RestoreCluster(ctx context.Context, request api.ClusterRestoreRequest, by string, progress func(string)) (report api.ClusterRestoreReport, err error) {
	if !request.Dry { // an interrupted request may not have ended yet
		if err := s.restoring.Acquire(ctx, 1); err != nil {
			return report, err
		}
		defer s.restoring.Release(1)
	}

	repository, sealed, err := s.Storage.OpenForRestore(ctx, request.Access)
	p := &restorePlan{request: request, by: by}
	if err == nil {
		p.source, err = s.loadSource(ctx, repository, request)
	}

	begin := fsm.SetClusterRestore{Restore: fsm.ClusterRestore{Repository: sealed.ID, Cluster: p.Cluster, Rehearsal: request.Rehearse}, By: by}
	if err == nil {
		machine, _ := s.ImageService.Machine(ctx, nil) // the process engine has no platform, and another says so when it loads an image
		s.Member.Proposer.CatchUp(ctx)
		p.before, p.platform = s.Member.Views.Committed(), machine.Platform
		p.after = p.before
		err = p.try(begin)
	}
	if err == nil {
		err = p.make()
	}
	if err != nil {
		return report, fmt.Errorf("%w: %w", api.ErrBadRequest, err)
	}

	var addrs []string
	for _, n := range s.Member.Peers.Reports(ctx, p.before) {
		addrs = append(addrs, n.Public...)
	}
	p.report.Next = p.nextSteps(slices.Compact(slices.Sorted(slices.Values(addrs))), sealed.Location)

	if request.Dry || p.report.Unchanged {
		return p.report, nil
	}

	set := fsm.SetBackupRepository{Repository: sealed, By: by}
	if current := p.before.BackupRepository; current != nil {
		set.Replaces = *current
	}
	set.Repository.Export = set.Replaces.Export || p.exports
	p.prepare = append([]fsm.Command{begin, set}, p.prepare...)

	r := &restorer{Service: s, restorePlan: p, repository: repository, progress: progress, failed: map[string]bool{}}
	err = r.run(ctx)
	return p.report, err
}

// restorer carries out a plan.
type restorer struct {
	*Service
	*restorePlan
	repository restic.Repository
	progress   func(string)

	mu     sync.Mutex
	failed map[string]bool // the services that must not start
}

// run goes on after a failure. It ends the restore unless a service or a volume has failed, because
// backups matter more than a setting or an unused image.
func (r *restorer) run(ctx context.Context) error {
	r.Logger.Info("restoring a cluster", "cluster", r.Cluster, "rehearsal", r.request.Rehearse, "by", r.by)
	r.progress("restoring the projects")

	for _, c := range r.prepare {
		if err := r.commit(ctx, c); err != nil {
			return err
		}
	}

	for _, s := range r.services {
		r.step(ctx, "restoring service "+s.Spec.Name, []string{s.Spec.Name}, func() error { return r.restoreService(ctx, s) })
	}

	r.restoreVolumes(ctx)
	complete := len(r.report.Failures) == 0
	r.commitAll(ctx, "restoring the settings", r.settings)

	for _, from := range r.verify {
		if r.step(ctx, "verifying "+from.Describe(), nil, func() error { return r.Storage.VerifyBackup(ctx, from.Key, from.Backup) }) {
			r.report.Verified = append(r.report.Verified, from.Key)
		}
	}

	for _, name := range r.start {
		if !r.failed[name] && r.commitAll(ctx, "starting service "+name, []fsm.Command{fsm.StopService{Service: name, IfPending: true, By: r.by}}) {
			r.report.Started = append(r.report.Started, name)
		}
	}

	for _, name := range r.names {
		r.step(ctx, "restoring image "+name.Name, nil, func() error {
			if err := r.importImage(ctx, name.Key, name.Name); err != nil {
				return err
			}
			return r.commit(ctx, name)
		})
	}

	r.commitAll(ctx, "turning on notifications", r.targets)
	if ctx.Err() != nil || !complete || r.request.Rehearse {
		return ctx.Err()
	}

	r.report.Ended = true
	return r.commit(ctx, fsm.SetClusterRestore{By: r.by})
}

// step announces and runs f, and reports whether that has worked. If not, the services are not started.
func (r *restorer) step(ctx context.Context, what string, services []string, f func() error) bool {
	if ctx.Err() != nil {
		return false
	}
	r.progress(what)
	err := f()
	if err != nil && ctx.Err() == nil {
		r.Logger.Warn("a step of the restore failed", "step", what, "reason", err)
		r.mu.Lock()
		defer r.mu.Unlock()
		r.report.Failures = append(r.report.Failures, fmt.Sprintf("%s: %v", what, err))
		for _, name := range services {
			r.failed[name] = true
		}
	}
	return err == nil
}

func (r *restorer) commitAll(ctx context.Context, what string, commands []fsm.Command) bool {
	return len(commands) == 0 || r.step(ctx, what, nil, func() (err error) {
		for _, c := range commands {
			err = errors.Join(err, r.commit(ctx, c))
		}
		return err
	})
}

// restoreService stores the content first, because a repeated restore skips a service that exists.
func (r *restorer) restoreService(ctx context.Context, s exportedService) error {
	for _, b := range s.Spec.Bundles {
		if err := r.importBundle(ctx, b.Digest); err != nil {
			return fmt.Errorf("%s: %w", b.Target, err)
		}
	}
	if err := r.importImage(ctx, s.storedImage(), s.Spec.Image); err != nil {
		return fmt.Errorf("image %s: %w", s.Spec.Image, err)
	}
	return r.commit(ctx, r.putService(s))
}

func (r *restorer) importBundle(ctx context.Context, digest string) error {
	stored, ok := r.Attachments[digest]
	if !ok { // the plan says so
		return nil
	}
	found, err := r.Bundles.FetchBundle(ctx, digest, toAllNodes)
	if found || err != nil {
		return err
	}
	if err := r.repository.ReadStream(ctx, stored.Snapshot, attachmentFile, func(archive io.Reader) error { return r.Bundles.PutBundle(digest, archive) }); err != nil {
		return err
	}
	_, err = r.Bundles.FetchBundle(ctx, digest, toAllNodes)
	return err
}

// importImage loads an image on this node, from which the others fetch it once the state names it.
func (r *restorer) importImage(ctx context.Context, key, name string) error {
	stored, ok := r.Attachments[key]
	if !ok || !r.runsHere(stored) || hasImage(r.Member.Views.Committed(), key) {
		return nil
	}
	if _, err := r.ImageService.Store.Inspect(ctx, key); err == nil { // it has not reported that yet
		return nil
	}
	offer := imagestore.Offer{Name: name, Key: key, Layers: stored.Layers, Platform: stored.Platform, Size: stored.Size}
	return r.repository.ReadStream(ctx, stored.Snapshot, attachmentFile, func(archive io.Reader) error { return r.ImageService.Store.Import(ctx, offer, archive) })
}

func (r *restorer) restoreVolumes(ctx context.Context) {
	var restores errgroup.Group
	restores.SetLimit(maxParallelRestores)
	for _, c := range r.restores {
		keys := fsm.VolumeRestore{Volumes: c.Volumes}.Keys()
		var users []string
		for _, key := range keys {
			users = append(users, r.after.VolumeUsers(fsm.VolumeRecord{Key: key}.Name())...)
		}
		restores.Go(func() error {
			r.step(ctx, fmt.Sprintf("restoring volume %s on %s", strings.Join(keys, ", "), c.Node), users, func() error { return r.restoreVolume(ctx, c, keys) })
			return nil
		})
	}
	_ = restores.Wait() // step has recorded the errors
}

// restoreVolume replaces no data: the state refuses the command if a volume has an owner by then.
func (r *restorer) restoreVolume(ctx context.Context, c fsm.BeginRestore, keys []string) error {
	views := r.Member.Views
	filled := func(v *fsm.State) bool {
		return !slices.ContainsFunc(keys, func(key string) bool { record, _ := v.Volume(key); return record.Node == "" })
	}

	v := views.Committed()
	if active, ok := v.RestoreOf(keys[0]); ok {
		c.Request = active.Request
	} else if !filled(v) {
		c.Request = rand.Text()
		if err := r.commit(ctx, c); err != nil {
			return err
		}
	}

	var failure error
	err := views.WaitFor(ctx, func(v *fsm.State) bool {
		last, _ := v.LastRestore(keys[0])
		if ended := last.Request == c.Request && !last.Active(); ended && !filled(v) {
			failure = fmt.Errorf("it has ended without the data: %s", last.Reason)
		}
		return failure != nil || filled(v)
	})

	return errors.Join(err, failure)
}

// commit proposes a command that is safe to repeat, and waits until this node has applied it.
func (s *Service) commit(ctx context.Context, c fsm.Command) error {
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	for {
		_, err := s.Member.Proposer.Propose(ctx, c)
		if !errors.Is(err, api.ErrNoLeader) && !errors.Is(err, api.ErrUnknown) && !errors.Is(err, api.ErrUnreachable) {
			s.Member.Proposer.CatchUp(ctx)
			return err
		}
		if !backoff.Sleep(ctx, commitRetry) {
			return err
		}
	}
}
