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
	addr       string // a row with a different address is a different upstream
	direct     bool
	node       string // an address may pass to another node
}

// upstream is one generation of a row and its in-flight requests. It outlives the tables that list
// it.
type upstream struct {
	Row
	service string
	limit   uint64 // Config.MaxInFlight
	stats   *rowStats
	build   atomic.Pointer[buildStats] // nil unless the service has CountBuilds
	idle    idlePool
	reuse   reuseState
	health  sharedProbe[healthResult]
	port    sharedProbe[bool]
	listens atomic.Bool // see isNotListening

	late    atomic.Pointer[atomic.Int64] // see headerWait
	history attemptHistory               // of all requests
	byKind  [contentKinds]attemptHistory
	skip    skipState
	reach   reachability
	streams atomic.Int64 // see beginStream
	// assetTurn spreads the requests for files that this row lacks over the rows of other builds.
	assetTurn atomic.Uint64

	_ [64]byte // state is written by every request, so it has its own cache line
	// state holds the number of claimed slots in its low bits, then the number of those that count for
	// Service.MaxInFlight, and then stateDrained, stateEjected and stateSkipped. A claim is one compare-and-swap.
	// A failed claim must not change state, because that could make another claim fail.
	state atomic.Uint64
	_     [64]byte
	// ejectedUntil is when the ejection ends, in Unix nanoseconds.
	ejectedUntil atomic.Int64
}

const (
	stateDrained = 1 << 63
	stateEjected = 1 << 62
	stateSkipped = 1 << 61
	oneLimited   = 1 << 30
	countsMask   = stateSkipped - 1
	slotsMask    = oneLimited - 1
)

// claim reserves a slot for a request, unless the row is unavailable or full. Unless maxInFlight is
// unlimited, the request also counts for that limit, until releaseLimited is called.
func (u *upstream) claim(maxInFlight uint64) bool { return u.claimDespite(0, maxInFlight) }

// claimDespite is like claim, but ignores the given flags of state.
func (u *upstream) claimDespite(flags, maxInFlight uint64) bool {
	added := uint64(1)
	if maxInFlight != unlimited {
		added += oneLimited
	}

	for {
		state := u.state.Load()
		if !u.admits(state&^flags, maxInFlight) {
			return false
		}
		if u.state.CompareAndSwap(state, state+added) {
			return true
		}
	}
}

func (u *upstream) admits(state, maxInFlight uint64) bool {
	if state > countsMask || state&slotsMask >= u.limit {
		return false
	}
	return maxInFlight == unlimited || state/oneLimited < maxInFlight
}

func (u *upstream) releaseLimited() { u.state.Add(^uint64(oneLimited - 1)) }

func (u *upstream) release() { u.state.Add(^uint64(0)) }

func (u *upstream) drain() { u.state.Or(stateDrained) }

// restore clears the draining flag, for a row that has returned to rotation in the same generation.
// It is never called for a row that the table marks as draining.
func (u *upstream) restore() { u.state.And(^uint64(stateDrained)) }

// isAvailable reports whether the row is neither draining, ejected nor skipped.
func (u *upstream) isAvailable() bool { return u.state.Load() <= countsMask }

func (u *upstream) isDraining() bool { return u.state.Load()&stateDrained != 0 }

func (u *upstream) isSkipped() bool { return u.state.Load()&stateSkipped != 0 }

// hasCapacity reports whether a claim would succeed.
func (u *upstream) hasCapacity(maxInFlight uint64) bool { return u.admits(u.state.Load(), maxInFlight) }

func (u *upstream) claimedSlots() uint64 { return u.state.Load() & slotsMask }

// inFlight counts requests and streams.
func (u *upstream) inFlight() int { return int(u.claimedSlots()) + int(u.streams.Load()) }

// eject takes the row out of rotation for ejectionTime. It returns false if it was already ejected.
func (u *upstream) eject(now time.Time) bool {
	u.ejectedUntil.Store(now.Add(ejectionTime).UnixNano())
	return u.state.Or(stateEjected)&stateEjected == 0
}

// readmit ends an ejection that has expired, unless the row is unreachable.
func (u *upstream) readmit(now time.Time) {
	if u.state.Load()&stateEjected != 0 && u.ejectedUntil.Load() <= now.UnixNano() && !u.isUnreachable() {
		u.state.And(^uint64(stateEjected))
	}
}

// ejectionTime is how long this proxy skips a row that failed. It covers two of the leader's health
// checks, so that the leader's verdict reaches the table first.
const ejectionTime = 2 * time.Second

// sharedProbe holds the result of this proxy's last check of a row. Requests that fail
// together share one check, which starts after all of them have failed.
type sharedProbe[T any] struct {
	mu        sync.Mutex
	startedAt time.Time
	result    T
}

// check returns the result of a probe that started no earlier than the call.
func (p *sharedProbe[T]) check(probe func() T) T {
	start := time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.startedAt.Before(start) {
		p.startedAt = time.Now()
		p.result = probe()
	}
	return p.result
}
