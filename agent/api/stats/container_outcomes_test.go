package stats

import (
	"maps"
	"testing"
)

func TestRecentOutcomesCoverTheWindowByContainer(t *testing.T) {
	r := newTestRecorder()
	r.in.Responses = []Responses{
		{Container: Container{"web", 1}, Latency: Histogram{4: 75}, Abandoned: 1, LongPolls: 5},
		{Container: Container{"web", 2}, Latency: Histogram{4: 25}},
	}
	r.advance(600)

	began, bad := r.second, &r.in.Responses[1]
	bad.Abandoned = 20
	bad.Errors, bad.ExcusedErrors = 3, 1
	r.advance(30)

	got := r.RecentOutcomes("web", 0)
	want := map[int]ContainerOutcomes{1: {Abandoned: 120, LongPolls: 600}, 2: {Failed: 60, Abandoned: 600}}
	if !maps.Equal(got.Containers, want) || got.Abandoned != (RecentProblems{720, began}) {
		t.Errorf("outcomes = %+v, want %+v since %d", got, want, began)
	}

	r.in.Services["web"] = Replicas{}
	r.advance(120)
	if kept := r.services["web"].outcomes; len(kept) != 0 {
		t.Errorf("outcomes two minutes after a stop = %+v, want none", kept)
	}
}

func TestOnlyFailuresAfterALongWaitAreTimeouts(t *testing.T) {
	r := newTestRecorder()
	r.in.Responses = []Responses{
		{Container: Container{"web", 1}, Latency: Histogram{4: 10}, Errors: 3, FailedMillis: 3 * 200},
		{Container: Container{"web", 2}, Latency: Histogram{4: 10}, Errors: 2, FailedMillis: 2 * 30_000},
	}
	r.advance(600)

	if got := r.RecentOutcomes("web", 0).TimedOut; got != 2*120 {
		t.Errorf("timeouts = %d, want the 240 of the second container", got)
	}
}
