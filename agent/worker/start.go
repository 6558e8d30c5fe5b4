package worker

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"orch/fsm"
)

// startContainer starts a row's container and returns what there is to report. An error
// means that nothing is known of the row: the engine did not answer.
func (w *Worker) startContainer(ctx context.Context, m *rowState, row fsm.Container, revision fsm.Revision, waitForSlot func() error, whenPortFree bool) (*fsm.Observe, error) {
	observed := &fsm.Observe{Node: row.Node, Service: row.Service, Number: row.Number, Generation: row.Generation, Created: row.Created, Phase: row.Observed}
	spec, err := w.prepareSpec(ctx, row, revision)
	var c Container
	if err == nil {
		spec.Room, spec.Heir = waitForSlot, whenPortFree
		c, err = w.runContainer(ctx, row, spec)
	}
	if err := waitForSlot(); err != nil { // no fault of the new one
		return nil, err
	}
	if err == nil {
		m.started, m.portTakenReason = true, ""
		w.log.Info("container started", "service", row.Service, "number", row.Number, "generation", row.Generation, "port", row.Port)
		observed.Phase, observed.LocalAddr = fsm.Running, c.Addr
		if w.views.View().AtLevel() >= 4 {
			observed.ImageID, observed.Fingerprint = c.ImageID, c.Fingerprint
		}
		if c.Exposes != "" {
			observed.Reason = fsm.Exposes + c.Exposes
		}
		if !c.alive() {
			observed.Phase, observed.LocalAddr, observed.Reason = fsm.Stopped, "", exitReason(c)
		}
		return observed, nil
	}
	switch why := w.classifyStartError(ctx, row, err); {
	case why.retry:
		return nil, err
	case why.portTaken:
		again := m.portTakenReason == why.reason
		m.portTakenReason, m.portRetryAt = why.reason, time.Now().Add(portRetry)
		observed.PortTaken, observed.Reason = true, why.reason
		if again {
			return observed, nil
		}
	default:
		m.exitReason = truncateReason(why.reason)
		observed.Phase, observed.Reason = fsm.Stopped, m.exitReason
	}
	w.log.Warn("container not started", "service", row.Service, "number", row.Number, "generation", row.Generation, "reason", observed.Reason)
	return observed, nil
}

// prepareSpec is all that comes before the engine is asked.
func (w *Worker) prepareSpec(ctx context.Context, row fsm.Container, revision fsm.Revision) (Spec, error) {
	return w.prepareSpecAs(ctx, row, revision, row.Number)
}

// prepareSpecAs is prepare for a container that mounts the volumes of another number.
func (w *Worker) prepareSpecAs(ctx context.Context, row fsm.Container, revision fsm.Revision, replica int) (spec Spec, err error) {
	if revision.Spec.HasSecrets() {
		if revision.Spec, err = w.cfg.Reveal(revision.Spec); err != nil {
			return spec, err
		}
	}
	if spec, err = w.containerSpec(row, revision.Spec, replica); err != nil {
		return spec, err
	}
	if err := w.resolveImage(ctx, &spec, revision); err != nil {
		return spec, err
	}
	if w.cfg.PrepareVolumes != nil && len(revision.Spec.Volumes) > 0 {
		if err := w.cfg.PrepareVolumes(revision.Spec, replica); err != nil {
			return spec, err
		}
	}
	err = w.writeFiles(&spec, revision.Spec.Files)
	return spec, err
}

// noImageError says why the image of a row can not be had on this node.
type noImageError string

func (e noImageError) Error() string { return string(e) }

// resolveImage has a container be made from what the table says, whatever the name means here.
func (w *Worker) resolveImage(ctx context.Context, s *Spec, revision fsm.Revision) error {
	if w.cfg.Image == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, imageWait)
	defer cancel()
	id, why, err := w.cfg.Image(ctx, revision)
	if why != "" {
		return noImageError(why)
	}
	s.ImageID = id
	return err
}

// runContainer asks the engine, clears a name that a stale container of this cluster
// holds, and reports Starting where it takes long.
func (w *Worker) runContainer(ctx context.Context, row fsm.Container, spec Spec) (Container, error) {
	ctx, cancel := context.WithTimeout(ctx, runTimeout)
	defer cancel()
	slow, end := context.WithCancel(ctx)
	var reporting sync.WaitGroup
	reporting.Go(func() {
		if row.Observed == fsm.Pending && sleep(slow, slowStart) {
			// A report that fails is no loss: the next one says more.
			_, _ = w.proposer.Propose(slow, fsm.Observe{Node: row.Node, Service: row.Service, Number: row.Number, Generation: row.Generation, Created: row.Created, Phase: fsm.Starting})
		}
	})
	c, err := w.engine.Run(ctx, spec)
	if err != nil && w.cfg.Classify(err) == NameTaken && w.clearName(ctx, row, spec.Name) {
		c, err = w.engine.Run(ctx, spec)
	}
	end()
	reporting.Wait()
	return c, err
}

// clearName removes a container of this cluster that bears the name of row's but
// belongs to an older row of that number, on a node that shares this engine. It
// says whether there was one.
func (w *Worker) clearName(ctx context.Context, row fsm.Container, name string) bool {
	labels := w.rowLabels(row)
	delete(labels, LabelNode)
	delete(labels, LabelCreated)
	list, err := w.engine.List(ctx, labels)
	if err != nil {
		return false
	}
	for _, c := range list {
		if v := versionOf(c); c.Name == name && v.created < row.Created {
			w.logRemoval(rowKey{row.Service, row.Number}, c, "stale container killed", "it bears the name of a newer row; it was made on "+c.Labels[LabelNode])
			return w.kill(ctx, c) == nil
		}
	}
	return false
}

// startFailure is what a failed start means.
type startFailure struct {
	retry     bool // the engine's fault: the row is not to blame
	portTaken bool
	reason    string
}

func (w *Worker) classifyStartError(ctx context.Context, row fsm.Container, err error) startFailure {
	if why := noImageError(""); errors.As(err, &why) {
		return startFailure{reason: fmt.Sprintf("%s%s: %s", fsm.CanNotRun, row.Node, why)}
	}
	if denied := mountNotAllowedError(""); errors.As(err, &denied) {
		return startFailure{reason: fmt.Sprintf("%s%s: %v", fsm.CanNotRun, row.Node, err)}
	}
	// A reason is cut to fit the state, which would drop the advice from the engine's long text.
	if explained := interface{ Reason() string }(nil); errors.As(err, &explained) {
		return startFailure{reason: fmt.Sprintf("%s%s: %s", fsm.CanNotRun, row.Node, explained.Reason())}
	}
	switch w.cfg.Classify(err) {
	case PortTaken:
		return startFailure{portTaken: true, reason: fmt.Sprintf("port %d is taken on %s", row.Port, row.Node)}
	case NoImage:
		return startFailure{reason: fmt.Sprintf("%s%s: image %s does not exist there: build or load it", fsm.CanNotRun, row.Node, row.Image)}
	case NameTaken:
		return startFailure{reason: fmt.Sprintf("%s%s: the name %s is taken there by a container that is not ours: remove it", fsm.CanNotRun, row.Node, Name(w.cfg.ClusterID(), row))}
	case Unavailable:
		return startFailure{retry: true}
	}
	if ctx.Err() != nil || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return startFailure{retry: true}
	}
	// An engine that breaks in the middle of a start need not say so.
	if _, lerr := w.listContainers(ctx); lerr != nil {
		return startFailure{retry: true}
	}
	return startFailure{reason: fmt.Sprintf("%s%s: %v", fsm.CanNotRun, row.Node, err)}
}
