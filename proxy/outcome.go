package proxy

import (
	"math"
	"net/http"
	"sync/atomic"
	"time"
)

const (
	// recordAfter is the time to the response header from which a request is recorded as slow.
	recordAfter = time.Second
	// longBuckets divide the last of timeBuckets, with four for each doubling: 4.3 s to 137 s, and longer.
	longBuckets = 21
	longStart   = 1 << (firstBucket + timeBuckets - 2) * time.Nanosecond
	// methodTCP stands for a connection that the proxy does not read.
	methodTCP = "TCP"
)

// RecordedRequest is a request that failed or was slow. Its strings are valid only during the call
// that receives it.
type RecordedRequest struct {
	Service string
	// Number and Build are those of the last row that was tried, or 0 if there was none.
	Number int
	Build  uint64
	// Target is as the client sent it, with the query.
	Method, Host, Target string
	Status               int
	Latency              time.Duration // to the response header
	Failed, Slow         bool
}

// outcomeCounts counts requests as their users experience them. The counts may wrap around.
type outcomeCounts struct {
	latency      [timeBuckets]atomic.Uint32
	long         [longBuckets]atomic.Uint32
	failed, slow atomic.Uint32
}

// requestOutcome is what outcomeCounts records about one request.
type requestOutcome struct {
	latency      time.Duration
	failed, slow bool
}

func (c *outcomeCounts) add(o requestOutcome) {
	if o.failed {
		c.failed.Add(1)
	}
	if o.slow {
		c.slow.Add(1)
	}
	if o.latency >= longStart {
		c.long[min(int(4*math.Log2(float64(o.latency)/float64(longStart))), longBuckets-1)].Add(1)
	}
	c.latency[timeBucket(o.latency)].Add(1) // last, because a reader looks for a change here
}

// blamesClient reports whether the response follows from what the client did, even if its status is 5xx.
func (r *localResponse) blamesClient() bool {
	return r.limit == limitClientGone || r.limit == limitHashing ||
		r.status == http.StatusNotImplemented || r.status == http.StatusHTTPVersionNotSupported
}

// recordOutcome counts a request that has ended after took, and passes it on if it failed or was slow.
func (p *Proxy) recordOutcome(rs *requestState, c *outcomeCounts, code int, method, target string, took time.Duration) {
	s, failed := rs.service, code >= http.StatusInternalServerError && !rs.clientAtFault
	if s == nil || s.TCP {
		c.add(requestOutcome{latency: took, failed: failed})
		return
	}
	if method == methodTCP && rs.method == "" { // a connection to another port says nothing about the requests
		c.add(requestOutcome{})
		return
	}
	latency := took
	if rs.servedBy != nil {
		latency = rs.headerTime
	}
	overLimit := s.SlowAfter > 0 && latency > s.SlowAfter
	c.add(requestOutcome{latency: latency, failed: failed, slow: overLimit})
	slow := overLimit || latency > recordAfter
	if !failed && !slow {
		return
	}
	if p.cfg.RecordRequest == nil || s.Preview.Asleep {
		return
	}
	r := RecordedRequest{
		Service: s.Name, Method: method, Host: rs.host, Target: target,
		Status: code, Latency: latency, Failed: failed, Slow: slow,
	}
	if n := len(rs.tried); n > 0 {
		r.Number, r.Build = rs.tried[n-1].Number, rs.tried[n-1].Build
	}
	p.cfg.RecordRequest(r)
}
