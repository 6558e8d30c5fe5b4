package proxy

import (
	"cmp"
	"context"
	"math"
	"time"
)

// This file makes a request wait until row_choice.go can claim a row for it. It waits for capacity
// if all rows are full, as planned if a container is on its way, and otherwise for a new table.

// claimUpstream claims the row whose turn it is, or else one of the following rows. It waits if no
// row is in rotation or all are full. It does nothing if a row is claimed already.
func (rs *requestState) claimUpstream(ctx context.Context) error {
	for rs.upstream == nil {
		if err := rs.claimRow(ctx); err != nil {
			return err
		}
		if rs.isNotListening(ctx) {
			rs.releaseForRedial()
		}
	}
	return nil
}

// claimRow is one round of claimUpstream.
func (rs *requestState) claimRow(ctx context.Context) error {
	if rs.redial {
		if err := rs.waitForRedial(ctx); err != nil {
			return err
		}
	}

	if len(rs.tried) > 0 {
		rs.refresh()
	}

	for rs.upstream == nil && !rs.tryClaim(ctx) {
		if err := rs.waitForRow(ctx); err != nil {
			return err
		}
		rs.waitedUntil = time.Now()
		rs.rowWait = rs.waitedUntil.Sub(rs.start) - rs.upload.waited()
	}

	return nil
}

// waitForRow waits until it has claimed a row, or another claim may succeed.
func (rs *requestState) waitForRow(ctx context.Context) error {
	r := rs.proxy.routing.Load()
	if r != rs.routing { // the claim failed on an outdated table
		rs.refresh()
		return nil
	}

	if rs.hasUntried() {
		return rs.waitForCapacity(ctx)
	}

	if err := rs.checkPreviewWait(); err != nil {
		return err
	}
	if rs.service.Expected {
		return rs.waitForExpected(ctx)
	}
	if rs.service.Stopped {
		return errServiceStopped
	}

	if !rs.waitForNewTable(ctx, r) {
		return cmp.Or[error](rs.lastErr, errNoUpstream)
	}

	rs.refresh()
	return nil
}

// waitForCapacity waits until it has claimed a row, or there is none left to wait for.
func (rs *requestState) waitForCapacity(ctx context.Context) error {
	q := rs.service.queue
	afterPause := rs.plannedRemaining() > 0
	w := &waiter{afterPause: afterPause, limited: rs.maxInFlight() != unlimited}
	if !q.join(w) {
		if rs.tryClaimEjected() {
			return nil
		}
		return errQueueFull
	}

	if afterPause {
		defer rs.excludeWait(time.Now())
	}

	err := rs.waitInQueue(ctx, q, w)
	if err != nil && w.limited {
		rs.noteGiveUp()
	}

	q.leave(w)
	if rs.service.hasCapacity() {
		q.wakeFirst()
	}

	return err
}

// waitInQueue tries to claim a row whenever there may be capacity.
func (rs *requestState) waitInQueue(ctx context.Context, q *waitQueue, w *waiter) error {
	timeout := time.NewTimer(rs.maxQueueTime(w))
	defer timeout.Stop()
	poll := time.NewTicker(q.pollInterval())
	defer poll.Stop()

	for woken := false; ; {
		if w.limited {
			if err := rs.checkQueuedClient(); err != nil {
				return err
			}
		}

		rs.refresh()
		if rs.tryClaim(ctx) {
			return nil
		}
		if !rs.hasUntried() && (rs.service.Expected || w.limited) {
			return nil // the rows have left, and waitForRow decides how long to wait for another
		}
		if woken && rs.service.hasCapacity() {
			q.wakeNext(w)
		}

		woken = false
		select {
		case <-w.wakeup:
			woken = true
		case <-rs.routing.changed:
		case <-poll.C:
		case <-ctx.Done():
			if w.limited {
				return errClientGone
			}
			return errBusy
		case <-timeout.C:
			if !w.limited && rs.tryClaimEjected() { // a limited request has no time left for a response
				return nil
			}
			return errBusy
		}
	}
}

// maxQueueTime lets a limited request wait as long as it would have waited in a container. A request
// that has waited as planned keeps the rest of that time.
func (rs *requestState) maxQueueTime(w *waiter) time.Duration {
	var limit time.Duration
	switch {
	case !w.limited:
		limit = rs.holdRemaining()
	case rs.responseDeadline.IsZero():
		limit = math.MaxInt64
	default:
		limit = time.Until(rs.responseDeadline)
	}

	if w.afterPause {
		return max(limit, rs.plannedRemaining(), rs.proxy.cfg.Hold)
	}
	return limit
}

