package stats

import (
	"maps"
	"testing"
)

func TestContainerRequestsCoverTwoMinutes(t *testing.T) {
	r := newTestRecorder()
	web2 := Container{"web", 2}
	want := func(when string, want map[Container]uint64) {
		t.Helper()
		got := map[Container]uint64{}
		for _, c := range r.Report(Query{Current: true, From: r.second - 5, Step: 5}).Containers {
			got[c.Container] = c.Requests
		}
		if !maps.Equal(got, want) {
			t.Errorf("requests %s = %v, want %v", when, got, want)
		}
	}

	r.advance(600)
	want("after ten minutes", map[Container]uint64{web1: 360})

	r.in.Responses = []Responses{{Container: web2, Latency: Histogram{1}}}
	r.advance(119)
	want("of an idle container", map[Container]uint64{web1: 3, web2: 119})

	r.advance(1)
	want("once it has been idle for two minutes", map[Container]uint64{web2: 120})

	r.second += 120
	want("after a stall", map[Container]uint64{})
}
