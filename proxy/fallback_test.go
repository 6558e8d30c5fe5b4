package proxy

import (
	"net/http"
	"sync/atomic"
	"testing"
	"time"
)

func TestFallbackRowIsPickedOnlyWhenNoOtherCanBe(t *testing.T) {
	s := newThreeRowService()
	s.fallbacks = 1
	one, two := s.rows[0], s.rows[1]
	want := func(number int, when string, turn uint64, tried ...*upstream) {
		t.Helper()
		got := 0
		if u := s.pick(turn, tried, "", unlimited); u != nil {
			got = u.Number
		}
		if got != number {
			t.Errorf("%s: picked row %d, want %d", when, got, number)
		}
	}
	for turn := range 6 {
		want(turn%2+1, "in turn", uint64(turn))
	}
	want(1, "one was tried", 1, two)
	want(3, "both were tried", 0, one, two)
	one.limit, two.limit = 1, 1
	want(0, "both are full, so the caller waits", 0)
	one.eject(time.Now().Add(time.Hour))
	two.eject(time.Now().Add(time.Hour))
	want(3, "both have failed", 0)
}

func TestFallbackFollowsTheTable(t *testing.T) {
	var served [2]atomic.Int64
	first := startBackend(t, 1, func(http.ResponseWriter, *http.Request) { served[0].Add(1) })
	second := startBackend(t, 2, func(http.ResponseWriter, *http.Request) { served[1].Add(1) })
	p := startWithConfig(t, Config{}, untimedTable(first, second))
	for _, c := range []struct{ fallback, serves [2]bool }{
		{[2]bool{true, false}, [2]bool{false, true}},
		{[2]bool{true, true}, [2]bool{true, true}},
		{[2]bool{false, true}, [2]bool{true, false}},
		{[2]bool{false, false}, [2]bool{true, true}},
	} {
		first.Fallback, second.Fallback = c.fallback[0], c.fallback[1]
		p.SetTable(untimedTable(first, second))
		for range 20 {
			if resp, _ := doRequest(t, "POST", p.url+"/", "x"); resp.StatusCode != http.StatusOK {
				t.Fatalf("fallback %v: status = %s, want 200", c.fallback, resp.Status)
			}
		}
		if got := [2]bool{served[0].Swap(0) > 0, served[1].Swap(0) > 0}; got != c.serves {
			t.Errorf("fallback %v: got requests = %v, want %v", c.fallback, got, c.serves)
		}
	}
}
