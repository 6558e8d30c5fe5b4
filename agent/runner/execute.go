package runner

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"orch/agent/lib/backoff"
	"orch/fsm"
)

// Limits of one operation. A timeout is blamed on the engine, not on the row.
const (
	runTimeout  = 30 * time.Second // a static image starts in 0.2 s, but may take 10 s on a busy disk
	killTimeout = 15 * time.Second
	// imageWait is how long a start waits for its image before it lets other starts proceed.
	imageWait = 2 * time.Second
	// proposeTimeout limits one report to about three elections of the lan profile. A leader whose
	// host is down never responds, and the next attempt reaches its successor.
	proposeTimeout = 2 * time.Second
	// slowStart is how long a start may take before it is reported as starting. Most finish sooner.
	slowStart = time.Second
	// portRetry is the wait before retrying a port that was in use, unless the leader picks another
	// one.
	portRetry = 5 * time.Second
)

// minLocalRestartDelay and maxLocalRestartDelay bound the time between restarts without a leader.
// They match the leader's backoff.
const (
	minLocalRestartDelay = time.Second
	maxLocalRestartDelay = time.Minute
)

// errSuperseded cancels an operation that the desired state no longer calls for.
var errSuperseded = errors.New("superseded by a newer desired state")

// startOperation starts an operation for a row. The caller holds r.mu.
func (r *Runner) startOperation(ctx context.Context, k rowKey, state *rowState, row *fsm.Container, snap passSnapshot, a rowAction) {
	ctx, cancel := context.WithCancelCause(ctx)
	state.op = &rowOperation{verb: a.verb, starts: a.run, version: state.version, cancel: cancel}
	if row == nil && len(a.stop) > 0 {
		state.op.readyAfter = snap.now.Add(orphanReadyWait)
	}
	r.running++

	if a.run {
		r.starts++
	}

	var revision fsm.Revision // the row's own revision; the service may have a newer one
	if row != nil {
		sv, _ := snap.view.Service(row.Service)
		revision = sv.RevisionOf(*row)
	}

	r.ops.Go(func() {
		err := r.adoptVolumes(ctx, snap.present[k])
		if err == nil {
			err = r.execute(ctx, k, state, row, revision, a)
		}

		cause := context.Cause(ctx)
		cancel(nil)
		r.metrics.recordAction(a.verb, err)

		r.mu.Lock()
		defer r.mu.Unlock()

		r.running--
		if a.run {
			r.starts--
		}

		state.op = nil
		r.recordOutcome(k, state, a, err, cause)
		r.wakeFor(k.service)
	})
}

// recordOutcome records the result of an operation. It logs the first failure and the recovery.
func (r *Runner) recordOutcome(k rowKey, state *rowState, a rowAction, err, cause error) {
	switch {
	case err == nil && state.failures > 0:
		r.log.Info("container operation succeeded after retries", "service", k.service, "number", k.number,
			"action", string(a.verb), "failures", state.failures)
		fallthrough
	case err == nil:
		state.failures, state.notBefore = 0, time.Time{}
	case cause != nil: // superseded, or the node is shutting down
	default:
		state.failures++
		state.notBefore = time.Now().Add(retryDelay(state.failures))
		if state.failures == 1 {
			r.log.Warn("container operation failed, retrying", "service", k.service, "number", k.number,
				"action", string(a.verb), "reason", r.redactSecrets(k.service, err.Error()))
		}
	}
}

// execute performs the steps of an action in order and stops at the first failure, so that only
// completed work is reported.
func (r *Runner) execute(ctx context.Context, k rowKey, state *rowState, row *fsm.Container, revision fsm.Revision, a rowAction) error {
	observed := a.report
	if observed != nil && observed.Completed {
		if err := r.syncVolumes(revision.Spec, k.number); err != nil {
			return err
		}
	}

	if a.verb == verbReport && observed != nil && !a.stopsAnonymousVolumes() {
		if err := r.reportObserved(ctx, state, *observed); err != nil {
			return err
		}
		observed = nil
	}

	var crashed []*crashedContainer
	var clearErr error
	var clearing sync.WaitGroup
	clearing.Go(func() { crashed, clearErr = r.removeOldContainers(ctx, k, state, row, a) })

	cleared := func() error { clearing.Wait(); return clearErr }
	defer func() { // even if the replacement does not start
		for _, l := range crashed {
			r.recordCrash(ctx, k, state, l)
		}
	}()

	if !r.canCreateConcurrently(row, a) && cleared() != nil {
		return clearErr
	}

	if a.run {
		var err error
		if observed, err = r.startContainer(ctx, state, *row, revision, cleared, a); err != nil {
			return err
		}

		if revision.Spec.MayComplete() && observed.Phase == fsm.Stopped && state.exitReason == "" {
			// It has exited already, and the next pass finds out why.
			observed.Phase = fsm.Running
			observed.Reason = ""
			observed.Code = ""
		}

		if a.localRestart {
			r.recordLocalRestart(state, *row, observed)
			observed = nil // there is no leader; a later pass reports it
		}
	}

	if observed != nil {
		if a.verb == verbStop && state.exitReasonCode == fsm.CauseKilled {
			observed.Reason, observed.Code = state.exitReason, state.exitReasonCode
		}
		if err := r.reportObserved(ctx, state, *observed); err != nil {
			return err
		}
	}

	for _, c := range a.sweep {
		if l := r.captureCrashLog(ctx, k, row, c); l != nil {
			crashed = append(crashed, l)
		}
		if err := r.killOrKeep(ctx, c); err != nil {
			return err
		}
	}

	return nil
}

