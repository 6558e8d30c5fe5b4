package proxy

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// An overloaded container responds late to everything: to clients that have already left, and to
// the leader, which concludes that it is hung. So when requests pile up on a row, the proxy probes
// it (load_probe.go) and lowers its concurrency limit while the probe is slow. The other requests
// wait in the proxy. Request latency would not work as the signal, because some requests are meant
// to take long.

const (
	// throttleCheckInterval is the time between checks of all rows. At ten times its capacity, a
	// row accumulates one second of work in that time.
	throttleCheckInterval = 100 * time.Millisecond
	// throttleProbeInterval is the minimum time between probes of a row: a third of the default
	// health.timeout.
	throttleProbeInterval = 250 * time.Millisecond
	// A missing page may cost as much as a real one. While it has to queue, it is requested only
	// once in probeCostFactor times its baseline, or in maxProbePause.
	probeCostFactor = 20
	maxProbePause   = 2 * time.Second
	// lateThreshold is like backlogThreshold for late requests, but triggers a probe only once in
	// throttleCooldown. The clients of a slow row give up before it has a larger backlog.
	lateThreshold = 4
	// backlogThreshold is how many requests above a row's known sustained load trigger a probe.
	backlogThreshold = 16
	// fastProbeRatio is the fraction of the allowed delay below which a probe is assumed not to have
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
	lost      atomic.Int64 // requests that got no response since the last probe began
	responses uint64       // the row's response count at the last check
	sustained uint64       // requests in flight while the probe was on time
	margin    float64      // best observed fraction of the allowed delay that a probe left unused
	baseline  probeBaseline
	probedAt  time.Time     // zero before the first probe
	pause     time.Duration // from probedAt to the next probe
	logged    bool
	neededAt  time.Time // when the row was last slow or nearly full
}

func (t *throttleState) isLosingRequests() bool { return t.lost.Load() >= failuresToSkip }

// isBacklogged reports whether the row has more requests in flight than it is known to sustain, and
// more than it completed since the last check.
func (t *throttleState) isBacklogged(inFlight, responses uint64) bool {
	since := responses - t.responses
	t.responses, t.sustained = responses, min(t.sustained, inFlight)
	return inFlight >= t.sustained+backlogThreshold && inFlight > since
}

// nextCapacity returns a row's new concurrency limit after a probe that used ratio of the allowed delay.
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
	base := max(capacity, inFlight) // cheap long-lived requests, such as long polls, should not use up capacity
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
		s.queue.recordQueueing()
		if s.throttledRows() > 0 {
			now := time.Now()
			s.queue.throttledAt.Store(&now)
		}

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
	if !s.canThrottle() {
		u.setCapacity(u.limit)
		return false
	}

	if !u.isAvailable() && s.queue.waiting.Load() > 0 { // it returns to the same queue as a new row
		s.slowStart(u)
	}

	t := &u.throttle
	if t.isBacklogged(u.claimedSlots(), u.stats.count()) || u.throttled() {
		return time.Since(t.probedAt) >= t.pause
	}

	late := uint64(u.lateRequests())
	if t.probedAt.IsZero() {
		return late > 0 // for the baseline, which a row that is idle or always fast does not need
	}

	isSuspect := late >= 2*t.sustained+lateThreshold || t.isLosingRequests()
	return isSuspect && time.Since(t.probedAt) >= throttleCooldown
}

// adjustThrottle probes a row and sets its capacity from the probe's latency.
func (p *Proxy) adjustThrottle(ctx context.Context, s *service, u *upstream) {
	t := &u.throttle
	inFlight := u.claimedSlots()
	before := u.capacity()
	unthrottled := before == u.limit

	// Cap it during the probe, or it could have many seconds of work queued by the time it proves slow.
	hasQuickCheck := s.hasHTTPCheck(u) && t.baseline.fastest < maxQueueDelay
	if unthrottled && hasQuickCheck && inFlight >= backlogThreshold {
		u.setCapacity(min(u.limit, inFlight+max(backlogThreshold, inFlight/4)))
	}

	result, slow := p.awaitProbe(ctx, s, u)
	switch {
	case result.measured && slow && before <= minCapacity:
		t.baseline.recordSlowAtMinimum(result.took)
	case result.measured:
		t.baseline.record(result.took)
	}

	ratio := 1.0
	if !slow {
		ratio = s.delayRatio(u, result.took)
		capacity := t.nextCapacity(u.capacity(), u.limit, inFlight, ratio, time.Now())
		if unthrottled && (ratio < fastProbeRatio || s.queue.waiting.Load() == 0) {
			capacity = u.limit
		}
		p.applyCapacity(s, u, capacity)
	}

	t.pause = throttleProbeInterval
	if u.throttled() && ratio >= fastProbeRatio && !s.hasHTTPCheck(u) {
		t.pause = max(t.pause, min(probeCostFactor*t.baseline.get(), maxProbePause))
	}
}

// awaitProbe probes a row. Once the probe is slow, it halves the row's capacity every maxQueueDelay.
func (p *Proxy) awaitProbe(ctx context.Context, s *service, u *upstream) (result probeResult, slow bool) {
	t := &u.throttle
	halve := func() {
		slow = true
		p.applyCapacity(s, u, t.nextCapacity(u.capacity(), u.limit, u.claimedSlots(), 1, time.Now()))
	}

	deadline := time.NewTimer(s.probeDeadline(u))
	defer deadline.Stop()
	hopeless := time.NewTimer(hopelessProbeTime)
	defer hopeless.Stop()

	t.lost.Store(0)
	t.probedAt = time.Now()
	results := make(chan probeResult, 1)
	go func() { results <- p.probeLoad(ctx, s, u) }()

	for {
		select {
		case <-hopeless.C:
			if t.isLosingRequests() {
				deadline.Reset(0)
			} else {
				hopeless.Reset(maxQueueDelay)
			}
		case <-deadline.C:
			halve()
			deadline.Reset(maxQueueDelay)
		case result = <-results:
			if result.backlogFull && !slow {
				halve()
			}
			return result, slow
		}
	}
}

// applyCapacity sets a row's capacity, and logs the start and the end of its throttling.
func (p *Proxy) applyCapacity(s *service, u *upstream, capacity uint64) {
	if capacity < u.limit {
		now := time.Now()
		s.queue.throttledAt.Store(&now)
	}

	previous := u.capacity()
	u.setCapacity(capacity)
	s.queue.wakeFirst()

	t := &u.throttle
	switch {
	case capacity < previous && !t.logged:
		t.logged = true
		p.cfg.Logger.Warn("container throttled", "service", s.Name, "number", u.Number,
			"reason", "requests are piling up inside it")
	case capacity == u.limit && t.logged:
		t.logged = false
		p.cfg.Logger.Info("container no longer throttled", "service", s.Name, "number", u.Number)
	}
}

// canThrottle reports whether the service's rows can be probed.
func (s *service) canThrottle() bool { return s.HealthTimeout > 0 && !s.TCP }

func (s *service) throttledRows() int { return s.countRows((*upstream).throttled) }

// slowStart gives a new row minimal capacity if other rows are throttled. Otherwise all waiting
// requests would hit it at once.
func (s *service) slowStart(u *upstream) {
	if s.queue.throttled() && s.canThrottle() {
		u.throttle.neededAt = time.Now()
		u.setCapacity(min(u.limit, minCapacity))
	}
}
