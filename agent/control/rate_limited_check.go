package control

import (
	"errors"
	"time"

	"orch/fsm"
)

// An application's rate limiter may count the health checks. Its 429 then says nothing about the container.

const (
	minRateLimitDelay = 2 * time.Second
	maxRateLimitDelay = 30 * time.Second
	// rateLimitMemory is how long checks stay slow after a 429, so that they do not use up the next window too.
	rateLimitMemory = time.Hour
)

// rateLimit slows the checks of a container that has responded with 429.
type rateLimit struct {
	delay      time.Duration
	until      time.Time
	isExceeded bool // by the last check
}

func (l rateLimit) delayAt(now time.Time) time.Duration {
	if now.After(l.until) {
		return 0
	}
	return l.delay
}

func isRateLimited(err error) bool {
	unhealthy, failed := errors.AsType[*Unhealthy](err)
	return failed && unhealthy.Code == causeRateLimited
}

// skipRateLimited slows a row's checks after a 429, and reports whether that counts as no result. A container
// that has never been healthy needs a result, and so does one that was unresponsive.
func (h *healthChecker) skipRateLimited(v *fsm.State, w *rowWatch, sv fsm.Service, err error, now time.Time) bool {
	limit := &w.rateLimit
	limit.isExceeded = isRateLimited(err)
	if !limit.isExceeded {
		return false
	}

	if limit.delayAt(now) == 0 {
		h.cfg.Logger.Warn("slowing health checks after a 429; exempt health.path from the application's rate limit",
			"service", w.row.Service, "number", w.row.Number)
	}
	limit.delay = min(max(2*limit.delayAt(now), minRateLimitDelay), maxRateLimitDelay)
	limit.until = now.Add(rateLimitMemory)

	s := sv.SpecOf(w.row)
	w.next = now.Add(max(limit.delay, time.Duration(s.Health.Interval)))
	return w.state.WasHealthy && w.row.Silent == 0 && !v.Replicated(s)
}
