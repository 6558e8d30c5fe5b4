package proxy

import (
	"math"
	"slices"
	"testing"
	"time"
)

func TestResponseReaderReturnsEachResponseOnce(t *testing.T) {
	p := &Proxy{stats: map[statsKey]*rowStats{}}
	read, row := p.ResponseReader(), p.statsOf("web", 2)
	row.outcomes.add(requestOutcome{latency: time.Minute, failed: true, slow: true})
	row.outcomes.latency[3].Store(math.MaxUint32)
	read()
	for _, code := range []int{200, 499, 500, 599} {
		row.outcomes.add(requestOutcome{latency: time.Millisecond, failed: code >= 500})
	}
	row.outcomes.add(requestOutcome{latency: 12 * time.Second, slow: true, longPoll: true})
	p.unrouted.outcomes.add(requestOutcome{latency: time.Hour})
	want := []RowResponses{
		{Latency: [timeBuckets]uint32{16: 1}, Long: [longBuckets]uint32{20: 1}},
		{
			Service: "web", Number: 2, Errors: 2, FailedMillis: 2, Slow: 1, LongPolls: 1,
			Latency: [timeBuckets]uint32{3: 4, 16: 1}, Long: [longBuckets]uint32{5: 1},
		},
	}
	if got := read(); !slices.Equal(got, want) {
		t.Errorf("responses = %v, want %v", got, want)
	}
	if got := read(); len(got) != 0 {
		t.Errorf("responses = %v, want none the second time", got)
	}
}

func BenchmarkResponseReaderWith1000BusyRows(b *testing.B) {
	p := &Proxy{stats: map[statsKey]*rowStats{}}
	read := p.ResponseReader()
	for b.Loop() {
		for i := range 1000 {
			p.statsOf("web", i).outcomes.add(requestOutcome{})
		}
		read()
	}
}
