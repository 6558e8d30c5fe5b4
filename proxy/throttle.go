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
	// pileInterval is between two looks at the rows. Ten times too much is a second's work by then.
	pileInterval = 100 * time.Millisecond
	// throttleInterval is between two questions to a row: a third of the usual health.timeout.
	throttleInterval = 250 * time.Millisecond
	// pile is how many more requests than a row is known to bear are worth a question.
	pile = 16
	// atOnce is the share of health.timeout within which an answer has waited for nothing.
	atOnce = 0.02
	// leastRoom is what a throttled row still gets at a time, so that it never waits for work.
	leastRoom = 2
	// throttleRest is how long a throttle outlasts the need for it: longer than a relaunch.
	throttleRest = 5 * time.Second
)

// throttle is what is known of how much a row bears. The sweep owns it, and adjust while asking is set.
type throttle struct {
	asking   atomic.Bool
	answered uint64  // by the row, at the last look
	borne    uint64  // in flight while its health was in time
	margin   float64 // share of its time that its health API leaves at best
	asked    time.Time
	logged   bool
	needed   time.Time // when it was last late, or nearly full
}

// piles says whether more is in flight than the row has borne, and than it has answered since the last look.
func (t *throttle) piles(inFlight, answered uint64) bool {
	since := answered - t.answered
	t.answered, t.borne = answered, min(t.borne, inFlight)
	return inFlight >= t.borne+pile && inFlight > since
}

// next is the room of a row whose health API has taken a share of the time that it has.
func (t *throttle) next(room, most, inFlight uint64, share float64, now time.Time) uint64 {
	if share >= 1 {
		t.borne, t.needed = 0, now
		return min(most, max(leastRoom, min(room, inFlight)/2))
	}
	t.borne, t.margin = inFlight, max(t.margin, 1-share)
	if room == most || inFlight < room/2 && now.Sub(t.needed) >= throttleRest {
		return most
	}
	if inFlight < room/2 {
		return room
	}
	t.needed = now
	borne := max(room, inFlight) // what lasts and costs nothing, such as WebSockets, takes no room
	switch left := (1 - share) / t.margin; {
	case share < atOnce:
		room = borne + borne/2 + 1
	case left > 0.75:
		room = borne + borne/8 + 1
	case left < 0.5:
		room = max(leastRoom, room*3/4)
	}
	t.margin *= 0.99 // a health API may become slower for good
	return min(most, room)
}

// lookAtRows asks the rows on which requests pile up, and those that are throttled.
func (p *Proxy) lookAtRows(ctx context.Context, asking *sync.WaitGroup) {
	for _, s := range p.routing.Load().services {
		for _, u := range s.rows {
			if t := &u.throttle; !t.asking.Load() && s.due(u) {
				t.asking.Store(true)
				asking.Go(func() {
					defer t.asking.Store(false)
					p.adjust(ctx, s, u)
				})
			}
		}
	}
}

// due says whether a row is to be asked now. One that can not be has all its room.
func (s *service) due(u *upstream) bool {
	if !s.throttles(u) {
		u.setRoom(u.limit)
		return false
	}
	piles := u.throttle.piles(uint64(u.inFlight()), u.stats.count())
	return (piles || u.throttled()) && time.Since(u.throttle.asked) >= throttleInterval
}

// adjust gives a row the room that its health calls for. Whether the answer is a good one is the
// leader's to judge.
func (p *Proxy) adjust(ctx context.Context, s *service, u *upstream) {
	t, inFlight, free := &u.throttle, uint64(u.inFlight()), !u.throttled()
	if free { // or it would have work for many seconds when it is known to be late
		u.setRoom(min(u.limit, inFlight+max(pile, inFlight/4)))
	}
	path, host := s.healthOf(u)
	t.asked = time.Now()
	p.healthy(ctx, u, path, host, s.HealthTimeout)
	now, was := time.Now(), u.room()
	share := float64(now.Sub(t.asked)) / float64(s.HealthTimeout)
	room := t.next(was, u.limit, inFlight, share, now)
	if free && share < 1 && (share < atOnce || s.line.waiting.Load() == 0) {
		room = u.limit
	}
	if room < u.limit {
		s.line.throttledAt.Store(&now)
	}
	u.setRoom(room)
	for range min(int64(room)-int64(was), s.line.waiting.Load()) {
		s.line.settled()
	}
	switch {
	case room < was && !t.logged:
		t.logged = true
		p.cfg.Logger.Warn("container throttled", "service", s.Name, "number", u.Number, "reason", "requests pile up on it, and its health check is late")
	case room == u.limit && t.logged:
		t.logged = false
		p.cfg.Logger.Info("container is throttled no more", "service", s.Name, "number", u.Number)
	}
}

// throttles says whether it can be told when a row is late.
func (s *service) throttles(u *upstream) bool {
	path, _ := s.healthOf(u)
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

// ease has a new row begin with little room beside throttled ones: all who wait would fall on it.
func (s *service) ease(u *upstream) {
	if s.line.throttled() && s.throttles(u) {
		u.throttle.needed = time.Now()
		u.setRoom(min(u.limit, leastRoom))
	}
}

// throttled says whether a row of the service is, or was a moment ago.
func (l *line) throttled() bool {
	at := l.throttledAt.Load()
	return at != nil && time.Since(*at) < throttleRest
}

// waitsOn gives a request another hold while rows are throttled: it waits here for as long as it
// would have waited in a container, if its client does.
func (t *trip) waitsOn() bool {
	if t.service.throttledRows() == 0 {
		return false
	}
	if t.client != nil {
		if closed, reset := t.client.gone(); closed || reset {
			return false
		}
	}
	t.hold = time.Time{}
	return t.left() > 0
}