// canCreateConcurrently reports whether the replacement can be created while the old containers are
// being removed. It needs their port only to start, but needs its name and their adopted volumes to
// be created.
func (r *Runner) canCreateConcurrently(row *fsm.Container, a rowAction) bool {
	return a.run && a.restartable == nil && !a.stopsAnonymousVolumes() &&
		!slices.ContainsFunc(a.kill, func(c Container) bool { return r.sharesName(*row, c) })
}

// canStartWhenPortFree reports whether a free port proves that none of the old containers still has
// a process. Two containers must never write to the same volume.
func (r *Runner) canStartWhenPortFree(row fsm.Container, a rowAction) bool {
	return len(a.stop) == 0 && !slices.ContainsFunc(a.kill, func(c Container) bool {
		return !hasExited(c) && (c.HostIP != r.cfg.HostIP || c.HostPort != row.Port)
	})
}

// recordLocalRestart records a restart without a leader and doubles the delay before the next one.
func (r *Runner) recordLocalRestart(state *rowState, row fsm.Container, observed *fsm.Observe) {
	state.localRestartAt = time.Now().Add(backoff.Doubled(minLocalRestartDelay, state.localRestarts, maxLocalRestartDelay))
	state.localRestarts++
	if r.cfg.AddrChanged != nil && observed.Phase == fsm.Running {
		r.cfg.AddrChanged(row, observed.LocalAddr)
	}
}

// removeOldContainers kills and stops the containers that an action names, and returns those that
// had crashed or were unhealthy.
func (r *Runner) removeOldContainers(ctx context.Context, k rowKey, state *rowState, row *fsm.Container,
	a rowAction) (crashed []*crashedContainer, err error) {
	logOnce := func(what string, c Container) {
		if state.failures == 0 {
			r.logRemoval(k, c, what, a.reason)
		}
	}

	for _, c := range a.kill {
		if !a.spares(c) || !hasExited(c) {
			logOnce("container killed", c)
		}

		l := r.captureCrashLog(ctx, k, row, c)
		if l != nil {
			crashed = append(crashed, l)
		}

		if a.spares(c) {
			err = r.halt(ctx, row, c, l)
		} else {
			err = r.killOrKeep(ctx, c)
		}
		if err != nil {
			return crashed, err
		}
	}

	for _, c := range a.stop {
		logOnce("stopping container", c)
		if stopsAsUnhealthy(row) { // the engine removes the log with the container
			if l := r.captureCrashLog(ctx, k, row, c); l != nil {
				crashed = append(crashed, l)
			}
		}

		if err := r.stopGracefully(ctx, k, state, row, c, a); err != nil {
			return crashed, err
		}
	}

	return crashed, nil
}

func (r *Runner) logRemoval(k rowKey, c Container, what, reason string) {
	r.log.Info(what, "service", k.service, "number", k.number, "container", c.Name, "state", c.State, "reason", reason)
}

func (r *Runner) kill(ctx context.Context, c Container) error {
	ctx, cancel := context.WithTimeout(ctx, killTimeout)
	defer cancel()

	err := r.engine.Kill(ctx, c.ID)
	r.failingStops.record(ctx, c, err)
	if err != nil {
		return fmt.Errorf("kill container %s: %w", c.Name, err)
	}
	return nil
}

// reportObserved proposes a report. A refusal means that the report is stale, and the view shows
// what to do once it has caught up.
func (r *Runner) reportObserved(ctx context.Context, state *rowState, o fsm.Observe) error {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()

	_, err := r.proposer.Propose(ctx, o)
	switch {
	case err == nil:
		r.log.Debug("reported container state", "service", o.Service, "number", o.Number, "generation", o.Generation,
			"phase", o.Phase, "reason", o.Reason)
	case errors.Is(err, fsm.ErrStale) || errors.Is(err, fsm.ErrNoSuchRow):
		r.log.Debug("container state report was stale", "service", o.Service, "number", o.Number, "reason", err)
	default:
		return fmt.Errorf("report %s/%d as %s: %w", o.Service, o.Number, o.Phase, err)
	}

	state.sent, state.sentAt = o, time.Now()
	if o.Phase == fsm.Stopped && err == nil {
		state.exitReason, state.exitReasonCode = o.Reason, o.Code
		state.exitReported = rowVersion{o.Created, o.Generation}
	}

	return nil
}
