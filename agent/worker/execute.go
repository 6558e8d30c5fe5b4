package worker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"orch/fsm"
)

// Bounds of one operation. A time-out is the engine's fault, not the row's.
const (
	runTimeout  = 30 * time.Second // a static image starts in 0.2 s; a busy disk may take ten
	killTimeout = 15 * time.Second
	// imageWait is how long a start waits for its image; then others get their turn.
	imageWait = 2 * time.Second
	// orphanGrace is the time between SIGTERM and SIGKILL of an orphan: nobody
	// sends it requests any more.
	orphanGrace = 2 * time.Second
	// proposeTimeout bounds one report: three elections of the lan profile. A leader
	// whose machine is gone answers never; its successor does at the next try.
	proposeTimeout = 2 * time.Second
	// slowStart is when a start is worth a report of its own; most are over by then.
	slowStart = time.Second
	// portRetry is the wait before a taken port is tried again, where the leader
	// has not chosen another.
	portRetry = 5 * time.Second
)

// minLocalRestartDelay and maxLocalRestartDelay bound the time between two starts without a leader, as the
// leader's own back-off does.
const (
	minLocalRestartDelay = time.Second
	maxLocalRestartDelay = time.Minute
)

// errSuperseded ends an operation that the table wants no more.
var errSuperseded = errors.New("superseded by a newer order")

// startOperation starts an operation for a row; w.mu is held.
func (w *Worker) startOperation(ctx context.Context, k rowKey, m *rowState, row *fsm.Container, t passSnapshot, a rowAction) {
	ctx, cancel := context.WithCancelCause(ctx)
	m.op = &rowOperation{verb: a.verb, starts: a.run, version: m.version, cancel: cancel}
	w.running++
	if a.run {
		w.starts++
	}
	var revision fsm.Revision // what the row is made from: the service may have another by now
	if row != nil {
		sv, _ := t.view.Service(row.Service)
		revision = sv.Made(*row)
	}
	w.ops.Go(func() {
		err := w.adoptVolumes(ctx, t.present[k])
		if err == nil {
			err = w.execute(ctx, k, m, row, revision, a)
		}
		cause := context.Cause(ctx)
		cancel(nil)
		w.metrics.recordAction(a.verb, err)
		w.mu.Lock()
		defer w.mu.Unlock()
		w.running--
		if a.run {
			w.starts--
		}
		m.op = nil
		w.recordOutcome(k, m, a, err, cause)
		w.wake()
	})
}

// recordOutcome notes how an operation ended. Trouble is logged when it begins and ends.
func (w *Worker) recordOutcome(k rowKey, m *rowState, a rowAction, err, cause error) {
	switch {
	case err == nil && m.failures > 0:
		w.log.Info("done after trouble", "service", k.service, "number", k.number, "action", string(a.verb), "failures", m.failures)
		fallthrough
	case err == nil:
		m.failures, m.notBefore = 0, time.Time{}
	case cause != nil: // superseded, or this node stops
	default:
		m.failures++
		m.notBefore = time.Now().Add(backoff(m.failures))
		if m.failures == 1 {
			w.log.Warn("will be tried again", "service", k.service, "number", k.number, "action", string(a.verb), "reason", err)
		}
	}
}

// execute does the parts of an action in order and stops at the first that fails: a
// report says only what is done.
func (w *Worker) execute(ctx context.Context, k rowKey, m *rowState, row *fsm.Container, revision fsm.Revision, a rowAction) error {
	observed := a.report
	if a.verb == verbReport && observed != nil && !a.stopsAnonymousVolumes() {
		if err := w.reportObserved(ctx, m, *observed); err != nil {
			return err
		}
		observed = nil
	}
	grace := orphanGrace
	if row != nil {
		grace = time.Duration(revision.Spec.Grace)
	}
	var crashed []*crashedContainer
	var clearErr error
	var clearing sync.WaitGroup
	clearing.Go(func() { crashed, clearErr = w.removeOldContainers(ctx, k, m, row, a, grace) })
	cleared := func() error { clearing.Wait(); return clearErr }
	defer func() { // also where the next one does not start
		for _, l := range crashed {
			w.recordCrash(ctx, k, m, l)
		}
	}()
	if !w.canCreateConcurrently(row, a) && cleared() != nil {
		return clearErr
	}
	if a.run {
		var err error
		if observed, err = w.startContainer(ctx, m, *row, revision, cleared, w.canStartWhenPortFree(*row, a)); err != nil {
			return err
		}
		if a.localRestart {
			w.recordLocalRestart(m, *row, observed)
			observed = nil // there is nobody to tell; a later pass does
		}
	}
	if observed != nil {
		if err := w.reportObserved(ctx, m, *observed); err != nil {
			return err
		}
	}
	for _, c := range a.sweep {
		if l := w.captureCrashLog(ctx, k, row, c); l != nil {
			crashed = append(crashed, l)
		}
		if err := w.kill(ctx, c); err != nil {
			return err
		}
	}
	return nil
}

