package worker

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"orch/fsm"
)

// run starts a row's container and returns what there is to report. An error
// means that nothing is known of the row: the engine did not answer.
func (w *Worker) run(ctx context.Context, m *memo, row fsm.Container, made fsm.Revision, room func() error, heir bool) (*fsm.Observe, error) {
	said := &fsm.Observe{Node: row.Node, Service: row.Service, Number: row.Number, Generation: row.Generation, Created: row.Created, Phase: row.Observed}
	spec, err := w.prepare(ctx, row, made)
	var c Container
	if err == nil {
		spec.Room, spec.Heir = room, heir
		c, err = w.create(ctx, row, spec)
	}
	if err := room(); err != nil { // no fault of the new one
		return nil, err
	}
	if err == nil {
		m.started, m.taken = true, ""
		w.log.Info("container started", "service", row.Service, "number", row.Number, "generation", row.Generation, "port", row.Port)
		said.Phase, said.LocalAddr = fsm.Running, c.Addr
		if w.views.View().AtLevel() >= 4 {
			said.ImageID, said.Fingerprint = c.ImageID, c.Fingerprint
		}
		if c.Exposes != "" {
			said.Reason = fsm.Exposes + c.Exposes
		}
		if !c.alive() {
			said.Phase, said.LocalAddr, said.Reason = fsm.Stopped, "", endOf(c)
		}
		return said, nil
	}
	switch why := w.judge(ctx, row, err); {
	case why.again:
		return nil, err
	case why.taken:
		again := m.taken == why.reason
		m.taken, m.tryAt = why.reason, time.Now().Add(portRetry)
		said.PortTaken, said.Reason = true, why.reason
		if again {
			return said, nil
		}
	default:
		m.ended = brief(why.reason)
		said.Phase, said.Reason = fsm.Stopped, m.ended
	}
	w.log.Warn("container not started", "service", row.Service, "number", row.Number, "generation", row.Generation, "reason", said.Reason)
	return said, nil
}

// prepare is all that comes before the engine is asked.
func (w *Worker) prepare(ctx context.Context, row fsm.Container, made fsm.Revision) (Spec, error) {
	return w.prepareAs(ctx, row, made, row.Number)
}

// prepareAs is prepare for a container that mounts the volumes of another number.
func (w *Worker) prepareAs(ctx context.Context, row fsm.Container, made fsm.Revision, replica int) (spec Spec, err error) {
	if made.Spec.HasSecrets() {
		if made.Spec, err = w.cfg.Reveal(made.Spec); err != nil {
			return spec, err
		}
	}
	if spec, err = w.spec(row, made.Spec, replica); err != nil {
		return spec, err
	}
	if err := w.imageOf(ctx, &spec, made); err != nil {
		return spec, err
	}
	if w.cfg.PrepareVolumes != nil && len(made.Spec.Volumes) > 0 {
		if err := w.cfg.PrepareVolumes(made.Spec, replica); err != nil {
			return spec, err
		}
	}
	err = w.layFiles(&spec, made.Spec.Files)
	return spec, err
}

// noImage says why the image of a row can not be had on this node.
type noImage string

func (e noImage) Error() string { return string(e) }

// imageOf has a container be made from what the table says, whatever the name means here.
func (w *Worker) imageOf(ctx context.Context, s *Spec, made fsm.Revision) error {
	if w.cfg.Image == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, imageWait)
	defer cancel()
	id, why, err := w.cfg.Image(ctx, made)
	if why != "" {
		return noImage(why)
	}
	s.ImageID = id
	return err
}

// create asks the engine, clears a name that a stale container of this cluster
// holds, and reports Starting where it takes long.
func (w *Worker) create(ctx context.Context, row fsm.Container, spec Spec) (Container, error) {
	ctx, cancel := context.WithTimeout(ctx, runTimeout)
	defer cancel()
	slow, end := context.WithCancel(ctx)
	var telling sync.WaitGroup
	telling.Go(func() {
		if row.Observed == fsm.Pending && pause(slow, slowStart) {
			// A report that fails is no loss: the next one says more.
			_, _ = w.propose.Propose(slow, fsm.Observe{Node: row.Node, Service: row.Service, Number: row.Number, Generation: row.Generation, Created: row.Created, Phase: fsm.Starting})
		}
	})
	c, err := w.engine.Run(ctx, spec)
	if err != nil && w.cfg.Classify(err) == NameTaken && w.clearName(ctx, row, spec.Name) {
		c, err = w.engine.Run(ctx, spec)
	}
	end()
	telling.Wait()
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
			w.logEnd(key{row.Service, row.Number}, c, "stale container killed", "it bears the name of a newer row; it was made on "+c.Labels[LabelNode])
			return w.kill(ctx, c) == nil
		}
	}
	return false
}

// verdict is what a failed start means.
type verdict struct {
	again  bool // the engine's fault: the row is not to blame
	taken  bool
	reason string
}

func (w *Worker) judge(ctx context.Context, row fsm.Container, err error) verdict {
	if why := noImage(""); errors.As(err, &why) {
		return verdict{reason: fmt.Sprintf("%s%s: %s", fsm.CanNotRun, row.Node, why)}
	}
	if shut := notAllowed(""); errors.As(err, &shut) {
		return verdict{reason: fmt.Sprintf("%s%s: %v", fsm.CanNotRun, row.Node, err)}
	}
	// A reason is cut to fit the state, which would drop the advice from the engine's long text.
	if explained := interface{ Reason() string }(nil); errors.As(err, &explained) {
		return verdict{reason: fmt.Sprintf("%s%s: %s", fsm.CanNotRun, row.Node, explained.Reason())}
	}
	switch w.cfg.Classify(err) {
	case PortTaken:
		return verdict{taken: true, reason: fmt.Sprintf("port %d is taken on %s", row.Port, row.Node)}
	case NoImage:
		return verdict{reason: fmt.Sprintf("%s%s: image %s does not exist there: build or load it", fsm.CanNotRun, row.Node, row.Image)}
	case NameTaken:
		return verdict{reason: fmt.Sprintf("%s%s: the name %s is taken there by a container that is not ours: remove it", fsm.CanNotRun, row.Node, Name(w.cfg.ClusterID(), row))}
	case Unavailable:
		return verdict{again: true}
	}
	if ctx.Err() != nil || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return verdict{again: true}
	}
	// An engine that breaks in the middle of a start need not say so.
	if _, lerr := w.list(ctx); lerr != nil {
		return verdict{again: true}
	}
	return verdict{reason: fmt.Sprintf("%s%s: %v", fsm.CanNotRun, row.Node, err)}
}
