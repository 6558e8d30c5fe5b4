package stats

import (
	"math"
	"testing"
	"time"
)

func (r *testRecorder) wantRecent(t *testing.T, want RecentRequests) {
	t.Helper()
	if got := r.RecentCounts("web", 0).RecentRequests; got != want {
		t.Errorf("recent requests = %+v, want %+v", got, want)
	}
}

func TestRecentRequestsCoverTheWindowAndFindTheOnset(t *testing.T) {
	r := newTestRecorder()
	midnight, web := r.second, &r.in.Responses[0]
	web.Latency = Histogram{4: 100} // too many for one error to matter
	r.advance(600)
	web.Errors = 50
	r.advance(300)
	web.Slow = 10
	r.advance(30)
	r.wantRecent(t, RecentRequests{12000, RecentProblems{6000, midnight + 600}, RecentProblems{300, midnight + 900}})
	web.Errors, web.Slow = 0, 0
	r.advance(119)
	r.wantRecent(t, RecentRequests{12000, RecentProblems{50, midnight + 600}, RecentProblems{10, midnight + 900}})
	r.advance(1)
	r.wantRecent(t, RecentRequests{Requests: 12000})
	r.second += 1000 // a stall
	r.advance(1)
	r.wantRecent(t, RecentRequests{})
}

func TestOnsetIsExactAndOutlivesTheSeconds(t *testing.T) {
	r := newTestRecorder()
	web := &r.in.Responses[0]
	web.Latency = Histogram{4: 100}
	for range 2 { // the second outage has its own onset
		web.Errors = 1
		r.advance(217)
		began := r.second
		web.Errors = 100
		r.advance(1000)
		r.wantRecent(t, RecentRequests{Requests: 12000, Failed: RecentProblems{12000, began}})
	}
}

func TestRecentRequestsOmitTheErrorsOfAFirstStart(t *testing.T) {
	r := newTestRecorder()
	r.in.Responses[0].ExcusedErrors = 1
	r.advance(30)
	r.wantRecent(t, RecentRequests{Requests: 60})
}

func TestRecentRequestsOmitTheTimeOfAStop(t *testing.T) {
	r := newTestRecorder()
	r.in.Services["web"] = Replicas{}
	r.advance(180)
	r.wantRecent(t, RecentRequests{})
	r.in.Services["web"] = Replicas{0, 2}
	r.advance(10)
	r.wantRecent(t, RecentRequests{Requests: 30, Failed: RecentProblems{10, r.second - 10}})
}

func TestRecentRequestsCountWhileTheStateIsStale(t *testing.T) {
	r := newTestRecorder()
	r.in.Stale = true
	r.advance(300)
	r.wantRecent(t, RecentRequests{Requests: 360, Failed: RecentProblems{120, r.second - 300}})
}

func TestQuantileOfLongRequests(t *testing.T) {
	for bucket, want := range map[int]time.Duration{5: 12 * time.Second, 15: time.Minute, 20: LongestLatency} {
		var l Latencies
		long := &LongHistogram{}
		long[bucket] = 50
		l.Add(Sample{Latency: &Histogram{0: 50}})
		l.Add(Sample{Latency: &Histogram{16: 50}, Long: long})
		if got := l.Quantile(0.95); math.Abs(float64(got-want)) > 0.19*float64(want) {
			t.Errorf("p95 = %v, want %v within the width of a bucket", got, want)
		}
		if got := l.Quantile(0.5); got != firstBound {
			t.Errorf("p50 = %v, want %v", got, firstBound)
		}
	}
}

func TestOnsetIsWhenTheRequestsBegan(t *testing.T) {
	for _, failedAfter := range []int64{0, 30} { // a slow success does not date a quick failure
		r := newTestRecorder()
		ended := r.second
		r.in.Responses[0] = Responses{Container: web1, Latency: Histogram{4: 1, 16: 1}, Long: LongHistogram{11: 1},
			Errors: 1, Slow: 1, FailedMillis: uint32(failedAfter * 1000)}
		r.advance(200)
		r.wantRecent(t, RecentRequests{240, RecentProblems{120, ended - failedAfter}, RecentProblems{120, ended - 28}})
	}
}

func TestSingleEarlierFailureIsNotTheOnset(t *testing.T) {
	r := newTestRecorder()
	began, failure := r.second+10, r.in.Responses
	for range 11 {
		r.in.Responses = failure
		r.advance(1)
		r.in.Responses = nil
		r.advance(9)
	}
	r.wantRecent(t, RecentRequests{Requests: 33, Failed: RecentProblems{11, began}})
}
