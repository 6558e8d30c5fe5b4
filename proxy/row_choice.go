package proxy

import (
	"context"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"orch/proxy/turns"
)

// This file chooses the row for a request. If none can be claimed, row_wait.go waits for one.

// balancer is the state of a service's balancing that outlives its tables.
type balancer struct {
	mu                sync.Mutex    // guards the rows' skipState
	buildTurn         atomic.Uint64 // see nextPeer
	streams           atomic.Int64  // open streams on all rows
	passedBusy        atomic.Uint64 // requests that passed over a busy row
	passedFailing     atomic.Uint64
	checksPausedUntil atomic.Int64 // Unix nanoseconds; see detectCrash
}

// setUpBalancing groups the rows of s that are compared with each other. previous may be nil.
func (p *Proxy) setUpBalancing(s, previous *service) {
	s.balancer = &balancer{}
	known := map[*upstream]bool{}
	if previous != nil {
		s.balancer = previous.balancer
		for _, u := range previous.rowsWithTurns() {
			known[u] = true
		}
	}

	for _, u := range s.rowsWithTurns() {
		if !known[u] {
			p.forgetFailedDials(u)
		}
	}

	if s.turnMode == turns.LeasedMode && !s.TCP {
		s.peers = map[uint64][]*upstream{}
		for _, u := range s.rowsWithTurns() {
			s.peers[u.Build] = append(s.peers[u.Build], u)
		}
	}

	for _, peers := range s.peers {
		if slices.ContainsFunc(peers, func(u *upstream) bool { return !known[u] }) {
			forgetLateRequests(peers)
		}
	}

	s.balancer.mu.Lock()
	defer s.balancer.mu.Unlock()
	p.updateSkips(s)
}

func (s *service) rowsWithTurns() []*upstream { return s.rows[:len(s.rows)-s.fallbacks] }

// hasCapacity reports whether a request that counts for MaxInFlight could claim a row.
func (s *service) hasCapacity() bool {
	return slices.ContainsFunc(s.rows, func(u *upstream) bool { return u.hasCapacity(uint64(s.MaxInFlight)) })
}

func (s *service) countRows(matches func(*upstream) bool) (n int) {
	for _, u := range s.rows {
		if matches(u) {
			n++
		}
	}
	return n
}

// tryClaim takes the request's turn if it has none yet, and tries to claim a row.
func (rs *requestState) tryClaim(ctx context.Context) bool {
	if len(rs.service.rows) == 0 {
		return false
	}

	if u := rs.stickyRow(); u != nil {
		if !rs.claimTrial(u) && !u.claimDespite(stateSkipped, rs.maxInFlight()) {
			return false // wait for a full row, because another one lacks the session
		}
		rs.upstream = u
		rs.beginAttempt()
		return true
	}

	if rs.source == "" {
		rs.turn, rs.source = rs.service.turns.Take(ctx, rs.service.turnMode)
		if rs.service.RotateRounds && rs.service.turnMode != turns.ExactMode {
			rs.turn = rotateRound(rs.turn, uint64(len(rs.service.rowsWithTurns())))
		}
		rs.upstream = rs.claimBalanced(ctx)
	}
	if rs.upstream == nil {
		rs.upstream = rs.service.pick(rs.turn, rs.excludedRows(), rs.avoidNode, rs.maxInFlight())
	}
	if rs.upstream == nil {
		return false
	}

	rs.beginAttempt()
	return true
}

// rotateRound exchanges a turn for another of the same round, so each of the rows keeps its share.
func rotateRound(turn, rows uint64) uint64 {
	const goldenRatio = 0x9e3779b97f4a7c15 // its multiples spread evenly, and have no short period

	round := turn / rows
	offset, _ := bits.Mul64(round*goldenRatio, rows)
	return round*rows + (turn+offset)%rows
}

// excludedRows returns the rows that the request has tried. Before its first attempt, a limited request excludes
// those that fail more than its own instead. A row that fails quickly is never full, so it would get all the excess.
func (rs *requestState) excludedRows() []*upstream {
	if len(rs.tried) > 0 || rs.maxInFlight() == unlimited {
		return rs.tried
	}

	rows := rs.service.rowsWithTurns()
	own := rows[rs.turn%uint64(len(rows))]
	if !own.isAvailable() {
		return nil
	}

	var excluded []*upstream
	for _, u := range rows {
		if u.failsMoreThan(own, pageRequest) {
			excluded = append(excluded, u)
		}
	}
	return excluded
}

// claimBalanced deals with a new turn whose row is busy or skipped. It returns nil to leave the choice to pick.
func (rs *requestState) claimBalanced(ctx context.Context) *upstream {
	s := rs.service
	rows := s.rowsWithTurns()
	u := rows[rs.turn%uint64(len(rows))]
	if u.isUnreachable() {
		return rs.claimPastUnreachable(ctx, u)
	}
	if !u.isSkipped() && u.lateRequests() == 0 {
		return nil
	}

	peers := s.peers[u.Build]
	if len(peers) < 2 || len(rs.tried) > 0 {
		return nil
	}

	if rs.claimTrial(u) {
		return u
	}

	maxLate := maxLateRequests(peers)
	if rs.skips(u) {
		s.balancer.passedFailing.Add(1)
		return rs.claimPeer(ctx, u, maxLate)
	}
	if u.lateRequests() > maxLate {
		if peer := rs.claimPeer(ctx, u, maxLate); peer != nil {
			s.balancer.passedBusy.Add(1)
			return peer
		}
	}

	if u.claimDespite(stateSkipped, rs.maxInFlight()) {
		return u
	}
	return nil
}

