package proxy

import (
	"context"
	"errors"
	"os"
	"syscall"
	"time"
)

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
		// Half of the node's connections are left for the services that serve.
		if rs.plannedSince.IsZero() && (ofService > rs.plannedQueue.capacity || ofNode > int64(rs.proxy.cfg.MaxConns+1)/2) {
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
// side looks the same, so it still gets Hold, or GoneAfter over plain TCP, where that is common.
func (rs *requestState) checkWaitingClient() error {
	if rs.client == nil {
		return nil
	}
	patience := rs.proxy.cfg.Hold
	if rs.client.detached.Load() {
		patience = rs.proxy.cfg.GoneAfter
	}
	switch closed, reset := rs.client.peerState(); {
	case reset:
		return errClientGone
	case closed && time.Since(rs.plannedSince) >= patience:
		return errWaiterClosed
	}
	return nil
}

// mayRedial reports whether to try the same row again after err, without blaming it. All waiting
// requests connect at once, which can overflow the listen backlog of a container that works well.
func (rs *requestState) mayRedial(err error) bool {
	if errors.Is(err, errDialTimeout) && rs.plannedRemaining() > 0 {
		return true
	}
	return errors.Is(err, syscall.ECONNREFUSED) && rs.service.mayBeStarting()
}

// releaseForRedial gives up the claimed row, which may be tried again after a delay.
func (rs *requestState) releaseForRedial() {
	rs.releaseUpstream()
	rs.tried, rs.redial = rs.tried[:len(rs.tried)-1], true
}

// minOpenTime is how long a connection through Docker's own proxy must stay open to have reached the container.
const minOpenTime = 250 * time.Millisecond

// isNotListening reports whether the claimed row may still be starting, and its port is closed. Docker's own
// proxy accepts on a published port before it knows that, and a request that was sent to it cannot be repeated.
func (rs *requestState) isNotListening(ctx context.Context) bool {
	u := rs.upstream
	if !rs.service.Unchecked || u.Direct || u.listens.Load() || !rs.service.mayBeStarting() {
		return false
	}

	return !u.health.check(func() bool {
		if u.listens.Load() {
			return true
		}

		conn, err := rs.proxy.connect(ctx, "tcp", u.Addr)
		if err != nil {
			return true // the request's own attempt fails before it sends anything
		}
		defer conn.Close()

		conn.SetReadDeadline(time.Now().Add(minOpenTime))
		_, err = conn.Read(make([]byte, 1))
		u.listens.Store(err == nil || errors.Is(err, os.ErrDeadlineExceeded))
		return u.listens.Load()
	})
}

// waitForRedial delays the attempt that mayRedial has allowed.
func (rs *requestState) waitForRedial(ctx context.Context) error {
	defer rs.leavePlannedQueue()
	defer rs.refresh()
	rs.redial = false
	if err := rs.checkPreviewWait(); err != nil {
		return err
	}
	return rs.waitAsPlanned(ctx, rs.redialInterval())
}

// redialInterval grows with the number of waiters, to limit their attempts to a few thousand a second.
func (rs *requestState) redialInterval() time.Duration {
	const waitersPerStep = 256
	return targetRetryInterval * time.Duration(1+rs.service.queue.planned.Load()/waitersPerStep)
}

// notePauseEnd records when a service without a health check got the container that was Expected.
// previous may be nil.
func (s *service) notePauseEnd(previous *service, plannedHold time.Duration) {
	switch {
	case previous == nil || !s.Unchecked || len(s.rows) == 0:
	case previous.Expected:
		s.startingUntil = time.Now().Add(plannedHold)
	default:
		s.startingUntil = previous.startingUntil
	}
}

// mayBeStarting reports whether a closed port may only mean that the container is not listening yet.
func (s *service) mayBeStarting() bool { return time.Now().Before(s.startingUntil) }

// closedPortPolicy says what happens if a port is closed outside a planned pause.
type closedPortPolicy uint8

const (
	failIfClosed closedPortPolicy = iota
	retryIfClosed
)

// waitToRedial waits between two attempts to connect to a target or a replica, the last of which
// failed with err. It returns the error for the client once the wait is over.
func (rs *requestState) waitToRedial(ctx context.Context, err error, expected bool, policy closedPortPolicy) error {
	isPlannedPause := expected || (errors.Is(err, ErrPortClosed) && rs.service.mayBeStarting())
	if isPlannedPause {
		return rs.waitAsPlanned(ctx, rs.redialInterval())
	}
	if errors.Is(err, ErrPortClosed) && policy == failIfClosed && rs.plannedSince.IsZero() {
		return err
	}

	left := rs.holdRemaining()
	if err == errBusy || errors.Is(err, errDialTimeout) {
		left = max(left, rs.plannedRemaining())
	}
	if left <= 0 {
		return err
	}

	select {
	case <-rs.routing.changed:
	case <-time.After(min(left, targetRetryInterval)):
	case <-ctx.Done():
		return errClientGone
	}

	return nil
}
