package runner

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"orch/agent/lib/backoff"
	"orch/fsm"
)

// startContainer starts a row's container and returns the state to report. An error means that the
// engine did not respond, so the row's state is unknown.
func (r *Runner) startContainer(ctx context.Context, state *rowState, row fsm.Container, revision fsm.Revision,
	waitForSlot func() error, a rowAction) (*fsm.Observe, error) {
	observed := &fsm.Observe{Node: row.Node, Service: row.Service, Number: row.Number, Generation: row.Generation,
		Created: row.Created, Phase: row.Observed}

	var c Container
	var err error
	if a.restartable != nil {
		c, err = r.restartOrKeep(ctx, row, revision, a.restartable.Container)
	}
	if err == nil && c.ID == "" {
		c, err = r.startNewContainer(ctx, row, revision, waitForSlot, a)
	}

	if err := waitForSlot(); err != nil { // not the new container's fault
		return nil, err
	}
	if err == nil {
		state.started, state.portTakenReason = true, ""
		r.log.Info("container started", "service", row.Service, "number", row.Number, "generation", row.Generation, "port", row.Port)
		observed.Phase, observed.LocalAddr = fsm.Running, c.Addr

		if r.views.View().AtLevel() >= 4 {
			observed.ImageID, observed.Fingerprint = c.ImageID, c.Fingerprint
		}
		if c.Exposes != "" {
			observed.Reason, observed.Code = fsm.ReasonExposedPort+c.Exposes, fsm.CauseOther
		}
		if !isAlive(c) {
			observed.Phase, observed.LocalAddr = fsm.Stopped, ""
			observed.Reason, observed.Code = exitReason(r.witness.withKillHint(c)), causeOfExit(c)
		}

		return observed, nil
	}

	failure := r.classifyStartError(ctx, row, err)
	switch {
	case failure.retry:
		return nil, err
	case failure.portTaken:
		alreadyLogged := state.portTakenReason == failure.reason
		state.portTakenReason, state.portRetryAt = failure.reason, time.Now().Add(portRetry)
		observed.PortTaken = true
		observed.Reason = failure.reason
		observed.Code = fsm.CauseOther
		if alreadyLogged {
			return observed, nil
		}
	default:
		state.exitReason = truncateReason(r.views.View().Level, failure.reason)
		state.exitReasonCode = fsm.CauseCannotRun
		observed.Phase = fsm.Stopped
		observed.Reason = state.exitReason
		observed.Code = state.exitReasonCode
	}

	r.log.Warn("failed to start container", "service", row.Service, "number", row.Number, "generation", row.Generation,
		"reason", observed.Reason)
	return observed, nil
}

func (r *Runner) startNewContainer(ctx context.Context, row fsm.Container, revision fsm.Revision,
	waitForSlot func() error, a rowAction) (Container, error) {
	for _, old := range a.kill {
		if err := r.clearFilesOf(ctx, row, old); err != nil {
			return Container{}, err
		}
	}

	v := r.views.View()
	spec, err := r.prepareSpec(ctx, row, revision)
	if err != nil {
		return Container{}, err
	}

	started, err := r.admitStart(ctx, spec.Name, revision.Spec, row.Number)
	if err != nil {
		return Container{}, err
	}
	defer started()

	spec.WaitForSlot, spec.StartWhenPortFree = waitForSlot, r.canStartWhenPortFree(row, a)
	c, err := r.runContainer(ctx, row, spec, r.engine.Run)
	if err == nil {
		r.recordContainer(v, row, c)
	}
	return c, err
}

// prepareSpec builds the engine spec and prepares the image, volumes and files for it.
func (r *Runner) prepareSpec(ctx context.Context, row fsm.Container, revision fsm.Revision) (Spec, error) {
	return r.prepareSpecAs(ctx, row, revision, row.Number)
}

// prepareSpecAs is prepareSpec for a container that mounts the volumes of another replica.
func (r *Runner) prepareSpecAs(ctx context.Context, row fsm.Container, revision fsm.Revision, replica int) (spec Spec, err error) {
	if revision.Spec.HasSecrets() {
		if revision.Spec, err = r.cfg.Unseal(revision.Spec); err != nil {
			return spec, err
		}
	}
	if spec, err = r.containerSpec(row, revision.Spec, replica); err != nil {
		return spec, err
	}

	spec.InfoLabels = infoLabels(r.views.View(), row.Service, revision)
	if err := r.resolveImage(ctx, &spec, revision); err != nil {
		return spec, err
	}

	if r.cfg.PrepareVolumes != nil && len(revision.Spec.Volumes) > 0 {
		if err := r.cfg.PrepareVolumes(revision.Spec, replica); err != nil {
			return spec, err
		}
	}

	if err := r.vacateFilesDir(spec.Name); err != nil {
		return spec, err
	}

	r.setVolumeHistory(&spec, revision.Spec, replica)
	if err := r.writeFiles(&spec, revision); err != nil {
		return spec, err
	}

	if err := r.mountCertificates(ctx, &spec, revision.Spec); err != nil {
		return spec, err
	}

	if err = r.copyBundles(ctx, &spec, revision); err == nil && r.cfg.JoinNetwork != nil {
		err = r.cfg.JoinNetwork(ctx, row.Service, revision.Spec.Networks, &spec)
	}

	return spec, err
}

