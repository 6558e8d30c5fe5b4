package proxy

import (
	"net/http"
	"testing"
	"time"
)

// TestEjectedRowsAreTheLastResort checks that a full row is waited for, and that an ejected row is
// only used if no other is left.
func TestEjectedRowsAreTheLastResort(t *testing.T) {
	s := newThreeRowService()
	for _, u := range s.rows {
		u.limit = 1
	}
	pick := func(want int, name string, tried ...*upstream) *upstream {
		t.Helper()
		got := 0
		u := s.pick(0, tried, "", unlimited)
		if u != nil {
			got = u.Number
		}
		if got != want {
			t.Errorf("%s: row %d, want %d", name, got, want)
		}
		return u
	}
	one, two := s.rows[0], s.rows[1]
	one.eject(time.Now())
	pick(2, "the next one")
	three := pick(3, "the one after it")
	pick(0, "both are full")
	pick(0, "one is full, one has been tried", two)
	three.release()
	pick(3, "capacity is free again")
	two.drain()
	pick(1, "no other is left", three)
	pick(0, "it is full too", three)
	one.release()
	three.eject(time.Now())
	pick(1, "all have failed")
	one.release()
	one.ejectedUntil.Store(0)
	pick(1, "the ejection has expired")
	if one.state.Load()&stateEjected != 0 {
		t.Error("the row is still ejected")
	}
}

// TestEjectedRowServesWhenOthersAreFull checks that a request tries an ejected row before it is
// rejected.
func TestEjectedRowServesWhenOthersAreFull(t *testing.T) {
	onBothPaths(t, testEjectedRowServesWhenOthersAreFull)
}

func testEjectedRowServesWhenOthersAreFull(t *testing.T, via requestPath) {
	entered, release := make(chan struct{}), make(chan struct{})
	busy := startBackend(t, 1, func(_ http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut {
			close(entered)
			<-release
		}
	})
	p := via.startWithConfig(t, Config{MaxInFlight: 1, Hold: 100 * time.Millisecond}, untimedTable(busy, startBackend(t, 2, nil)))
	held := make(chan struct{})
	p.ejectFor(2, time.Minute)
	go func() {
		defer close(held)
		doRequest(t, "PUT", p.url+"/", "x")
	}()
	await(t, entered, "the request that fills the row")
	for range 3 {
		if resp, _ := doRequest(t, "POST", p.url+"/", "x"); resp.StatusCode != http.StatusOK {
			t.Errorf("status = %s, want 200 from the ejected row", resp.Status)
		}
	}
	close(release)
	await(t, held, "the blocked request to finish")
}

// ejectFor ejects a row for d.
func (p *testProxy) ejectFor(number int, d time.Duration) {
	for _, u := range p.routing.Load().services["acts"].rows {
		if u.Number == number {
			u.eject(time.Now().Add(d - ejectionTime))
		}
	}
}
