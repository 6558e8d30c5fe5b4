package control

import (
	"time"

	"orch/fsm"
)

// slowProbeInterval is the longest time between the checks of a container that starts, or serves while unhealthy.
const slowProbeInterval = 5 * time.Second

// scheduleNextProbe sets the time of a row's next probe if that is not the next round. The spec's
// interval applies only to healthy containers. New, unresponsive and out-of-rotation containers are
// probed every round, so that limits counted in rounds do not depend on the interval.
func (h *healthChecker) scheduleNextProbe(w *rowWatch, sv fsm.Service, now time.Time, starting bool) {
	s := sv.SpecOf(w.row)
	age := time.Duration(h.cfg.Now()-w.row.Since) * time.Millisecond
	interval := max(time.Duration(s.Health.Interval), h.cfg.Interval)
	if starting && !w.state.Healthy {
		w.next = now.Add(max(w.next.Sub(now), startProbeDelay(s, w.state, age, interval), w.rateLimit.delayAt(now)))
		return
	}

	isMarked := w.row.IsUnhealthy()
	switch {
	case starting, !w.row.Status, w.row.Silent != 0, isMarked && w.state.Healthy:
		return
	case isMarked && w.state.TimedOut: // each check that is abandoned may block a worker
		interval = max(interval, slowProbeInterval)
	case w.state.TimedOut, age < sv.Spec.SteadyFor():
		return
	case w.state.Healthy:
		interval = max(interval, w.rateLimit.delayAt(now))
	case w.state.Failures == s.Health.Failures: // the next check shows whether it fails alone
		return
	case isMarked:
		interval = min(interval, slowProbeInterval)
	}
	w.next = w.next.Add(max(0, interval-h.cfg.Interval))
}

// startProbeDelay returns the least time between the checks of a starting container. It grows with its age,
// so that a start is noticed at most a small part of its duration late.
func startProbeDelay(s fsm.Spec, o probeState, age, interval time.Duration) time.Duration {
	if checksOnOwner(s) { // a command competes with the start for the CPU
		return min(max(fastCommandInterval, age/20), slowProbeInterval)
	}

	delay := min(age/20, interval, slowProbeInterval)
	if o.Responded { // the application does work for each check, and may count it against a rate limit
		delay = max(delay, min(age/4, time.Second))
	}
	return delay
}

// probeReplicasBy makes the replicas of an unhealthy row due by next if their status differs from its last result.
// That shows whether it fails alone, and ends a shared failure for all of them together.
func (h *healthChecker) probeReplicasBy(v *fsm.State, w *rowWatch, next time.Time) {
	for _, row := range v.Rows(w.row.Service) {
		other := h.watches[rowKeyOf(row)]
		if other == nil || other.rateLimit.isExceeded || !other.next.After(next) {
			continue
		}
		if row.IsHealthy() != w.state.Healthy {
			other.next = next
		}
	}
}

// probeAllBy makes every row due by next. It is called when one row does not respond, because the
// results of the others show whether the container or the leader is at fault.
func (h *healthChecker) probeAllBy(next time.Time) {
	for _, w := range h.watches {
		if w.next.After(next) && !w.rateLimit.isExceeded {
			w.next = next
		}
	}
}

// handleProbeUnavailable handles a probe that could not be run. The row's status does not change.
func (h *healthChecker) handleProbeUnavailable(w *rowWatch, err error, next time.Time) {
	w.next = next
	h.metrics.probes.WithLabelValues("unasked").Inc()
	if !w.unavailable {
		h.cfg.Logger.Warn("failed to run health check", "service", w.row.Service, "number", w.row.Number,
			"owner", w.row.Node, "reason", err)
	}
	w.unavailable = true
}
