package proxy

import (
	"maps"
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

// RowResponses counts the responses of one row. Number is 0 for the proxy's own responses, and
// Service is empty if no service matched. A failed or abandoned request counts for the last row that was tried.
type RowResponses struct {
	Service string
	Number  int
	Errors  uint32 // responses with a 5xx status, except those that the client has caused
	// Latency is a histogram of the time to the response header or, for a TCP service, to the end of
	// the connection. Bucket i ends at 2^(17+i) ns, and the last one has no end.
	Latency [timeBuckets]uint32
	// Long divides that last bucket. Its bucket i ends at 2^(32+(i+1)/4) ns, and the last one has no end.
	Long [longBuckets]uint32
	Slow uint32 // requests that took longer than Service.SlowAfter
	// Abandoned counts the requests whose clients gave up, 10 s or more after the end of their body.
	Abandoned uint32
	// LongPolls counts the requests whose clients waited as long, and got a response that was no failure.
	LongPolls uint32
	// ExcusedErrors counts those of Errors that raise no alert: statuses other than 500, 502, 503 and 504,
	// and requests that found no row during Service.FirstStart.
	ExcusedErrors uint32
	// FailedMillis is the sum of the latencies of the other errors.
	FailedMillis uint32
}

// SinceLastSuccess returns how long ago each service last began a response that was no failure. A stream
// counts when it begins, whereas RowResponses has it when it ends.
func (p *Proxy) SinceLastSuccess() map[string]time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	ages := map[string]time.Duration{}
	for k, s := range p.stats {
		at := s.outcomes.lastSuccess.Load()
		if at == 0 {
			continue
		}
		age := time.Duration(p.clients.elapsedMillis()-at) * time.Millisecond
		if other, ok := ages[k.service]; !ok || age < other {
			ages[k.service] = age
		}
	}
	return ages
}

// ResponseReader returns a function that lists the responses since its previous call, omitting the
// rows without any. The function must not be called concurrently.
func (p *Proxy) ResponseReader() func() []RowResponses {
	totals := map[*outcomeCounts]RowResponses{} // not by name, because a service that is added again counts from zero
	return func() (out []RowResponses) {
		// The totals may wrap around, which leaves their differences intact.
		read := func(k statsKey, c *outcomeCounts) {
			before := totals[c]
			var now RowResponses
			for i := range c.latency {
				now.Latency[i] = c.latency[i].Load()
			}
			if now.Latency == before.Latency {
				return
			}

			now.Errors, now.Slow = c.failed.Load(), c.slow.Load()
			now.Abandoned, now.ExcusedErrors = c.abandoned.Load(), c.excusedErrors.Load()
			now.FailedMillis, now.LongPolls = c.failedMillis.Load(), c.longPolls.Load()

			added := RowResponses{
				Service: k.service, Number: k.number, Errors: now.Errors - before.Errors, Slow: now.Slow - before.Slow,
				Abandoned: now.Abandoned - before.Abandoned, ExcusedErrors: now.ExcusedErrors - before.ExcusedErrors,
				FailedMillis: now.FailedMillis - before.FailedMillis, LongPolls: now.LongPolls - before.LongPolls,
			}
			for i, n := range now.Latency {
				added.Latency[i] = n - before.Latency[i]
			}
			for i := range c.long {
				now.Long[i] = c.long[i].Load()
				added.Long[i] = now.Long[i] - before.Long[i]
			}

			now.Service, now.Number = k.service, k.number
			totals[c], out = now, append(out, added)
		}
		read(statsKey{}, &p.unrouted.outcomes)

		p.mu.Lock()
		defer p.mu.Unlock()

		maps.DeleteFunc(totals, func(c *outcomeCounts, row RowResponses) bool {
			s := p.stats[statsKey{row.Service, row.Number}]
			return c != &p.unrouted.outcomes && (s == nil || c != &s.outcomes)
		})

		for k, s := range p.stats {
			if t := p.turns[k.service]; t == nil || !t.IsAsleep() {
				read(k, &s.outcomes)
			}
		}

		return out
	}
}

// RecentSuccesses is SinceLastSuccess by service and row number, for the rows with a success within limit.
// It leaves out a row that fails most of its requests, such as an nginx that still serves files for a hung backend.
func (p *Proxy) RecentSuccesses(limit time.Duration) map[string]map[int]time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()

	ages := map[string]map[int]time.Duration{}
	for k, s := range p.stats {
		at := s.outcomes.lastSuccess.Load()
		age := time.Duration(p.clients.elapsedMillis()-at) * time.Millisecond
		if at == 0 || age > limit {
			continue
		}

		if ages[k.service] == nil {
			ages[k.service] = map[int]time.Duration{}
		}
		ages[k.service][k.number] = max(0, age)
	}

	for k, u := range p.upstreams {
		if attempts, failures := u.history.count(); failures > attempts/2 {
			delete(ages[k.service], k.number)
		}
	}

	return ages
}
