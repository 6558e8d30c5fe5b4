package proxy

import (
	"errors"
	"net/http"
	"sync/atomic"
	"syscall"
)

// What may be sent again, and how often.

// sendState is how much of a request may have reached a row.
type sendState int

const (
	sentNothing sendState = iota // no byte of it
	sentMaybe                    // perhaps all of it
)

// handleFailure settles a try that ended with err, passes the row over for a moment and tells the
// leader. It returns nil where another row may have the request, else what the client is
// told. whole means that all of the request's body is still at hand.
func (t *requestState) handleFailure(u *upstream, err error, s sendState, replayable bool) error {
	t.releaseUpstream()
	if !isUpstreamFault(err) {
		return err
	}
	t.reportFailure(u, err)
	clientErr := err
	if s == sentMaybe {
		clientErr = errUpstreamClosed
	}
	if !mayRetry(t.method, s, replayable) || s == sentMaybe && !isNetworkUnreachable(err) && !t.allowResend() {
		return clientErr
	}
	t.prepareRetry(u, clientErr)
	return nil
}

// mayRetry is the one place that says whether another row may get a request: when
// nothing was sent, any method; after that only an idempotent one; and never when part
// of its body is gone.
func mayRetry(method string, s sendState, replayable bool) bool {
	return replayable && (s == sentNothing || isIdempotent(method))
}

// isUpstreamFault says whether err is surely the row's fault.
func isUpstreamFault(err error) bool {
	var r *localResponse
	var tooLarge *http.MaxBytesError
	return !errors.As(err, &r) && !errors.As(err, &tooLarge) && !errors.Is(err, errClientGone)
}

// isNetworkUnreachable says whether err speaks of the way to a row, not of its process: no container took
// what was sent.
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

// isSafeMethod says whether a request may be answered by another row after one has answered.
func isSafeMethod(method string) bool { return method == http.MethodGet || method == http.MethodHead }

// prepareRetry has the next row get the request, one of another node where there is one: what ended
// this row may have ended all of its node. tell is for the client if there is no other.
func (t *requestState) prepareRetry(u *upstream, clientErr error) {
	t.releaseUpstream()
	t.avoidNode, t.lastErr = u.Node, clientErr
	t.proxy.metrics.retries.Add(1)
}

// allowResend says whether a request may go on that a container has taken and not answered: only
// once, for it may be what ends them, and within the budget of this node.
func (t *requestState) allowResend() bool {
	if t.delivered {
		return false
	}
	t.delivered = true
	if !t.proxy.retryBudget.spend() {
		t.proxy.metrics.countLimit(limitRetry)
		return false
	}
	return true
}

// retryBudget bounds the requests that are sent again after a container took them, or an overload
// would double itself: one in responsesPerRetry of those answered lately, and minRetriesPerSecond a second.
type retryBudget struct{ tokens atomic.Int64 }

const (
	responsesPerRetry   = 5
	minRetriesPerSecond = 10
	retryBurstSeconds   = 10 // seconds' worth that is kept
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

// refill is called each second, with the requests answered in it. What is spent meanwhile may
// be forgotten.
func (b *retryBudget) refill(responses uint64) {
	gain := int64(responses/responsesPerRetry) + minRetriesPerSecond
	b.tokens.Store(min(b.tokens.Load()+gain, gain*retryBurstSeconds))
}
