package control

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"time"

	"orch/fsm"
)

// The health check of an overloaded container waits behind its requests, and times out like that of a hung
// container. Only the overloaded container goes on serving requests, so the leader asks the proxies.

// SuccessWindow is the longest time for which a served request excuses the timeouts of a health check.
const SuccessWindow = 30 * time.Second

// causeCurlTimeout marks a health command that has failed at curl's own time limit. It is never stored.
const causeCurlTimeout fsm.CauseCode = "curl-timeout"

const exitCurlTimeout = 28

// isCurlTimeout also looks at the output, because the usual '|| exit 1' hides curl's exit code.
func (result ExecResult) isCurlTimeout() bool {
	return result.Code == exitCurlTimeout || strings.Contains(result.Output, "curl: (28)")
}

// successPoller fetches the nodes' reports in the background, so that a slow node delays no health check.
type successPoller struct {
	busy   atomic.Bool
	latest atomic.Pointer[polledReports]
}

type polledReports struct {
	askedAt time.Time
	byNode  map[string]Report
}

// lastSuccess returns when a row last served a request of any node, or the zero time.
func (p *successPoller) lastSuccess(row fsm.Container) (last time.Time) {
	reports := p.latest.Load()
	if reports == nil {
		return last
	}

	for _, r := range reports.byNode {
		age, served := r.SinceSuccess[row.Service][row.Number]
		if at := reports.askedAt.Add(-age); served && at.After(last) {
			last = at
		}
	}
	return last
}

// pollSuccesses starts a poll if the checks of some row are timing out.
func (h *healthChecker) pollSuccesses(ctx context.Context, v *fsm.State, now time.Time) {
	if !h.hasTimeouts() {
		h.successes.latest.Store(nil)
		return
	}
	if !h.successes.busy.CompareAndSwap(false, true) {
		return
	}

	h.tasks.Go(func() {
		defer h.successes.busy.Store(false)
		h.successes.latest.Store(&polledReports{now, h.collectReports(ctx, v)})
	})
}

func (h *healthChecker) hasTimeouts() bool {
	for _, w := range h.watches {
		if !w.firstTimeout.IsZero() {
			return true
		}
	}
	return false
}

// excuseOverload returns the result of a health check, or nil if it timed out while the container served
// requests. Requests from before the first timeout do not count, so a hung container gains no time.
func (h *healthChecker) excuseOverload(v *fsm.State, w *rowWatch, sv fsm.Service, err error, now time.Time) error {
	unhealthy, failed := errors.AsType[*Unhealthy](err)
	timedOut := failed && (unhealthy.Silent || unhealthy.Code == causeCurlTimeout)
	if !timedOut || !mayExcuseTimeouts(v, sv, w) {
		w.firstTimeout = time.Time{}
		w.stuck = sideProbe[bool]{}
		return err
	}
	if w.firstTimeout.IsZero() {
		w.firstTimeout = now
	}
	if w.stuck.latest() {
		return err
	}

	if served := h.successes.lastSuccess(w.row); served.After(w.lastServed) { // a busy node may miss a poll
		w.lastServed = served
	}
	if w.lastServed.After(w.firstTimeout) && now.Sub(w.lastServed) < min(SuccessWindow, sv.SpecOf(w.row).SilentFor()) {
		return nil
	}
	return err
}

// mayExcuseTimeouts leaves out a version on trial, which must pass its checks, and a replica, whose kill fences it.
func mayExcuseTimeouts(v *fsm.State, sv fsm.Service, w *rowWatch) bool {
	if !w.state.WasHealthy || w.nodeDown {
		return false
	}
	return sv.BuildWasGood(w.row.Build) && !v.Replicated(sv.SpecOf(w.row))
}

// startStuckProbe finds out whether an HTTP check that times out would pass if it had more time. If it would not,
// while the home page responds at once, it waits for something else than a worker, such as a frozen database.
func (h *healthChecker) startStuckProbe(ctx context.Context, v *fsm.State, w *rowWatch, now time.Time) {
	if w.firstTimeout.IsZero() || w.lastServed.Before(w.firstTimeout) {
		return
	}

	sv, _ := v.Service(w.row.Service)
	s, addr := sv.SpecOf(w.row), h.cfg.DialAddr(v, w.row)
	if s.HealthType() != fsm.HealthHTTP || checksOnOwner(s) || !healsGently(v, sv, w.row) {
		return
	}

	w.stuck.startIfDue(&h.tasks, now, SuccessWindow, func() bool {
		err := ignoreMissingDefaultPath(h.prober.probe(ctx, addr, s, SuccessWindow))
		if err == nil || isRateLimited(err) {
			return false
		}

		// A missing page would not do, because nginx answers that itself while its backend is overloaded.
		status, err := h.prober.probePage(ctx, addr, s, "/", servingTimeout)
		return err == nil && status < 500
	})
}
