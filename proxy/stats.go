package proxy

import (
	"math/bits"
	"sync/atomic"
	"time"
)

// rowStats counts the responses of one row across all its generations, without locking. Row number
// 0 holds the responses that the proxy generated itself.
type rowStats struct {
	codes [500]atomic.Uint64 // for status codes 100 to 599
	// times is a histogram. Bucket i counts durations below 128 µs << i.
	times [timeBuckets]atomic.Uint64
	nanos atomic.Uint64
	// outcomes is for ResponseReader, and the fields above for the metrics.
	outcomes outcomeCounts
}

const (
	timeBuckets = 17 // 128 µs to 4.2 s, and longer
	firstBucket = 17 // log2 of the first bound in ns
)

func (s *rowStats) record(code int, d time.Duration) {
	if code < 100 || code > 599 {
		code = 599
	}
	s.codes[code-100].Add(1)
	s.nanos.Add(uint64(max(d, 0)))
	s.times[timeBucket(d)].Add(1)
}

func timeBucket(d time.Duration) int {
	return min(max(bits.Len64(uint64(max(d, 0)))-firstBucket, 0), timeBuckets-1)
}

func (s *rowStats) count() (n uint64) {
	for i := range s.times {
		n += s.times[i].Load()
	}
	return n
}

// upstreamResponseCount returns the total number of responses from rows.
func (p *Proxy) upstreamResponseCount() (n uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for k, s := range p.stats {
		if k.number != 0 {
			n += s.count()
		}
	}
	return n
}

type statsKey struct {
	service string
	number  int
}
