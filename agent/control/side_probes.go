package control

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"orch/agent/control/health"
	"orch/fsm"
)

// A side probe finds out something about a container that its health check does not show. It runs in the
// background, so that it delays no health check. It is sent only at a container's start or while its checks fail,
// because applications log it.

const (
	sideProbeInterval = 5 * time.Second
	servingInterval   = 30 * time.Second // for a container that was seen to serve
)

// sideProbe holds the latest result of one kind of side probe of a row. Assigning the zero value forgets it.
type sideProbe[T any] struct {
	next time.Time
	// shared is all that a running probe writes to.
	shared *sideProbeResult
}

type sideProbeResult struct {
	busy  atomic.Bool
	value atomic.Value
}

// latest returns the zero value until there is a result.
func (p *sideProbe[T]) latest() (result T) {
	if p.shared != nil {
		result, _ = p.shared.value.Load().(T)
	}
	return result
}

// startIfDue runs probe, unless the last run has not ended or began less than its interval ago.
func (p *sideProbe[T]) startIfDue(tasks *sync.WaitGroup, now time.Time, interval time.Duration, probe func() T) {
	if p.shared == nil {
		p.shared = &sideProbeResult{}
	}

	shared := p.shared
	if now.Before(p.next) || !shared.busy.CompareAndSwap(false, true) {
		return
	}

	p.next = now.Add(interval)
	tasks.Go(func() {
		defer shared.busy.Store(false)
		shared.value.Store(probe())
	})
}

func (h *healthChecker) startSideProbes(ctx context.Context, v *fsm.State, now time.Time) {
	for _, w := range h.watches {
		if w.history.Verdict == health.Unknown || w.nodeDown {
			continue
		}

		h.startStuckProbe(ctx, v, w, now)
		if w.history.Passes() {
			w.serving = sideProbe[health.Serving]{}
			h.startReachProbe(ctx, v, w, now)
			continue
		}

		h.startServingProbe(ctx, v, w, now)
		h.startLoopbackProbe(ctx, v, w, now)
	}
}

func (h *healthChecker) startServingProbe(ctx context.Context, v *fsm.State, w *rowWatch, now time.Time) {
	row := w.row
	sv, _ := v.Service(row.Service)
	startsNormally := !w.history.WasHealthy && !health.HasFailingRow(v, sv)
	if startsNormally || !health.MayFailOpen(v, sv, row) || w.rateLimit.isExceeded {
		return
	}

	interval := sideProbeInterval
	if w.serving.latest() == health.ServesSomething {
		interval = servingInterval
	}

	w.serving.startIfDue(&h.tasks, now, interval, func() health.Serving {
		return h.prober.Serving(ctx, h.pageTarget(ctx, v, row))
	})
}
