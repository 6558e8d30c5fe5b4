package control

import (
	"time"

	"orch/fsm"
)

// scheduleNextProbe says when a row is asked next, where that is not in the next round. The interval of a
// spec is for containers that are well: one that is new, out of the rotation, or says nothing is
// asked each round, so that what counts rounds means what it says whatever the interval is.
func (h *healthChecker) scheduleNextProbe(w *rowWatch, sv fsm.Service, now time.Time, starting bool) {
	stamp := h.cfg.Now()
	switch {
	case starting && !w.state.Healthy && sv.SpecOf(w.row).HealthType() == fsm.AskCommand:
		w.next = now.Add(fastCommandInterval)
	case starting, !w.row.Status, w.row.Silent != 0, w.state.Silent, stamp-w.row.Since < sv.Spec.SteadyFor().Milliseconds():
	default:
		w.next = w.next.Add(max(0, time.Duration(sv.Spec.Health.Interval)-h.cfg.Interval))
	}
}

// probeAllBy has every row asked in the next round, for one gives no answer: whether others do says
// whose fault it is.
func (h *healthChecker) probeAllBy(next time.Time) {
	for _, w := range h.watches {
		if w.next.After(next) {
			w.next = next
		}
	}
}

// handleProbeUnavailable leaves a row as it was.
func (h *healthChecker) handleProbeUnavailable(w *rowWatch, err error, next time.Time) {
	w.next = next
	h.metrics.probes.WithLabelValues("unasked").Inc()
	if !w.unavailable {
		h.cfg.Logger.Warn("a container can not be asked for its health", "service", w.row.Service, "number", w.row.Number, "owner", w.row.Node, "reason", err)
	}
	w.unavailable = true
}
