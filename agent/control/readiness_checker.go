package control

import (
	"context"
	"sync"
	"time"

	"orch/fsm"
)

// readinessChecker is the loop that runs readiness checks and rollout checks, and records their
// results. A single goroutine owns the watches.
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
	revision uint64    // whose probe the state describes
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
		if err := r.proposeAll(ctx, planReadiness(v, r.observations())); err != nil {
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
	for sv, row := range checkedRows(v) {
		revision := sv.RevisionOf(row)
		for _, check := range [...]Check{readinessCheck, rolloutCheck} {
			p, k := check.of(revision.Spec), checkKeyOf(row, check)
			if p == nil {
				continue
			}
			w := previous[k]
			if w == nil || w.revision != revision.Number {
				w = &checkWatch{revision: revision.Number, next: now}
			}
			r.watches[k] = w
			if w.busy || r.inFlight >= maxProbes {
				continue
			}
			if !now.Before(w.next) {
				w.busy, w.next = true, now.Add(r.checkInterval(revision.Spec, p))
				r.inFlight++
				startedAt := r.cfg.Now()
				r.tasks.Go(func() { r.results <- checkResult{w, row, startedAt, r.runCheck(ctx, v, row, revision.Spec, check)} })
			} else if w.next.Before(next) {
				next = w.next
			}
		}
	}
	return next
}

// checkInterval returns the time between probes. Only commands are costly enough to follow
// health.interval.
func (r *readinessChecker) checkInterval(s fsm.Spec, p *fsm.Probe) time.Duration {
	if len(p.Command) > 0 {
		return max(r.cfg.Interval, time.Duration(s.Health.Interval))
	}
	return r.cfg.Interval
}

func (r *readinessChecker) handleResult(result checkResult) {
	r.inFlight--
	result.watch.busy = false
	v := r.views.View()
	if result.err == nil || !v.PausedSince(result.row, result.startedAt) && !waitsForNeighbor(v, result.row, result.err, r.cfg.Now()) {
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