// claimPeer takes further turns until it has claimed a peer of passed that is not busy. Simply choosing
// the next row would double that row's load. A row that fails quickly is never busy, so failures count too.
func (rs *requestState) claimPeer(ctx context.Context, passed *upstream, maxLate int64) *upstream {
	peers := rs.service.peers[passed.Build]
	limit, kind := rs.maxInFlight(), rs.contentKind()
	isEligible := func(u *upstream) bool {
		return u.lateRequests() <= maxLate && u.hasCapacity(limit) && !u.failsMoreThan(passed, kind)
	}

	first := slices.IndexFunc(peers, isEligible)
	if first < 0 {
		return nil
	}

	for range peers {
		if u := rs.nextPeer(ctx, peers); isEligible(u) && u.claim(limit) {
			return u
		}
	}

	if u := peers[first]; u.claim(limit) { // other requests have taken its turns
		return u
	}

	return nil
}

// nextPeer takes the next turn among peers. During an update that turn is local, because using up the
// turns of another build would hide that build's faults.
func (rs *requestState) nextPeer(ctx context.Context, peers []*upstream) *upstream {
	s := rs.service
	if len(s.peers) > 1 {
		return peers[s.balancer.buildTurn.Add(1)%uint64(len(peers))]
	}

	rs.turn, rs.source = s.turns.Take(ctx, turns.LeasedMode)
	return peers[rs.turn%uint64(len(peers))]
}

// tryClaimEjected claims an ejected row after the others have been full for the whole hold time.
// That is more likely to succeed than failing the request here.
func (rs *requestState) tryClaimEjected() bool {
	if rs.source == "" {
		return false
	}

	rs.upstream = rs.service.pickDespite(stateEjected, rs.turn, rs.tried, rs.maxInFlight())
	if rs.upstream == nil {
		return false
	}

	rs.beginAttempt()
	return true
}

// beginAttempt is called when a row has been claimed.
func (rs *requestState) beginAttempt() {
	rs.tried = append(rs.tried, rs.upstream)
	rs.holdsLimit = rs.maxInFlight() != unlimited
	if rs.service.CountBuilds {
		rs.attemptStart = time.Now().Add(-rs.upload.waited()) // countAttempt subtracts the whole wait for the client
	}
}

// hasUntried reports whether a row in rotation has not been tried. If such a row could not be
// claimed, it is full, or the next table will show that it is draining.
func (rs *requestState) hasUntried() bool {
	for _, u := range rs.service.rows {
		if !contains(rs.tried, u) {
			return true
		}
	}
	return false
}

// pick claims the row at index turn mod n, or else the next eligible one. Rows on the node to avoid
// come after the others, and fallback rows after those. An ejected or skipped row is only used if no other is
// left, so that the last row in rotation is never given up. If another row is merely full, pick
// returns nil so that the caller waits for it.
func (s *service) pick(turn uint64, tried []*upstream, avoid string, maxInFlight uint64) *upstream {
	if len(s.rows) == 0 {
		return nil
	}
	n := uint64(len(s.rows) - s.fallbacks)
	if u := s.rows[turn%n]; len(tried) == 0 && u.claim(maxInFlight) {
		return u
	}
	for _, rows := range [...][]*upstream{s.rows[:n], s.rows[n:]} {
		if u, full := claimNext(rows, turn, tried, avoid, maxInFlight); u != nil || full {
			return u
		}
	}
	return s.pickDespite(stateEjected|stateSkipped, turn, tried, maxInFlight)
}

// claimNext claims the first of rows, counted from turn, that has not been tried and is
// available. If there is none, full reports whether one of them only lacks capacity.
func claimNext(
	rows []*upstream, turn uint64, tried []*upstream, avoid string, maxInFlight uint64,
) (claimed *upstream, full bool) {
	n, now := uint64(len(rows)), time.Now()
	for _, avoided := range [...]bool{false, true} {
		for i := range n {
			u := rows[(turn+i)%n]
			if contains(tried, u) || avoided != (avoid != "" && u.Node == avoid) {
				continue
			}
			u.readmit(now)
			if u.claim(maxInFlight) {
				return u, false
			}
			full = full || u.isAvailable()
		}
	}
	return nil, full
}

// pickDespite claims an untried row even if its state has one of flags.
func (s *service) pickDespite(flags, turn uint64, tried []*upstream, maxInFlight uint64) *upstream {
	n := uint64(len(s.rows))
	for i := range n {
		u := s.rows[(turn+i)%n]
		if !contains(tried, u) && u.claimDespite(flags, maxInFlight) {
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