// canCreateConcurrently says whether the next container can be created while those before it are ended: it
// needs their port only to start, but its name and their adopted volumes at once.
func (w *Worker) canCreateConcurrently(row *fsm.Container, a rowAction) bool {
	return a.run && !a.stopsAnonymousVolumes() && !slices.ContainsFunc(a.kill, func(c Container) bool { return c.Name == Name(w.cfg.ClusterID(), *row) })
}

// canStartWhenPortFree says whether a free port shows that none before the next container has a process any
// more: two must never write to one volume.
func (w *Worker) canStartWhenPortFree(row fsm.Container, a rowAction) bool {
	return len(a.stop) == 0 && !slices.ContainsFunc(a.kill, func(c Container) bool {
		return !c.hasExited() && (c.HostIP != w.cfg.HostIP || c.HostPort != row.Port)
	})
}

// recordLocalRestart notes a start without a leader; the next waits longer each time.
func (w *Worker) recordLocalRestart(m *rowState, row fsm.Container, observed *fsm.Observe) {
	m.localRestartAt = time.Now().Add(min(minLocalRestartDelay<<min(m.localRestarts, 10), maxLocalRestartDelay))
	m.localRestarts++
	if w.cfg.Moved != nil && observed.Phase == fsm.Running {
		w.cfg.Moved(row, observed.LocalAddr)
	}
}

// removeOldContainers ends what is to be gone, and returns what was not well.
func (w *Worker) removeOldContainers(ctx context.Context, k rowKey, m *rowState, row *fsm.Container, a rowAction, grace time.Duration) (crashed []*crashedContainer, err error) {
	logOnce := func(what string, c Container) {
		if m.failures == 0 {
			w.logRemoval(k, c, what, a.reason)
		}
	}
	for _, c := range a.kill {
		logOnce("container killed", c)
		if l := w.captureCrashLog(ctx, k, row, c); l != nil {
			crashed = append(crashed, l)
		}
		if err := w.kill(ctx, c); err != nil {
			return crashed, err
		}
	}
	for _, c := range a.stop {
		logOnce("container stopping", c)
		if err := w.stop(ctx, c, grace); err != nil {
			return crashed, err
		}
	}
	return crashed, nil
}

func (w *Worker) logRemoval(k rowKey, c Container, what, reason string) {
	w.log.Info(what, "service", k.service, "number", k.number, "container", c.Name, "state", c.State, "reason", reason)
}

func (w *Worker) kill(ctx context.Context, c Container) error {
	ctx, cancel := context.WithTimeout(ctx, killTimeout)
	defer cancel()
	if err := w.engine.Kill(ctx, c.ID); err != nil {
		return fmt.Errorf("kill container %s: %w", c.Name, err)
	}
	return nil
}

func (w *Worker) stop(ctx context.Context, c Container, grace time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, grace+killTimeout)
	defer cancel()
	if err := w.engine.Stop(ctx, c.ID, grace); err != nil {
		return fmt.Errorf("stop container %s: %w", c.Name, err)
	}
	return nil
}

// reportObserved proposes a report. One that is refused was overtaken: the view, when it
// catches up, says what is to be done.
func (w *Worker) reportObserved(ctx context.Context, m *rowState, o fsm.Observe) error {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	_, err := w.proposer.Propose(ctx, o)
	switch {
	case err == nil:
		w.log.Debug("reported", "service", o.Service, "number", o.Number, "generation", o.Generation, "phase", o.Phase, "reason", o.Reason)
	case errors.Is(err, fsm.ErrStale) || errors.Is(err, fsm.ErrNoSuchRow):
		w.log.Debug("report overtaken", "service", o.Service, "number", o.Number, "reason", err)
	default:
		return fmt.Errorf("report %s/%d as %s: %w", o.Service, o.Number, o.Phase, err)
	}
	m.sent, m.sentAt = o, time.Now()
	if o.Phase == fsm.Stopped && err == nil {
		m.exitReason, m.exitReported = o.Reason, rowVersion{o.Created, o.Generation}
	}
	return nil
}
