package proxy

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// A container that is given more than it can do answers everything late: clients that have left,
// and the leader, who takes it for hung. So where requests pile up on a row its health API is asked,
// and while that is late the row gets fewer at a time. The others wait here. How long requests take
// would not do as a sign: some are meant to last.

const (
	// throttleCheckInterval is between two looks at the rows. Ten times too much is a second's work by then.
	throttleCheckInterval = 100 * time.Millisecond
	// throttleProbeInterval is between two questions to a row: a third of the usual health.timeout.
	throttleProbeInterval = 250 * time.Millisecond
	// backlogThreshold is how many more requests than a row is known to bear are worth a question.
	backlogThreshold = 16
	// fastProbeRatio is the share of health.timeout within which an answer has waited for nothing.
	fastProbeRatio = 0.02
	// minCapacity is what a throttled row still gets at a time, so that it never waits for work.
	minCapacity = 2
	// throttleCooldown is how long a throttle outlasts the need for it: longer than a relaunch.
	throttleCooldown = 5 * time.Second
)

// throttleState is what is known of how much a row bears. The sweep owns it, and adjust while asking is set.
type throttleState struct {
	probing   atomic.Bool
	responses uint64  // by the row, at the last look
	sustained uint64  // in flight while its health was in time
	margin    float64 // share of its time that its health API leaves at best
	probedAt  time.Time
	logged    bool
	neededAt  time.Time // when it was last late, or nearly full
}

// isBacklogged says whether more is in flight than the row has borne, and than it has answered since the last look.
func (t *throttleState) isBacklogged(inFlight, responses uint64) bool {
	since := responses - t.responses
	t.responses, t.sustained = responses, min(t.sustained, inFlight)
	return inFlight >= t.sustained+backlogThreshold && inFlight > since
}

// nextCapacity is the room of a row whose health API has taken a share of the time that it has.
func (t *throttleState) nextCapacity(capacity, limit, inFlight uint64, ratio float64, now time.Time) uint64 {
	if ratio >= 1 {
		t.sustained, t.neededAt = 0, now
		return min(limit, max(minCapacity, min(capacity, inFlight)/2))
	}
	t.sustained, t.margin = inFlight, max(t.margin, 1-ratio)
	if capacity == limit || inFlight < capacity/2 && now.Sub(t.neededAt) >= throttleCooldown {
		return limit
	}
	if inFlight < capacity/2 {
		return capacity
	}
	t.neededAt = now
	base := max(capacity, inFlight) // what lasts and costs nothing, such as WebSockets, takes no room
	switch left := (1 - ratio) / t.margin; {
	case ratio < fastProbeRatio:
		capacity = base + base/2 + 1
	case left > 0.75:
		capacity = base + base/8 + 1
	case left < 0.5:
		capacity = max(minCapacity, capacity*3/4)
	}
	t.margin *= 0.99 // a health API may become slower for good
	return min(limit, capacity)
}

// checkThrottles asks the rows on which requests pile up, and those that are throttled.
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

// needsProbe says whether a row is to be asked now. One that can not be has all its room.
func (s *service) needsProbe(u *upstream) bool {
	if !s.canThrottle(u) {
		u.setCapacity(u.limit)
		return false
	}
	backlogged := u.throttle.isBacklogged(uint64(u.inFlight()), u.stats.count())
	return (backlogged || u.throttled()) && time.Since(u.throttle.probedAt) >= throttleProbeInterval
}

// adjustThrottle gives a row the room that its health calls for. Whether the answer is a good one is the
// leader's to judge.
func (p *Proxy) adjustThrottle(ctx context.Context, s *service, u *upstream) {
	t, inFlight, unthrottled := &u.throttle, uint64(u.inFlight()), !u.throttled()
	if unthrottled { // or it would have work for many seconds when it is known to be late
		u.setCapacity(min(u.limit, inFlight+max(backlogThreshold, inFlight/4)))
	}
	path, host := s.healthEndpoint(u)
	t.probedAt = time.Now()
	p.probeHealth(ctx, u, path, host, s.HealthTimeout)
	now, was := time.Now(), u.capacity()
	ratio := float64(now.Sub(t.probedAt)) / float64(s.HealthTimeout)
	capacity := t.nextCapacity(was, u.limit, inFlight, ratio, now)
	if unthrottled && ratio < 1 && (ratio < fastProbeRatio || s.queue.waiting.Load() == 0) {
		capacity = u.limit
	}
	if capacity < u.limit {
		s.queue.throttledAt.Store(&now)
	}
	u.setCapacity(capacity)
	for range min(int64(capacity)-int64(was), s.queue.waiting.Load()) {
		s.queue.notifyRelease()
	}
	switch {
	case capacity < was && !t.logged:
		t.logged = true
		p.cfg.Logger.Warn("container throttled", "service", s.Name, "number", u.Number, "reason", "requests pile up on it, and its health check is late")
	case capacity == u.limit && t.logged:
		t.logged = false
		p.cfg.Logger.Info("container is throttled no more", "service", s.Name, "number", u.Number)
	}
}

// canThrottle says whether it can be told when a row is late.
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

// slowStart has a new row begin with little room beside throttled ones: all who wait would fall on it.
func (s *service) slowStart(u *upstream) {
	if s.queue.throttled() && s.canThrottle(u) {
		u.throttle.neededAt = time.Now()
		u.setCapacity(min(u.limit, minCapacity))
	}
}

// throttled says whether a row of the service is, or was a moment ago.
func (l *waitQueue) throttled() bool {
	at := l.throttledAt.Load()
	return at != nil && time.Since(*at) < throttleCooldown
}

// extendHold gives a request another hold while rows are throttled: it waits here for as long as it
// would have waited in a container, if its client does.
func (t *requestState) extendHold() bool {
	if t.service.throttledRows() == 0 {
		return false
	}
	if t.client != nil {
		if closed, reset := t.client.peerState(); closed || reset {
			return false
		}
	}
	t.holdDeadline = time.Time{}
	return t.holdRemaining() > 0
}
