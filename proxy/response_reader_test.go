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
	row.record(500, 0)
	row.times[3].Store(math.MaxUint32)
	read()
	for _, code := range []int{200, 499, 500, 599} {
		row.record(code, time.Millisecond)
	}
	p.unrouted.record(404, time.Hour)
	want := []RowResponses{{Latency: [timeBuckets]uint32{16: 1}}, {"web", 2, 2, [timeBuckets]uint32{3: 4}}}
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
			p.statsOf("web", i).record(200, 0)
		}
		read()
	}
}
