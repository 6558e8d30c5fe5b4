package control

import (
	"context"
	"sync/atomic"
	"time"

	"orch/agent/control/health"
	"orch/agent/control/probe"
	"orch/fsm"
	"orch/fsm/appspec"
)

// The health check of an overloaded container waits behind its requests, and times out like that of a hung
// container. Only the overloaded container goes on serving requests, so the leader asks the proxies.

// successPoller fetches the nodes' reports in the background, so that a slow node delays no health check.
type successPoller struct {
	busy   atomic.Bool
	latest atomic.Pointer[polledReports]
}

type polledReports struct {
	askedAt int64 // cluster time, ms
	byNode  map[string]Report
}

// lastSuccess returns when (ms) a row last served a request of any node, or 0.
func (p *successPoller) lastSuccess(row fsm.Container) (last int64) {
	reports := p.latest.Load()
	if reports == nil {
		return last
	}

	for _, r := range reports.byNode {
		if age, served := r.SinceSuccess[row.Service][row.Number]; served {
			last = max(last, reports.askedAt-age.Milliseconds())
		}
	}
	return last
}

// pollSuccesses starts a poll if the checks of some row are timing out.
func (h *healthChecker) pollSuccesses(ctx context.Context, v *fsm.State) {
	if !h.hasTimeouts() {
		h.successes.latest.Store(nil)
		return
	}
	if !h.successes.busy.CompareAndSwap(false, true) {
		return
	}

	now := h.cfg.Now()
	h.tasks.Go(func() {
		defer h.successes.busy.Store(false)
		h.successes.latest.Store(&polledReports{now, h.collectReports(ctx, v)})
	})
}

func (h *healthChecker) hasTimeouts() bool {
	for _, w := range h.watches {
		if w.history.FirstTimeout != 0 {
			return true
		}
	}
	return false
}

// startStuckProbe finds out whether an HTTP check that times out would pass if it had more time. If it would not,
// while the home page responds at once, it waits for something else than a worker, such as a frozen database.
func (h *healthChecker) startStuckProbe(ctx context.Context, v *fsm.State, w *rowWatch, now time.Time) {
	if w.history.FirstTimeout == 0 || w.lastServed < w.history.FirstTimeout {
		return
	}

	sv, _ := v.Service(w.row.Service)
	row := w.row
	s, addr := sv.SpecOf(row), h.cfg.DialAddr(v, row)
	if s.HealthType() != appspec.HealthHTTP || checksOnOwner(s) || !health.MayFailOpen(v, sv, row) {
		return
	}

	w.stuck.startIfDue(&h.tasks, now, health.SuccessWindow, func() bool {
		err := ignoreMissingDefaultPath(h.prober.Check(ctx, addr, s, health.SuccessWindow))
		if err == nil || isRateLimited(err) {
			return false
		}

		// A missing page would not do, because nginx answers that itself while its backend is overloaded.
		status, err := h.prober.Page(ctx, h.pageTarget(ctx, v, row), "/", probe.ServingTimeout)
		return err == nil && status < 500 && status != probe.StatusClosed
	})
}
