package control

import (
	"time"

	"orch/agent/control/health"
	"orch/fsm"
	"orch/fsm/appspec"
)

// slowProbeInterval is the longest time between the checks of a container that starts, or serves while unhealthy.
const slowProbeInterval = 5 * time.Second

// scheduleAfterCheck sets when a row is checked next, and the others whose results would explain its failure.
func (h *healthChecker) scheduleAfterCheck(w *rowWatch, check health.Check, verdict health.Verdict,
	before health.History, now time.Time) {
	nextRound := h.roundStart.Add(h.cfg.Interval)
	w.next = nextRound
	if check.Result.Outcome == health.NotRun {
		return
	}

	h.slowAfterRateLimit(w, check.Service, check.Result, now)
	if verdict == health.Unknown {
		return
	}

	w.next = nextRound
	starting := !before.WasHealthy && w.row.Since+startLimit(check.View, w.row) > check.Ended
	h.scheduleNextProbe(w, check.Service, now, starting)

	gotNoResponse := w.history.WasHealthy && w.history.Fails() && !w.history.Responded()
	if health.HasFailedCheck(w.row) {
		h.probeReplicasBy(check.View, w, nextRound)
	} else if gotNoResponse {
		h.probeAllBy(nextRound)
	}

	if w.reprobe {
		w.next = now
	}
}

// scheduleNextProbe sets the time of a row's next probe if that is not the next round. The spec's
// interval applies only to healthy containers. New, unresponsive and out-of-rotation containers are
// probed every round, so that limits counted in rounds do not depend on the interval.
func (h *healthChecker) scheduleNextProbe(w *rowWatch, sv fsm.Service, now time.Time, starting bool) {
	s := sv.SpecOf(w.row)
	age := time.Duration(h.cfg.Now()-w.row.Since) * time.Millisecond
	interval := max(time.Duration(s.Health.Interval), h.cfg.Interval)
	if starting && w.history.Fails() {
		w.next = now.Add(max(startProbeDelay(s, w.history, age, interval), w.rateLimit.delayAt(now)))
		return
	}

	state := w.row.Health()
	failsCheck := state == fsm.RowFailingCheck
	switch {
	case starting, !w.row.Status, state == fsm.RowUnresponsive, failsCheck && w.history.Passes():
		return
	case failsCheck && w.history.Verdict == health.Timeout: // each check that is abandoned may block a worker
		interval = max(interval, slowProbeInterval)
	case w.history.Verdict == health.Timeout, age < sv.Spec.SteadyFor():
		return
	case w.history.Passes():
		interval = max(interval, w.rateLimit.delayAt(now))
	case w.history.Failures == s.Health.Failures: // the next check shows whether it fails alone
		return
	case failsCheck:
		interval = min(interval, slowProbeInterval)
	}
	w.next = w.next.Add(max(0, interval-h.cfg.Interval))
}

// startProbeDelay returns the least time between the checks of a starting container. It grows with its age,
// so that a start is noticed at most a small part of its duration late.
func startProbeDelay(s appspec.Spec, o health.History, age, interval time.Duration) time.Duration {
	if checksOnOwner(s) { // a command competes with the start for the CPU
		return min(max(fastCommandInterval, age/20), slowProbeInterval)
	}

	shortest := min(fastProbeInterval, firstProbeInterval+time.Duration(o.Failures-1)*time.Millisecond)
	delay := max(shortest, min(age/20, interval, slowProbeInterval))
	if o.Responded() { // the application does work for each check, and may count it against a rate limit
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
		if row.IsHealthy() != w.history.Passes() {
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
