package control

import (
	"context"
	"slices"
	"sync"
	"time"

	"orch/agent/control/health"
	"orch/agent/control/probe"
	"orch/fsm"
	"orch/fsm/appspec"
)

// readinessChecker is the loop that runs readiness checks, rollout checks and the checks that are on
// trial, and records their results. A single goroutine owns the watches.
type readinessChecker struct {
	*leaderTerm
	watches  map[checkKey]*checkWatch
	results  chan checkResult
	inFlight int
	tasks    sync.WaitGroup
}

// checkKey identifies one check of one container. created tells apart rows that had the same number.
type checkKey struct {
	rowKey
	created uint64
	check   Check
}

func checkKeyOf(row fsm.Container, check Check) checkKey {
	return checkKey{rowKeyOf(row), row.Created, check}
}

type checkWatch struct {
	checkState
	revision uint64 // with probe, what the state describes
	probe    *appspec.Probe
	next     time.Time // when the next probe is due
	busy     bool
}

type checkResult struct {
	watch     *checkWatch
	row       fsm.Container
	startedAt int64 // cluster time, ms
	err       error
}

func newReadinessChecker(t *leaderTerm) *readinessChecker {
	return &readinessChecker{leaderTerm: t, results: make(chan checkResult, maxProbes)}
}

func (r *readinessChecker) run(ctx context.Context) error {
	changed, unsubscribe := r.views.Subscribe()
	defer unsubscribe()

	// Probes never block on results, which has a slot for each of them.
	ctx, cancel := context.WithCancel(ctx)
	defer r.tasks.Wait()
	defer cancel()

	for {
		v := r.views.View()
		next := r.startProbes(ctx, v, time.Now())
		seen := r.observations()
		if err := r.proposeAll(ctx, append(planReadiness(v, seen), planTrials(v, seen)...)); err != nil {
			return err
		}

		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-time.After(time.Until(next)):
		case result := <-r.results:
			r.handleResult(result)
		}

		for len(r.results) > 0 {
			r.handleResult(<-r.results)
		}
	}
}

// startProbes syncs the watches with the state and starts the probes that are due. It returns when
// the next one is due.
func (r *readinessChecker) startProbes(ctx context.Context, v *fsm.State, now time.Time) time.Time {
	next, previous := now.Add(r.cfg.Interval), r.watches
	r.watches = map[checkKey]*checkWatch{}
	for _, c := range slices.AppendSeq(checksInForce(v), trialChecks(v)) {
		spec, k := c.service.SpecOf(c.row), checkKeyOf(c.row, c.check)
		revision, probe := c.service.RevisionOf(c.row).Number, c.check.of(spec)
		w := previous[k]
		if w == nil || w.revision != revision || probe.IsNewComparedTo(w.probe) {
			w = &checkWatch{revision: revision, probe: probe, next: now}
		}
		r.watches[k] = w

		if w.busy || r.inFlight >= maxProbes {
			continue
		}

		if !now.Before(w.next) {
			w.busy, w.next = true, now.Add(r.checkInterval(spec, c.check))
			r.inFlight++
			startedAt := r.cfg.Now()
			r.tasks.Go(func() { r.results <- checkResult{w, c.row, startedAt, r.runRowCheck(ctx, v, c)} })
		} else if w.next.Before(next) {
			next = w.next
		}
	}

	return next
}

func checksInForce(v *fsm.State) (checks []rowCheck) {
	for sv, row := range checkedRows(v) {
		for _, check := range [...]Check{readinessCheck, rolloutCheck} {
			if check.of(sv.SpecOf(row)) != nil {
				checks = append(checks, rowCheck{sv, row, check})
			}
		}
	}
	return checks
}

// checkInterval returns the time between probes. Only commands are costly enough to follow
// health.interval, and not while a revision waits for them.
func (r *readinessChecker) checkInterval(s appspec.Spec, check Check) time.Duration {
	if (check == readinessCheck || check == rolloutCheck) && len(check.of(s).Command) > 0 {
		return max(r.cfg.Interval, time.Duration(s.Health.Interval))
	}
	return r.cfg.Interval
}

func (r *readinessChecker) handleResult(result checkResult) {
	r.inFlight--
	result.watch.busy = false
	v := r.views.View()
	waits := health.WaitsForNeighbor(v, result.row, probe.ResultOf(result.err), r.cfg.Now())
	excused := result.err != nil && (waits || v.PausedSince(result.row, result.startedAt))
	if !excused {
		result.watch.record(result.err)
	}
}

func (r *readinessChecker) observations() map[checkKey]checkState {
	out := make(map[checkKey]checkState, len(r.watches))
	for k, w := range r.watches {
		out[k] = w.checkState
	}
	return out
}
