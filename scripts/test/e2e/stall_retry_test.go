package e2e

import (
	"context"
	"net/http"
	"sync/atomic"
	"testing"
	"time"
)

// stallRetryTransport retries a request that failed while this machine stalled the test process. A
// node that shuts down waits only half a second for a client that has just connected or received a
// response. Failures at any other time are not retried.
type stallRetryTransport struct {
	*http.Transport
	fresh *http.Transport // for requests that need a new connection
	// posts closes idle connections before a node that shuts down does. A request that races with
	// the node's close fails, and net/http retries only a GET.
	posts         *http.Transport
	lastHeartbeat atomic.Int64 // Unix ns; when this process was last seen running
	lastStall     atomic.Int64 // Unix ns; when the last stall ended
	retries       atomic.Int64
}

const (
	stallThreshold = 250 * time.Millisecond // gap between heartbeats, which are due every 10 ms
	stallWindow    = 2 * time.Second        // how long after a stall a failure is attributed to it
)

// retryAfterStalls installs a stallRetryTransport in a cluster's HTTP client until the test ends.
func retryAfterStalls(t *testing.T, ctx context.Context, c *cluster) *stallRetryTransport {
	s := &stallRetryTransport{Transport: c.HTTP.Transport.(*http.Transport), fresh: &http.Transport{DisableKeepAlives: true}}
	s.posts = &http.Transport{IdleConnTimeout: stallThreshold / 2}
	s.lastHeartbeat.Store(time.Now().UnixNano())
	done := make(chan struct{})
	ctx, stop := context.WithCancel(ctx)
	t.Cleanup(func() { stop(); <-done })
	go func() {
		defer close(done)
		tick := time.NewTicker(10 * time.Millisecond)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
				s.heartbeat()
			}
		}
	}()
	c.HTTP.Transport, c.HTTP.Timeout = s, time.Minute
	return s
}

func (s *stallRetryTransport) heartbeat() {
	now := time.Now().UnixNano()
	if now-s.lastHeartbeat.Swap(now) > int64(stallThreshold) {
		s.lastStall.Store(now)
	}
}

// RoundTrip implements http.RoundTripper.
func (s *stallRetryTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	transport := s.Transport
	if r.Close {
		transport = s.fresh
	} else if r.Method == http.MethodPost {
		transport = s.posts
	}
	resp, err := transport.RoundTrip(r)
	s.heartbeat() // after a stall, this goroutine may resume before the heartbeat goroutine
	if err == nil || r.Context().Err() != nil || time.Now().UnixNano()-s.lastStall.Load() > int64(stallWindow) {
		return resp, err
	}
	retry := r.Clone(r.Context())
	if r.GetBody != nil {
		body, berr := r.GetBody()
		if berr != nil {
			return nil, berr
		}
		retry.Body = body
	}
	s.retries.Add(1)
	return transport.RoundTrip(retry)
}
