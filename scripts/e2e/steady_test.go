package e2e

import (
	"context"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"orch/scripts/testcluster"
)

// steady sends a request again that was lost while this machine held its clients up: a node
// that ends waits half a second for who has just connected or been answered, and no longer.
// What is lost at any other time stays lost.
type steady struct {
	*http.Transport
	fresh *http.Transport // for requests that want a connection of their own
	// posts keeps no connection long enough for a node that ends to close it: a request that
	// meets the close is lost, and net/http sends only a GET again.
	posts *http.Transport
	beat  atomic.Int64 // ns; the last sign that this process runs
	held  atomic.Int64 // ns; when it last went on after it was held up
	again atomic.Int64 // requests that were sent again
}

const (
	heldUp  = 250 * time.Millisecond // without a sign, where one is due each 10 ms
	heldFor = 2 * time.Second        // how long that may still be the reason
)

// steadily has the clients of a cluster be steady until the test ends.
func steadily(t *testing.T, ctx context.Context, c *testcluster.Cluster) *steady {
	s := &steady{Transport: c.HTTP.Transport.(*http.Transport), fresh: &http.Transport{DisableKeepAlives: true}}
	s.posts = &http.Transport{IdleConnTimeout: heldUp / 2}
	s.beat.Store(time.Now().UnixNano())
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
				s.sign()
			}
		}
	}()
	c.HTTP.Transport, c.HTTP.Timeout = s, time.Minute
	return s
}

func (s *steady) sign() {
	now := time.Now().UnixNano()
	if now-s.beat.Swap(now) > int64(heldUp) {
		s.held.Store(now)
	}
}

// RoundTrip implements http.RoundTripper.
func (s *steady) RoundTrip(r *http.Request) (*http.Response, error) {
	through := s.Transport
	if r.Close {
		through = s.fresh
	} else if r.Method == http.MethodPost {
		through = s.posts
	}
	resp, err := through.RoundTrip(r)
	s.sign() // who was held up together with the watch may be the first to go on
	if err == nil || r.Context().Err() != nil || time.Now().UnixNano()-s.held.Load() > int64(heldFor) {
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
	s.again.Add(1)
	return through.RoundTrip(again)
}