// waitForUntried reports whether there is an untried row, waiting for one until the hold deadline.
func (rs *requestState) waitForUntried(ctx context.Context) bool {
	for {
		r := rs.proxy.routing.Load()
		rs.refresh()
		if rs.hasUntried() {
			return true
		}
		if !rs.waitForNewTable(ctx, r) {
			return false
		}
	}
}

// waitForNewTable waits until r is replaced. It returns false if the hold deadline passes first.
func (rs *requestState) waitForNewTable(ctx context.Context, r *routingTable) bool {
	timeout := time.NewTimer(rs.holdRemaining())
	defer timeout.Stop()
	select {
	case <-r.changed:
		return true
	case <-timeout.C:
	case <-ctx.Done():
	}
	return false
}

// holdRemaining returns the remaining hold time, which starts on the first call.
func (rs *requestState) holdRemaining() time.Duration {
	if rs.holdDeadline.IsZero() {
		rs.holdDeadline = time.Now().Add(rs.proxy.cfg.Hold)
		if !rs.responseDeadline.IsZero() && rs.responseDeadline.Before(rs.holdDeadline) {
			rs.holdDeadline = rs.responseDeadline
		}
	}
	return time.Until(rs.holdDeadline)
}

// While a service is Expected, its requests and new connections wait for up to PlannedHold instead
// of Hold. They claim no row meanwhile, so drains do not wait for them, and their bodies stay unread.

// clientCheckInterval is the time between checks of whether a waiting client is still connected.
const clientCheckInterval = 250 * time.Millisecond

// waitForExpected waits until the service has an untried row or is no longer Expected.
func (rs *requestState) waitForExpected(ctx context.Context) error {
	defer rs.leavePlannedQueue()
	for rs.service.Expected && !rs.hasUntried() {
		if err := rs.checkPreviewWait(); err != nil {
			return err
		}
		if err := rs.waitAsPlanned(ctx, clientCheckInterval); err != nil {
			return err
		}
		rs.refresh()
	}
	return nil
}

// waitAsPlanned waits until rs.routing is replaced, for at most interval. That time counts against
// neither Hold nor the service's timeout. The caller must call leavePlannedQueue after its last wait.
func (rs *requestState) waitAsPlanned(ctx context.Context, interval time.Duration) error {
	began := time.Now()
	if rs.plannedQueue == nil {
		rs.plannedQueue = rs.service.queue
		ofService, ofNode := rs.plannedQueue.planned.Add(1), rs.proxy.plannedWaiters.Add(1)
		if rs.plannedSince.IsZero() && (ofService > rs.plannedQueue.capacity || ofNode > rs.proxy.cfg.halfOfConns()) {
			return errPlannedQueueFull
		}
	}

	if rs.plannedSince.IsZero() {
		rs.plannedSince = began
	}

	if rs.plannedRemaining() <= 0 {
		return errPlannedHold
	}

	timer := time.NewTimer(min(interval, rs.plannedRemaining()))
	defer timer.Stop()

	select {
	case <-rs.routing.changed:
	case <-timer.C:
	case <-ctx.Done():
		return errClientGone
	}

	rs.excludeWait(began)
	return rs.checkWaitingClient()
}

// excludeWait restarts Hold, and extends the service's timeout by the time since began.
func (rs *requestState) excludeWait(began time.Time) {
	rs.holdDeadline = time.Time{}
	if !rs.responseDeadline.IsZero() {
		rs.responseDeadline = rs.responseDeadline.Add(time.Since(began))
	}
}

func (rs *requestState) leavePlannedQueue() {
	if q := rs.plannedQueue; q != nil {
		rs.plannedQueue = nil
		q.planned.Add(-1)
		rs.proxy.plannedWaiters.Add(-1)
	}
}

// plannedRemaining returns what is left of PlannedHold, or 0 if the request has not waited as planned.
func (rs *requestState) plannedRemaining() time.Duration {
	if rs.plannedSince.IsZero() {
		return 0
	}
	return max(rs.proxy.cfg.PlannedHold, rs.proxy.cfg.Hold) - time.Since(rs.plannedSince)
}

// checkWaitingClient returns an error if the client has left. One that has only closed its sending
// side looks the same, so it still gets Hold, or HalfCloseTimeout over plain TCP, where that is common.
func (rs *requestState) checkWaitingClient() error {
	if rs.client == nil {
		return nil
	}
	patience := rs.proxy.cfg.Hold
	if rs.client.detached.Load() {
		patience = rs.proxy.cfg.HalfCloseTimeout
	}
	switch closed, reset := rs.client.peerState(); {
	case reset:
		return errClientGone
	case closed && time.Since(rs.plannedSince) >= patience:
		return errWaiterClosed
	}
	return nil
}
