package proxy

import (
	"errors"
	"net/http"
	"sync/atomic"
	"syscall"
)

// This file decides which requests may be retried, and how often.

// sendState says how much of a request may have reached a row.
type sendState int

const (
	sentNothing sendState = iota // no bytes
	sentMaybe                    // possibly all of it
)

// handleFailure releases a failed attempt. If the row is at fault, it is ejected and reported to
// the leader. The result is nil if the request may be retried on another row, and otherwise the
// error for the client. replayable means that the whole request body is still available.
func (rs *requestState) handleFailure(u *upstream, err error, s sendState, replayable bool) error {
	if s == sentNothing && replayable && rs.mayRedial(err) {
		rs.releaseForRedial()
		return nil
	}

	rs.countFailure(u, err, s)
	rs.noteFailedAttempt(err)
	rs.releaseUpstream()
	if !isUpstreamFault(err) {
		return err
	}

	rs.reportFailure(u, err)
	clientErr := err
	if s == sentMaybe {
		clientErr = closedWithoutResponse(err)
	}

	if !mayRetry(rs.method, s, replayable) {
		return clientErr
	}

	mayHaveArrived := s == sentMaybe && !isNetworkUnreachable(err)
	if mayHaveArrived && !rs.allowResend() {
		return clientErr
	}

	rs.prepareRetry(u, clientErr)
	return nil
}

// mayRetry decides whether another row may get a request that has got no response. Any method may be
// retried if nothing was sent, and otherwise only an idempotent one. A request whose body is partly
// consumed is never retried. For retries after a response, see afterServerError and asset.go.
func mayRetry(method string, s sendState, replayable bool) bool {
	return replayable && (s == sentNothing || isIdempotent(method))
}

// mayResendOnNewConn reports whether the same row may get a request again after a reused connection
// failed with err.
func mayResendOnNewConn(method string, err error) bool {
	if errors.Is(err, errStaleConn) {
		return true // nothing was sent
	}
	return isIdempotent(method) && !errors.Is(err, errResponseTimeout) && !errors.Is(err, errClientGone)
}

// isUpstreamFault reports whether err is certainly the row's fault.
func isUpstreamFault(err error) bool {
	var r *localResponse
	return !errors.As(err, &r) && !errors.Is(err, errClientGone)
}

// isNetworkUnreachable reports whether err comes from the network path rather than from the
// container, which means that no container received the request.
func isNetworkUnreachable(err error) bool {
	for _, target := range [...]error{syscall.EHOSTUNREACH, syscall.ENETUNREACH, syscall.ETIMEDOUT} {
		if errors.Is(err, target) {
			return true
		}
	}
	return false
}

func isIdempotent(method string) bool {
	switch method {
	case http.MethodGet, http.MethodHead, http.MethodPut, http.MethodDelete, http.MethodOptions, http.MethodTrace:
		return true
	}
	return false
}

// isSafeMethod reports whether a request may be retried even after a row has responded.
func isSafeMethod(method string) bool { return method == http.MethodGet || method == http.MethodHead }

// prepareRetry sets up an attempt on the next row. It prefers another node, because the failure may
// affect the whole node. clientErr is returned to the client if no other row is left.
func (rs *requestState) prepareRetry(u *upstream, clientErr error) {
	rs.releaseUpstream()
	rs.avoidNode, rs.lastErr = u.Node, clientErr
	rs.proxy.metrics.retries.Add(1)
}

// allowResend reports whether to resend a request that a container received but did not respond to.
// That happens at most once, because the request may be what crashes containers, and only within
// the node's retry budget.
func (rs *requestState) allowResend() bool {
	if rs.delivered {
		return false
	}
	rs.delivered = true
	if !rs.proxy.retryBudget.spend() {
		rs.proxy.metrics.countLimit(limitRetry)
		return false
	}
	return true
}

// retryBudget limits resends of requests that a container has already received, so that retries
// cannot double an overload. It allows one per responsesPerRetry recent responses, plus
// minRetriesPerSecond.
type retryBudget struct{ tokens atomic.Int64 }

const (
	responsesPerRetry   = 5
	minRetriesPerSecond = 10
	retryBurstSeconds   = 10 // seconds of unused budget that can accumulate
)

func (b *retryBudget) spend() bool {
	for {
		left := b.tokens.Load()
		if left <= 0 {
			return false
		}
		if b.tokens.CompareAndSwap(left, left-1) {
			return true
		}
	}
}

// refill is called every second with the number of responses in that second. It may overwrite a
// concurrent spend.
func (b *retryBudget) refill(responses uint64) {
	gain := int64(responses/responsesPerRetry) + minRetriesPerSecond
	b.tokens.Store(min(b.tokens.Load()+gain, gain*retryBurstSeconds))
}