// noImageError explains why a row's image is not available on this node.
type noImageError string

func (e noImageError) Error() string { return string(e) }

// resolveImage pins the spec to the image recorded in the cluster state, whatever its tag refers to
// on this node.
func (r *Runner) resolveImage(ctx context.Context, s *Spec, revision fsm.Revision) error {
	if r.cfg.Image == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, imageWait)
	defer cancel()
	id, reason, err := r.cfg.Image(ctx, revision)
	if reason != "" {
		return noImageError(reason)
	}
	s.ImageID = id
	return err
}

// runContainer runs a container on the engine. It frees the name if a stale container of this
// cluster holds it, and reports Starting if the start is slow.
func (r *Runner) runContainer(ctx context.Context, row fsm.Container, spec Spec,
	run func(context.Context, Spec) (Container, error)) (Container, error) {
	ctx, cancel := context.WithTimeout(ctx, runTimeout)
	defer cancel()

	reportCtx, cancelReport := context.WithCancel(ctx)
	var reporting sync.WaitGroup
	reporting.Go(func() {
		if row.Observed == fsm.Pending && backoff.Sleep(reportCtx, slowStart) {
			// A failure does not matter, because the next report supersedes this one.
			_, _ = r.proposer.Propose(reportCtx, fsm.Observe{Node: row.Node, Service: row.Service,
				Number: row.Number, Generation: row.Generation, Created: row.Created, Phase: fsm.Starting})
		}
	})

	c, err := run(ctx, spec)
	if err != nil && r.cfg.Classify(err) == NameTaken && r.clearName(ctx, row, spec.Name) {
		c, err = run(ctx, spec)
	}

	cancelReport()
	reporting.Wait()

	return c, err
}

// clearName removes a container of this cluster that has the row's name but belongs to an older row
// with the same number, on a node that shares this engine. It reports whether it removed one.
func (r *Runner) clearName(ctx context.Context, row fsm.Container, name string) bool {
	labels := r.rowLabels(row)
	delete(labels, LabelNode)
	delete(labels, LabelCreated)
	delete(labels, LabelGeneration) // a container that has started again has the label of its first
	list, err := r.engine.List(ctx, labels)
	if err != nil {
		return false
	}
	for _, c := range list {
		if v := versionOf(c); c.Name == name && v.created < row.Created {
			r.logRemoval(rowKey{row.Service, row.Number}, c, "stale container killed",
				"its name is needed by a newer container; it was created on "+c.Labels[LabelNode])
			return r.kill(ctx, c) == nil
		}
	}
	return false
}

// startFailure is the classification of a failed start.
type startFailure struct {
	retry     bool // the engine is at fault, not the row
	portTaken bool
	reason    string
}

func (r *Runner) classifyStartError(ctx context.Context, row fsm.Container, err error) startFailure {
	if errors.As(err, new(noLeaseError)) || errors.As(err, new(replaceError)) {
		return startFailure{retry: true}
	}
	if noImage := noImageError(""); errors.As(err, &noImage) {
		return startFailure{reason: fmt.Sprintf("%s%s: %s", fsm.ReasonCannotRun, row.Node, noImage)}
	}
	if denied := mountNotAllowedError(""); errors.As(err, &denied) {
		return startFailure{reason: fmt.Sprintf("%s%s: %v", fsm.ReasonCannotRun, row.Node, err)}
	}

	// Reasons are truncated in the state, which would cut the advice out of the engine's long
	// message.
	if explained := interface{ Reason() string }(nil); errors.As(err, &explained) {
		return startFailure{reason: fmt.Sprintf("%s%s: %s", fsm.ReasonCannotRun, row.Node, explained.Reason())}
	}
	switch r.cfg.Classify(err) {
	case PortTaken:
		return startFailure{portTaken: true, reason: fmt.Sprintf("port %d is in use on %s", row.Port, row.Node)}
	case NoImage:
		return startFailure{reason: fmt.Sprintf("%s%s: image %s not found: build or load it on that node",
			fsm.ReasonCannotRun, row.Node, row.Image)}
	case NameTaken:
		return startFailure{reason: fmt.Sprintf("%s%s: the name %s is in use by a container that orch does not manage: remove it",
			fsm.ReasonCannotRun, row.Node, Name(r.cfg.ClusterID(), row))}
	case Unavailable:
		return startFailure{retry: true}
	}
	if ctx.Err() != nil || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return startFailure{retry: true}
	}

	// An engine that fails in the middle of a start may return an unrelated error.
	if _, lerr := r.listContainers(ctx); lerr != nil {
		return startFailure{retry: true}
	}

	return startFailure{reason: fmt.Sprintf("%s%s: %s", fsm.ReasonCannotRun, row.Node, r.redactSecrets(row.Service, err.Error()))}
}
