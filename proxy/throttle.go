package proxy

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// An overloaded container responds late to everything: to clients that have already left, and to
// the leader, which concludes that it is hung. So when requests pile up on a row, the proxy probes
// its health endpoint and lowers its concurrency limit while the probe is slow. The other requests
// wait in the proxy. Request latency would not work as the signal, because some requests are meant
// to take long.

const (
	// throttleCheckInterval is the time between checks of all rows. At ten times its capacity, a
	// row accumulates one second of work in that time.
	throttleCheckInterval = 100 * time.Millisecond
	// throttleProbeInterval is the minimum time between probes of a row: a third of the default
	// health.timeout.
	throttleProbeInterval = 250 * time.Millisecond
	// backlogThreshold is how many requests above a row's known sustained load trigger a probe.
	backlogThreshold = 16
	// fastProbeRatio is the fraction of health.timeout below which a probe is assumed not to have
	// queued.
	fastProbeRatio = 0.02
	// minCapacity is the lowest concurrency limit of a throttled row, chosen so that it never sits
	// idle.
	minCapacity = 2
	// throttleCooldown is how long a throttle stays after it was last needed. It is longer than
	// replacing a container takes.
	throttleCooldown = 5 * time.Second
)

// throttleState tracks how much load a row can sustain. It is owned by adjustThrottle while probing
// is set, and otherwise by the sweep.
type throttleState struct {
	probing   atomic.Bool
	responses uint64  // the row's response count at the last check
	sustained uint64  // requests in flight while the probe was on time
	margin    float64 // best observed fraction of the timeout that a probe left unused
	probedAt  time.Time
	logged    bool
	neededAt  time.Time // when the row was last slow or nearly full
}

// isBacklogged reports whether the row has more requests in flight than it is known to sustain, and
// more than it completed since the last check.
func (t *throttleState) isBacklogged(inFlight, responses uint64) bool {
	since := responses - t.responses
	t.responses, t.sustained = responses, min(t.sustained, inFlight)
	return inFlight >= t.sustained+backlogThreshold && inFlight > since
}

// nextCapacity returns a row's new concurrency limit after a probe that took ratio of its timeout.
func (t *throttleState) nextCapacity(capacity, limit, inFlight uint64, ratio float64, now time.Time) uint64 {
	if ratio >= 1 {
		t.sustained, t.neededAt = 0, now
		return min(limit, max(minCapacity, min(capacity, inFlight)/2))
	}

	t.sustained, t.margin = inFlight, max(t.margin, 1-ratio)
	underused := inFlight < capacity/2
	if capacity == limit || (underused && now.Sub(t.neededAt) >= throttleCooldown) {
		return limit
	}
	if underused {
		return capacity
	}

	t.neededAt = now
	base := max(capacity, inFlight) // cheap long-lived requests, such as WebSockets, should not use up capacity
	left := (1 - ratio) / t.margin
	switch {
	case ratio < fastProbeRatio:
		capacity = base + base/2 + 1
	case left > 0.75:
		capacity = base + base/8 + 1
	case left < 0.5:
		capacity = max(minCapacity, capacity*3/4)
	}

	t.margin *= 0.99 // the health endpoint may have become permanently slower
	return min(limit, capacity)
}

// checkThrottles probes the rows that are backlogged or throttled.
func (p *Proxy) checkThrottles(ctx context.Context, probes *sync.WaitGroup) {
	for _, s := range p.routing.Load().services {
		for _, u := range s.rows {
			if t := &u.throttle; !t.probing.Load() && s.needsProbe(u) {
				t.probing.Store(true)
				probes.Go(func() {
					defer t.probing.Store(false)
					p.adjustThrottle(ctx, s, u)
				})
			}
		}
	}
}

// needsProbe reports whether to probe a row now. A row that cannot be probed gets its full
// capacity.
func (s *service) needsProbe(u *upstream) bool {
	if !s.canThrottle(u) {
		u.setCapacity(u.limit)
		return false
	}
	backlogged := u.throttle.isBacklogged(uint64(u.inFlight()), u.stats.count())
	return (backlogged || u.throttled()) && time.Since(u.throttle.probedAt) >= throttleProbeInterval
}

// adjustThrottle probes a row and sets its capacity from the probe's latency. It ignores the
// probe's result, because only the leader judges health.
func (p *Proxy) adjustThrottle(ctx context.Context, s *service, u *upstream) {
	t := &u.throttle
	inFlight := uint64(u.inFlight())
	unthrottled := !u.throttled()
	if unthrottled { // cap it during the probe, or it could have many seconds of work queued by the time it proves slow
		u.setCapacity(min(u.limit, inFlight+max(backlogThreshold, inFlight/4)))
	}

	path, host := s.healthEndpoint(u)
	t.probedAt = time.Now()
	p.probeHealth(ctx, u, path, host, s.HealthTimeout)

	now, previous := time.Now(), u.capacity()
	ratio := float64(now.Sub(t.probedAt)) / float64(s.HealthTimeout)
	capacity := t.nextCapacity(previous, u.limit, inFlight, ratio, now)
	if unthrottled && ratio < 1 && (ratio < fastProbeRatio || s.queue.waiting.Load() == 0) {
		capacity = u.limit
	}
	if capacity < u.limit {
		s.queue.throttledAt.Store(&now)
	}

	u.setCapacity(capacity)
	for range min(int64(capacity)-int64(previous), s.queue.waiting.Load()) {
		s.queue.notifyRelease()
	}

	switch {
	case capacity < previous && !t.logged:
		t.logged = true
		p.cfg.Logger.Warn("container throttled", "service", s.Name, "number", u.Number,
			"reason", "requests are piling up and the health check is slow")
	case capacity == u.limit && t.logged:
		t.logged = false
		p.cfg.Logger.Info("container no longer throttled", "service", s.Name, "number", u.Number)
	}
}

// canThrottle reports whether the row has a health check that can reveal overload.
func (s *service) canThrottle(u *upstream) bool {
	path, _ := s.healthEndpoint(u)
	return path != "" && s.HealthTimeout > 0 && !s.TCP
}

func (s *service) throttledRows() (n int) {
	for _, u := range s.rows {
		if u.throttled() {
			n++
		}
	}
	return n
}

// slowStart gives a new row minimal capacity if other rows are throttled. Otherwise all waiting
// requests would hit it at once.
func (s *service) slowStart(u *upstream) {
	if s.queue.throttled() && s.canThrottle(u) {
		u.throttle.neededAt = time.Now()
		u.setCapacity(min(u.limit, minCapacity))
	}
}

// throttled reports whether one of the service's rows is throttled or was recently.
func (q *waitQueue) throttled() bool {
	at := q.throttledAt.Load()
	return at != nil && time.Since(*at) < throttleCooldown
}
