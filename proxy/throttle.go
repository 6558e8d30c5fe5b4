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
	// throttleInterval is between two looks at the rows: a third of the usual health.timeout.
	throttleInterval = 250 * time.Millisecond
	// pile is how many more requests than a row is known to bear are worth a question.
	pile = 16
	// leastRoom is what a throttled row still gets at a time, so that it never waits for work.
	leastRoom = 2
	// throttleRest is how long a throttle outlasts the need for it: longer than a relaunch.
	throttleRest = 5 * time.Second
)

// throttle is what is known of how much a row bears. It is the sweep's, but while asking is set.
type throttle struct {
	asking   atomic.Bool
	answered uint64    // by the row, at the last look
	borne    uint64    // in flight while its health was in time
	needed   time.Time // when it was last late, or nearly full
}

// piles says whether more is in flight than the row has borne, or has answered since the last look.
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
	t.borne = inFlight
	if inFlight < room/2 {
		if now.Sub(t.needed) >= throttleRest {
			return most
		}
		return room
	}
	t.needed = now
	room = max(room, inFlight) // what lasts and costs nothing, such as WebSockets, takes no room
	switch {
	case share < 0.05:
		room += room/2 + 1
	case share < 0.5:
		room += room/8 + 1
	default:
		room++
	}
	return min(most, room)
}

// lookAtRows asks the rows on which requests pile up, and those that are throttled.
func (p *Proxy) lookAtRows(ctx context.Context, asking *sync.WaitGroup) {
	for _, s := range p.routing.Load().services {
		for _, u := range s.rows {
			switch t := &u.throttle; {
			case t.asking.Load():
			case !s.throttles(u):
				u.setRoom(u.limit)
			case t.piles(uint64(u.inFlight()), u.stats.count()) || u.throttled():
				t.asking.Store(true)
				asking.Go(func() {
					defer t.asking.Store(false)
					p.adjust(ctx, s, u)
				})
			}
		}
	}
}

// adjust gives a row the room that its health calls for. Whether the answer is a good one is the
// leader's to judge.
func (p *Proxy) adjust(ctx context.Context, s *service, u *upstream) {
	path, host := s.healthOf(u)
	began, inFlight := time.Now(), u.inFlight()
	p.healthy(ctx, u, path, host, s.HealthTimeout)
	now, was := time.Now(), u.room()
	room := u.throttle.next(was, u.limit, uint64(inFlight), float64(now.Sub(began))/float64(s.HealthTimeout), now)
	if room < u.limit {
		s.line.throttledAt.Store(&now)
	}
	u.setRoom(room)
	for n := was; n < room; n++ {
		s.line.settled()
	}
	switch {
	case was == u.limit && room < was:
		p.cfg.Logger.Warn("container throttled", "service", s.Name, "number", u.Number, "reason", "requests pile up on it, and its health check is late")
	case room == u.limit && room > was:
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
