package stats

import (
	"math"
	"runtime"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"
)

var web1 = Container{"web", 1}

// testRecorder has a manual clock that starts at midnight. In each sample web/1 serves 3 requests.
type testRecorder struct {
	*Recorder
	second int64
	in     Reading
}

func newTestRecorder() *testRecorder {
	r := &testRecorder{second: 20000 * 86400, in: Reading{
		Services:  map[string]Replicas{"web": {2, 2}},
		Responses: []Responses{{Container: web1, Errors: 1, Latency: Histogram{4: 3}}},
	}}
	r.Recorder = NewRecorder("n1", func() int64 { return r.second * 1000 }, func() Reading { return r.in })
	return r
}

func (r *testRecorder) advance(seconds int) {
	for range seconds {
		r.second++
		r.sampleIfDue()
	}
}

func (r *testRecorder) history(span time.Duration) []Sample {
	return r.Report(HistoryQuery("web", r.second, span)).Points
}

// wantRequests takes -1 for a gap.
func wantRequests(t *testing.T, points []Sample, want ...int) {
	t.Helper()
	got := slices.Repeat([]int{-1}, len(points))
	for i, p := range points {
		if p.Seconds > 0 {
			got[i] = int(p.Latency.Count())
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("requests = %v, want %v", got, want)
	}
}

func TestHistoryCoversTheLastDay(t *testing.T) {
	r := newTestRecorder()
	r.advance(26 * 3600)
	wantRequests(t, r.history(MaxRange), slices.Repeat([]int{3 * 240}, 360)...)
	wantRequests(t, r.history(FineRange), slices.Repeat([]int{3}, 300)...)
	wantRequests(t, r.Report(Query{From: r.second - 25*3600, Step: 60, Points: 1}).Points, -1)
	r.advance(10)
	wantRequests(t, r.history(6*time.Minute), 180, 180, 180, 180, 180, 30)
}

func TestRequestsInFlightAddUpOverTime(t *testing.T) {
	r := newTestRecorder()
	r.advance(30)
	r.in.InFlight = map[string]int{"web": 4}
	r.second += 2 // a late sample stands for the seconds that it missed
	r.advance(28)

	for _, service := range []string{"web", ""} {
		got := r.Report(Query{Service: service, From: r.second - 60, Step: 60, Points: 1}).Points[0]
		if got.InFlightSeconds != 4*30 || !got.HasInFlight {
			t.Errorf("minute of %q = %+v, want 120 seconds in flight", service, got)
		}
	}
}

func TestGapsAreNotZeros(t *testing.T) {
	r := newTestRecorder()
	r.advance(1)
	wantRequests(t, r.history(2*time.Second), -1, 3)
	r.advance(1000)
	r.second += 2
	r.in.Responses = nil
	r.advance(2)
	wantRequests(t, r.history(5*time.Second), 3, -1, -1, 0, 0)
}

func TestRecordingContinuesAfterClockJumps(t *testing.T) {
	for _, jump := range []int64{-3600, 3600, 400 * 86400} {
		r := newTestRecorder()
		r.advance(1000)
		r.second += jump
		r.advance(2)
		wantRequests(t, r.history(3*time.Second), -1, -1, 3)
	}
}

func TestMinuteHasMeanUsageAndWorstReplicas(t *testing.T) {
	r := newTestRecorder()
	r.in.Containers = map[Container]Usage{web1: {}} // not measured, so it does not lower the mean
	r.in.Services["web"], r.in.Stale = Replicas{0, 2}, true
	r.advance(20)
	r.in.Containers[web1], r.in.Services["web"], r.in.Stale = Usage{CPU: 2}, Replicas{1, 2}, false
	r.advance(10)
	r.in.Containers, r.in.Services["web"] = nil, Replicas{2, 2} // it has moved to another node
	r.advance(30)
	if got := r.history(time.Hour)[59]; math.Abs(float64(got.Usage.CPU)-0.5) > 0.001 || got.Replicas != (Replicas{1, 2}) || got.Errors != 60 {
		t.Errorf("minute = %+v, want 0.5 cores, 1 of 2 replicas and 60 errors", got)
	}
}

func TestCurrentFiguresIncludeAnOverdueSample(t *testing.T) {
	r := newTestRecorder()
	r.advance(100)
	usage := Usage{CPU: 1, Memory: 8}
	r.in.Containers = map[Container]Usage{web1: usage}
	r.in.Responses = []Responses{{Container: web1, Latency: Histogram{13}}}
	r.second++
	got := r.Report(Query{Current: true, From: r.second - 60, Step: 60})
	wantRequests(t, []Sample{got.Points[0], got.Services["web"]}, 190, 190)
	if want := []ContainerReport{{web1, 5, usage, 313}}; !slices.Equal(got.Containers, want) || got.Services["web"].Usage != usage {
		t.Errorf("report = %+v, want containers %v and their usage", got, want)
	}
}

func TestNumberOfSeriesIsBounded(t *testing.T) {
	r := newTestRecorder()
	r.advance(1)
	clear(r.in.Services)
	for i := range maxServices + 1 {
		r.in.Services[strconv.Itoa(i)] = Replicas{}
	}
	if r.advance(1); len(r.services) != maxServices || r.history(time.Hour) != nil {
		t.Errorf("%d series, want %d without that of the deleted service", len(r.services), maxServices)
	}
}

func TestRunSamplesEverySecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := NewRecorder("n1", func() int64 { return time.Now().UnixMilli() }, newTestRecorder().read)
		go r.Run(t.Context())
		time.Sleep(3 * time.Second)
		wantRequests(t, r.Report(HistoryQuery("", time.Now().Unix(), 4*time.Second)).Points, -1, 3, 3, 3)
	})
}

