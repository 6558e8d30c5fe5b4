package proxy

import (
	"sync"
	"sync/atomic"
	"time"
)

type rowKey struct {
	service    string
	number     int
	generation uint64
	addr       string // a row that is dialed elsewhere is another upstream
	direct     bool
}

// upstream is one generation of a row, and what is in flight on it. It outlives the
// tables that name it.
type upstream struct {
	Row
	service string
	limit   uint64 // most requests in flight
	stats   *rowStats
	idle    idlePool
	health  sharedProbe
	// withheld is the part of limit that the throttle takes.
	withheld atomic.Uint64
	throttle throttleState

	_ [64]byte // state is written by every request: a cache line of its own
	// state is the number of requests in flight, with the flags drained and ejected
	// above it: a claim is one comparison and one exchange, since a flag alone exceeds
	// every limit. A claim that fails leaves no trace: another's could fail by it.
	state atomic.Uint64
	_     [64]byte
	// ejectedUntil is when an ejection ends, in ns since the epoch.
	ejectedUntil atomic.Int64
}

const (
	stateDrained = 1 << 63
	stateEjected = 1 << 62
	inFlightMask = stateEjected - 1 // the bits that count
)

// claim counts a request in, unless the row drains, is ejected or is full.
func (u *upstream) claim() bool {
	for {
		was := u.state.Load()
		if was >= u.capacity() {
			return false
		}
		if u.state.CompareAndSwap(was, was+1) {
			return true
		}
	}
}

// claimEjected counts a request in on a row that may be ejected.
func (u *upstream) claimEjected() bool {
	for {
		was := u.state.Load()
		if was&^stateEjected >= u.capacity() {
			return false
		}
		if u.state.CompareAndSwap(was, was+1) {
			return true
		}
	}
}

// capacity is how many requests may be in flight now.
func (u *upstream) capacity() uint64 { return u.limit - u.withheld.Load() }

func (u *upstream) setCapacity(n uint64) { u.withheld.Store(u.limit - n) }

func (u *upstream) throttled() bool { return u.withheld.Load() > 0 }

func (u *upstream) release() { u.state.Add(^uint64(0)) }

func (u *upstream) drain() { u.state.Or(stateDrained) }

// restore lets a row be picked again: one that was out of rotation and is back in the
// same generation. A row that is to drain never comes back so: its table says so first.
func (u *upstream) restore() { u.state.And(^uint64(stateDrained)) }

func (u *upstream) inFlight() int { return int(u.state.Load() & inFlightMask) }

// eject passes the row over for a moment; false when it already was.
func (u *upstream) eject(now time.Time) bool {
	u.ejectedUntil.Store(now.Add(ejectionTime).UnixNano())
	return u.state.Or(stateEjected)&stateEjected == 0
}

// readmit ends an ejection whose time is over.
func (u *upstream) readmit(now time.Time) {
	if u.state.Load()&stateEjected != 0 && u.ejectedUntil.Load() <= now.UnixNano() {
		u.state.And(^uint64(stateEjected))
	}
}

// ejectionTime is how long a row that failed is passed over here: two of the leader's
// polls, so that its verdict is in the table before.
const ejectionTime = 2 * time.Second

// pick claims a row for turn: the (turn mod n)-th, or the next one after it that may
// be tried. A row that was ejected is taken only where no other is left, so that the last
// one in rotation is never given up; where another is only full, its room is waited for.
// Those on the node to avoid come after the others, and fallback rows after those.
func (s *service) pick(turn uint64, tried []*upstream, avoid string) *upstream {
	if len(s.rows) == 0 {
		return nil
	}
	n := uint64(len(s.rows) - s.fallbacks)
	if u := s.rows[turn%n]; len(tried) == 0 && u.claim() {
		return u
	}
	for _, rows := range [...][]*upstream{s.rows[:n], s.rows[n:]} {
		if u, full := claimNext(rows, turn, tried, avoid); u != nil || full {
			return u
		}
	}
	return s.pickEjected(turn, tried)
}

// claimNext claims the first of rows, counted from turn, that has not been tried and is not
// ejected. If there is none, full reports whether one of them only lacks room.
func claimNext(rows []*upstream, turn uint64, tried []*upstream, avoid string) (claimed *upstream, full bool) {
	n, now := uint64(len(rows)), time.Now()
	for _, avoided := range [...]bool{false, true} {
		for i := range n {
			u := rows[(turn+i)%n]
			if contains(tried, u) || avoided != (avoid != "" && u.Node == avoid) {
				continue
			}
			u.readmit(now)
			if u.claim() {
				return u, false
			}
			full = full || u.state.Load()&(stateDrained|stateEjected) == 0
		}
	}
	return nil, full
}

// pickEjected claims a row that was passed over.
func (s *service) pickEjected(turn uint64, tried []*upstream) *upstream {
	n := uint64(len(s.rows))
	for i := range n {
		u := s.rows[(turn+i)%n]
		if !contains(tried, u) && u.claimEjected() {
			return u
		}
	}
	return nil
}

func contains(list []*upstream, u *upstream) bool {
	for _, x := range list {
		if x == u {
			return true
		}
	}
	return false
}

// sharedProbe is what this proxy last heard from a row's health API. Requests that fail
// together share one question, which was asked after all of them had failed.
type sharedProbe struct {
	mu        sync.Mutex
	startedAt time.Time
	healthy   bool
}

// check returns whether the row is healthy, by a question that began no earlier than
// the call.
func (o *sharedProbe) check(probe func() bool) bool {
	start := time.Now()
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.startedAt.Before(start) {
		o.startedAt = time.Now()
		o.healthy = probe()
	}
	return o.healthy
}
