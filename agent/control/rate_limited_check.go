package control

import (
	"time"

	"orch/agent/control/health"
	"orch/agent/control/probe"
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

func isRateLimited(err error) bool { return probe.ResultOf(err).Code == health.CauseRateLimited }

// slowAfterRateLimit delays a row's next checks if the result is a 429.
func (h *healthChecker) slowAfterRateLimit(w *rowWatch, sv fsm.Service, result health.Result, now time.Time) {
	limit := &w.rateLimit
	limit.isExceeded = result.Code == health.CauseRateLimited
	if !limit.isExceeded {
		return
	}

	if limit.delayAt(now) == 0 {
		h.cfg.Logger.Warn("slowing health checks after a 429; exempt health.path from the application's rate limit",
			"service", w.row.Service, "number", w.row.Number)
	}
	limit.delay = min(max(2*limit.delayAt(now), minRateLimitDelay), maxRateLimitDelay)
	limit.until = now.Add(rateLimitMemory)

	w.next = now.Add(max(limit.delay, time.Duration(sv.SpecOf(w.row).Health.Interval)))
}
