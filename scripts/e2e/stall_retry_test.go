package e2e

import (
	"context"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"orch/scripts/testcluster"
)

// stallRetryTransport sends a request again that was lost while this machine held its clients up: a node
// that ends waits half a second for who has just connected or been answered, and no longer.
// What is lost at any other time stays lost.
type stallRetryTransport struct {
	*http.Transport
	fresh *http.Transport // for requests that want a connection of their own
	// posts keeps no connection long enough for a node that ends to close it: a request that
	// meets the close is lost, and net/http sends only a GET again.
	posts         *http.Transport
	lastHeartbeat atomic.Int64 // ns; the last sign that this process runs
	lastStall     atomic.Int64 // ns; when it last went on after it was held up
	retries       atomic.Int64 // requests that were sent again
}

const (
	stallThreshold = 250 * time.Millisecond // without a sign, where one is due each 10 ms
	stallWindow    = 2 * time.Second        // how long that may still be the reason
)

// retryAfterStalls has the clients of a cluster be steady until the test ends.
func retryAfterStalls(t *testing.T, ctx context.Context, c *testcluster.Cluster) *stallRetryTransport {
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
	through := s.Transport
	if r.Close {
		through = s.fresh
	} else if r.Method == http.MethodPost {
		through = s.posts
	}
	resp, err := through.RoundTrip(r)
	s.heartbeat() // who was held up together with the watch may be the first to go on
	if err == nil || r.Context().Err() != nil || time.Now().UnixNano()-s.lastStall.Load() > int64(stallWindow) {
		return resp, err
	}
	again := r.Clone(r.Context())
	if r.GetBody != nil {
		body, berr := r.GetBody()
		if berr != nil {
			return nil, berr
		}
		again.Body = body
	}
	s.retries.Add(1)
	return through.RoundTrip(again)
}