func TestQuantile(t *testing.T) {
	h := &Histogram{0: 2, 3: 4, 16: 2}
	for q, want := range map[float64]time.Duration{0.125: firstBound / 2, 0.5: 6 * firstBound, 0.75: 8 * firstBound, 0.99: MaxLatency} {
		if got := h.Quantile(q); got != want {
			t.Errorf("Quantile(%v) = %v, want %v", q, got, want)
		}
	}
}

// BenchmarkSample records 100 services with 1,000 busy containers, after a day of the same.
func BenchmarkSample(b *testing.B) {
	r := newTestRecorder()
	r.in = Reading{Services: map[string]Replicas{}, Resources: Resources{Containers: map[Container]Usage{}}}
	for i := range 1000 {
		c := Container{strconv.Itoa(i % 100), i}
		r.in.Services[c.Service], r.in.Containers[c] = Replicas{10, 10}, Usage{CPU: 1}
		r.in.Responses = append(r.in.Responses, Responses{Container: c, Errors: 1, Latency: Histogram{5}})
	}
	for range MaxRange / time.Second / maxSampleSeconds {
		r.second += maxSampleSeconds
		r.sampleIfDue()
	}
	for b.Loop() {
		r.advance(1)
	}
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	b.ReportMetric(float64(m.HeapAlloc)/1024/float64(len(r.services)), "KiB/service")
}

func TestNodeLatencyExcludesTCPConnections(t *testing.T) {
	r := newTestRecorder()
	r.in.TCP = map[string]bool{"db": true}
	r.in.Responses = append(r.in.Responses, Responses{Container: Container{"db", 1}, Latency: Histogram{16: 5}})
	r.advance(2)
	node := r.Report(Query{From: r.second - 2, Step: 2, Current: true}).Points[0]
	if want := (Histogram{4: 6}); node.Requests() != 16 || *node.Latency != want {
		t.Errorf("node has %d requests with latency %v, want 16 with %v", node.Requests(), *node.Latency, want)
	}
}
