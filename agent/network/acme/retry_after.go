package acme

import (
	"fmt"
	"net/http"
	"sync"
	"time"

	"orch/agent/lib/backoff"
)

const (
	// maxInlineWait is the longest Retry-After to wait for within a call. A longer one fails the
	// call with a RateLimitError, so that the caller can store the time.
	maxInlineWait = 10 * time.Second
	// maxRetryAfter keeps a bad header from stopping renewals permanently. Let's Encrypt's longest
	// rate limit lasts a week.
	maxRetryAfter = 7 * 24 * time.Hour
)

// retryAfter returns the delay that a 429 or 503 response asks for, or 0.
func retryAfter(r *http.Response, now time.Time) time.Duration {
	if r == nil {
		return 0
	}
	if r.StatusCode != http.StatusTooManyRequests && r.StatusCode != http.StatusServiceUnavailable {
		return 0
	}
	delay, _ := backoff.ParseRetryAfter(r.Header.Get("Retry-After"), now, maxRetryAfter)
	return delay
}

// pacedTransport sends no request before the server's last Retry-After has passed. It sits below
// the ACME library because that ignores the failure of some requests, such as the account lookup.
type pacedTransport struct {
	next http.RoundTripper

	mu     sync.Mutex
	until  time.Time
	status int // of the response that set until
}

// RoundTrip implements http.RoundTripper.
func (t *pacedTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	if err := t.wait(req); err != nil {
		if req.Body != nil {
			req.Body.Close()
		}
		return nil, err
	}
	resp, err := t.next.RoundTrip(req)
	if delay := retryAfter(resp, time.Now()); delay > 0 {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.until, t.status = time.Now().Add(delay), resp.StatusCode
	}
	return resp, err
}

func (t *pacedTransport) wait(req *http.Request) error {
	left, status := t.pending()
	if left <= 0 {
		return nil
	}
	if left > maxInlineWait {
		return fmt.Errorf("the server responded with %d %s", status, http.StatusText(status))
	}
	select {
	case <-time.After(left):
		return nil
	case <-req.Context().Done():
		return req.Context().Err()
	}
}

func (t *pacedTransport) pending() (left time.Duration, status int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return time.Until(t.until), t.status
}

// withDelay turns the error of a call into a RateLimitError if a Retry-After is still pending.
func (t *pacedTransport) withDelay(err error) error {
	left, status := t.pending()
	if err == nil || left <= 0 {
		return err
	}
	return &RateLimitError{
		Reason: fmt.Sprintf("%s (retry after %s)", err, left.Round(time.Second)),
		Wait:   left, Unavailable: status == http.StatusServiceUnavailable,
	}
}
