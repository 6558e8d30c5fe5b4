package proxy

import (
	"context"
	"time"
)

// This file chooses the row for a request. If none can be claimed, row_wait.go waits for one.

// tryClaim takes the request's turn if it has none yet, and tries to claim a row.
func (rs *requestState) tryClaim(ctx context.Context) bool {
	if len(rs.service.rows) == 0 {
		return false
	}

	if u := rs.stickyRow(); u != nil {
		if !u.claim() { // wait for a full row, because another one lacks the session
			return false
		}
		rs.upstream = u
		rs.beginAttempt()
		return true
	}

	if rs.source == "" {
		rs.turn, rs.source = rs.service.turns.take(ctx, rs.service.turnMode)
	}
	if rs.upstream = rs.service.pick(rs.turn, rs.tried, rs.avoidNode); rs.upstream == nil {
		return false
	}

	rs.beginAttempt()
	return true
}

// tryClaimEjected claims an ejected row after the others have been full for the whole hold time.
// That is more likely to succeed than failing the request here.
func (rs *requestState) tryClaimEjected() bool {
	if rs.source == "" {
		return false
	}
	if rs.upstream = rs.service.pickEjected(rs.turn, rs.tried); rs.upstream == nil {
		return false
	}
	rs.beginAttempt()
	return true
}

// beginAttempt is called when a row has been claimed.
func (rs *requestState) beginAttempt() {
	rs.tried = append(rs.tried, rs.upstream)
	if rs.service.CountBuilds {
		rs.attemptStart = time.Now()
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
// come after the others, and fallback rows after those. An ejected row is only used if no other is
// left, so that the last row in rotation is never given up. If another row is merely full, pick
// returns nil so that the caller waits for it.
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
// ejected. If there is none, full reports whether one of them only lacks capacity.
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

// pickEjected claims an untried row even if it is ejected.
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
