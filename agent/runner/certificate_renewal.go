package runner

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"orch/agent/runner/engine"
	"orch/fsm"
)

const (
	// certificateInterval is the minimum time between two comparisons of the certificates' files with the state.
	certificateInterval = time.Second
	// certificateRetry is the wait after a failure, because an attempt may create a helper container.
	certificateRetry = 10 * time.Second
)

// certificateTracker is the runner's state for renewals. What a container has loaded is on disk, so a renewal that
// happens while orchd is down is found like any other.
type certificateTracker struct {
	dirLocks engine.NameLocks
	busy     atomic.Bool
	next     time.Time // written only while busy is set
	failure  atomic.Pointer[CertificateFailure]
}

// CertificateFailure is a renewal that has not reached a container.
type CertificateFailure struct {
	Container string // such as mail/1
	Reason    string
	Since     time.Time
}

// FailingCertificate returns a renewal that has failed more than once, or nil.
func (r *Runner) FailingCertificate() *CertificateFailure {
	if f := r.certificates.failure.Load(); f != nil && time.Since(f.Since) > 2*certificateRetry {
		return f
	}
	return nil
}

// certificateUser is a running container with certificates.
type certificateUser struct {
	row       fsm.Container
	revision  fsm.Revision
	container Container
}

// renewCertificates brings the certificates of the running containers up to date, in the background. The caller holds
// r.mu.
func (r *Runner) renewCertificates(ctx context.Context, snap passSnapshot) {
	tracker := &r.certificates
	if tracker.busy.Load() || snap.now.Before(tracker.next) {
		return
	}

	users := r.certificateUsers(snap)
	if len(users) == 0 {
		tracker.failure.Store(nil)
		return
	}

	tracker.busy.Store(true)
	r.ops.Go(func() {
		defer tracker.busy.Store(false)

		var failure *CertificateFailure
		for _, user := range users {
			if err := r.renewCertificatesOf(ctx, user); err != nil && ctx.Err() == nil {
				name := rowKey{user.row.Service, user.row.Number}.String()
				failure = &CertificateFailure{Container: name, Reason: err.Error(), Since: time.Now()}
			}
		}
		r.recordCertificateFailure(failure)
	})
}

func (r *Runner) certificateUsers(snap passSnapshot) (users []certificateUser) {
	for k, row := range snap.rows {
		sv, _ := snap.view.Service(k.service)
		revision := sv.RevisionOf(row)
		if len(revision.Spec.Certificates) == 0 || row.Observed != fsm.Running || r.hasOperation(k) {
			continue
		}

		current, _, _ := planInput{row: &row, present: snap.present[k]}.splitContainers()
		if current != nil && current.State == stateRunning {
			users = append(users, certificateUser{row, revision, *current})
		}
	}
	return users
}

// recordCertificateFailure logs the first failure, and sets the time of the next comparison. failure may be nil.
func (r *Runner) recordCertificateFailure(failure *CertificateFailure) {
	tracker := &r.certificates
	tracker.next = time.Now().Add(certificateInterval)

	if failure != nil {
		tracker.next = time.Now().Add(certificateRetry)
		if earlier := tracker.failure.Load(); earlier != nil {
			failure.Since = earlier.Since
		} else {
			r.log.Warn("failed to give a container its new certificate, retrying", "container", failure.Container,
				"reason", failure.Reason)
		}
	}
	tracker.failure.Store(failure)
}

// renewCertificatesOf replaces a container's outdated files, and then has it load them.
func (r *Runner) renewCertificatesOf(ctx context.Context, user certificateUser) error {
	ctx, cancel := context.WithTimeout(ctx, runTimeout)
	defer cancel()

	unloaded := map[string][]certificateDir{} // by reload signal
	for i, mount := range user.revision.Spec.Certificates {
		dir := r.certificateDirOf(r.createdName(user.container), i)
		unlock, err := r.certificates.dirLocks.Lock(ctx, string(dir))
		if err != nil {
			return err
		}
		defer unlock()

		if err := r.updateFiles(ctx, user, dir, mount.Host); err != nil {
			return fmt.Errorf("write the certificate for %s: %w", mount.Host, err)
		}
		if dir.loadedID() != dir.installedID() {
			unloaded[mount.Reload] = append(unloaded[mount.Reload], dir)
		}
	}

	for _, signal := range slices.Sorted(maps.Keys(unloaded)) {
		if err := r.loadCertificates(ctx, user, signal, unloaded[signal]); err != nil {
			return err
		}
	}
	return nil
}

// updateFiles installs the current certificate for a host. If there is none, the container keeps its files.
func (r *Runner) updateFiles(ctx context.Context, user certificateUser, dir certificateDir, host string) error {
	c, found := r.certificateFor(user.revision.Spec, host)
	if !found || certificateID(c) == dir.installedID() {
		return dir.removeOldVersions() // not along with the change, when a reader may be following the old link
	}

	spec, err := r.ownerSpec(ctx, user.row, user.revision)
	if err != nil {
		return err
	}
	return r.installCertificate(ctx, dir, spec, c)
}

// loadCertificates sends a container its reload signal, or asks the leader for a restart if signal is empty.
func (r *Runner) loadCertificates(ctx context.Context, user certificateUser, signal string,
	dirs []certificateDir) error {
	row := user.row
	if signal == "" {
		return r.requestCertificateRestart(ctx, row)
	}
	if !row.WasHealthy { // the signal would kill a program that has yet to set its handler
		return nil
	}

	r.witness.expectReload(user.container.ID, 1)
	if err := r.cfg.CertificateEngine.Signal(ctx, user.container.ID, signal); err != nil {
		r.witness.expectReload(user.container.ID, -1)
		return err
	}
	r.log.Info("container signaled to load its new certificate", "service", row.Service, "number", row.Number,
		"signal", signal)

	var err error
	for _, dir := range dirs {
		err = errors.Join(err, dir.markLoaded())
	}
	return err
}

func (r *Runner) requestCertificateRestart(ctx context.Context, row fsm.Container) error {
	if row.CertificateChanged {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()

	_, err := r.proposer.Propose(ctx, fsm.ReportCertificateChange{Node: r.cfg.Node, Service: row.Service,
		Number: row.Number, Created: row.Created, Generation: row.Generation})
	if err != nil && !errors.Is(err, fsm.ErrStale) {
		return fmt.Errorf("ask the leader for a restart: %w", err)
	}
	return nil
}
