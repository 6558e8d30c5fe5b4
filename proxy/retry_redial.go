package proxy

import (
	"context"
	"errors"
	"os"
	"syscall"
	"time"
)

// This file repeats connection attempts to a container that may be well.

// maxDials limits the connection attempts to the last row that a request can try.
const maxDials = 3

// openPatiently tries again after a timeout if no other row is left. Most requests open a connection, and the
// kernel would resend a lost SYN only after DialTimeout.
func (c *clientConn) openPatiently(u *upstream) (*upstreamConn, error) {
	state := &c.bufs.state
	for dials := 1; ; dials++ {
		rc, err := c.proxy.openUpstream(c.ctx, u)
		if !errors.Is(err, errDialTimeout) || dials == maxDials {
			return rc, err
		}

		state.refresh()
		if state.hasUntried() || state.holdRemaining() <= 0 {
			return nil, err
		}
	}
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

	return !u.port.check(func() bool {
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
