package proxy

import (
	"math"
	"net/http"
	"net/netip"
	"strings"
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
	// minGRPCDeadline is the shortest deadline that a service is expected to meet.
	minGRPCDeadline = 500 * time.Millisecond
)

// RecordedRequest is a request that failed or was slow, or that the proxy refused or cut. Its strings,
// except Reason, are valid only during the call that receives it.
type RecordedRequest struct {
	Service string // empty if none matched
	// Number and Build are those of the last row that was tried, or 0 if there was none.
	Number int
	Build  uint64
	// Target is as the client sent it, with the query.
	Method, Host, Target string
	// ID is the X-Request-Id that the client has sent or the row has got. It may be empty.
	ID string
	// Client is the address that the access rules use. It is invalid for a call by name, or if it is unknown.
	Client       netip.Addr
	Status       int
	Latency      time.Duration // to the response header, without the wait for the client's body
	Failed, Slow bool
	// Reason names the rule or the setting if the error is the proxy's own, or the response ended early.
	Reason string
}

// outcomeCounts counts requests as their users experience them. The counts may wrap around.
type outcomeCounts struct {
	latency       [timeBuckets]atomic.Uint32
	long          [longBuckets]atomic.Uint32
	failed, slow  atomic.Uint32
	abandoned     atomic.Uint32
	longPolls     atomic.Uint32
	excusedErrors atomic.Uint32
	failedMillis  atomic.Uint32
	// lastSuccess is the time of the last response header that was no failure, in registry milliseconds, or 0.
	lastSuccess atomic.Int64
}

// requestOutcome is what outcomeCounts records about one request.
type requestOutcome struct {
	latency      time.Duration
	failed, slow bool
	abandoned    bool
	longPoll     bool
	excused      bool
}

func (c *outcomeCounts) noteSuccess(now int64) {
	if now >= c.lastSuccess.Load() { // at most one write for each tick of the clock
		c.lastSuccess.Store(now + 1)
	}
}

func (c *outcomeCounts) add(o requestOutcome) {
	if o.failed {
		c.failed.Add(1)
	}
	if o.failed && !o.excused {
		c.failedMillis.Add(uint32(o.latency.Milliseconds()))
	}
	if o.slow {
		c.slow.Add(1)
	}
	if o.abandoned {
		c.abandoned.Add(1)
	}
	if o.longPoll {
		c.longPolls.Add(1)
	}
	if o.excused {
		c.excusedErrors.Add(1)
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

// raisesAlert leaves out statuses such as 501 and 505, with which working applications refuse odd requests.
func raisesAlert(code int) bool {
	switch code {
	case http.StatusInternalServerError, http.StatusBadGateway,
		http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return true
	}
	return false
}

// noteLocalResponse records the client's part in a response that the proxy generates.
func (rs *requestState) noteLocalResponse(r *localResponse) {
	rs.reason = r.operatorReason()
	rs.isRefused = r.limit.isAccessRule()
	impatient := r == errGRPCDeadline && time.Since(rs.start) < minGRPCDeadline
	rs.gaveUp = r == errClientClosedRequest || r.limit == limitClientGone || impatient
	rs.clientAtFault = rs.gaveUp || r.blamesClient() || (r != errCrashed && rs.isUploadStalled())
}

// clientLeftAt returns when the client gave up. Over HTTP/1.1, its request goes on for up to HalfCloseTimeout.
func (rs *requestState) clientLeftAt() time.Time {
	if rs.client == nil || rs.client.closedAt.Load() == 0 {
		return time.Now()
	}
	return rs.proxy.clients.start.Add(time.Duration(rs.client.closedAt.Load()) * time.Millisecond)
}

// wantsEvents reports whether the request is for server-sent events, whose header may come with the first event.
func (rs *requestState) wantsEvents() bool {
	return rs.header != nil && rs.header.Get("Accept") == "text/event-stream"
}

func (rs *requestState) isGRPC() bool {
	return rs.header != nil && strings.HasPrefix(rs.header.Get("Content-Type"), "application/grpc")
}

// mayStaySilent reports whether the request may be for a stream that has had nothing to send.
func (rs *requestState) mayStaySilent() bool {
	if rs.isGRPC() {
		return rs.header.Get("Grpc-Timeout") == ""
	}
	return rs.wantsEvents()
}

// judgeLateResponse tells a response that its client has waited for from a response that came after the client
// had left. Over HTTP/1.1, the proxy still forwards the latter, because the client may only have half-closed.
func (rs *requestState) judgeLateResponse() (longPoll, abandoned bool) {
	sent, complete := rs.bodyEndedAt()
	if !complete || rs.mayStaySilent() {
		return false, false
	}

	responded := rs.start.Add(rs.headerTime + rs.upload.waited())
	if left := rs.clientLeftAt(); left.Before(responded) {
		return false, left.Sub(sent) >= rs.proxy.cfg.abandonAfter
	}
	return true, false
}

// outcome judges an HTTP request that has ended after took.
func (rs *requestState) outcome(failed bool, took time.Duration) requestOutcome {
	o := requestOutcome{latency: rs.headerTime, failed: failed}
	switch {
	case rs.servedBy != nil:
		if !failed && o.latency >= rs.proxy.cfg.abandonAfter {
			o.longPoll, o.abandoned = rs.judgeLateResponse()
		}
	case rs.gaveUp:
		left := rs.clientLeftAt()
		o.latency = max(0, left.Sub(rs.start)-rs.upload.waited())
		sent, complete := rs.bodyEndedAt()
		if !complete || rs.mayStaySilent() {
			return o
		}
		o.abandoned = left.Sub(sent) >= rs.proxy.cfg.abandonAfter
	default:
		o.latency = max(0, took-rs.upload.waited())
		if !failed {
			return o // the service has no part in a refusal or a redirect
		}
	}

	if rs.firstStart && !rs.holdDeadline.IsZero() {
		o.excused = failed && rs.servedBy == nil
		o.abandoned = false
		return o
	}

	limit := rs.service.SlowAfter
	o.slow = limit > 0 && o.latency > limit && !rs.wantsEvents()
	return o
}

// recordOutcome counts a request that has ended after took, and passes it on if an operator may look for it.
func (p *Proxy) recordOutcome(rs *requestState, c *outcomeCounts, r RecordedRequest, took time.Duration) {
	code := r.Status
	s, failed := rs.service, code >= http.StatusInternalServerError && !rs.clientAtFault
	r.Host, r.Reason = rs.host, rs.reason
	r.Client = rs.sender.addr

	switch {
	case s == nil || s.TCP:
		c.add(requestOutcome{latency: took, failed: failed})
	case r.Method == methodTCP && rs.method == "": // a connection to another port says nothing about the requests
		c.add(requestOutcome{})
	default:
		o := rs.outcome(failed, took)
		o.excused = o.excused || (failed && !raisesAlert(code))
		if n := len(rs.tried); n > 0 && (failed || o.abandoned) {
			c = &rs.tried[n-1].stats.outcomes // also if the row never responded, so that an alert can name it
		}
		c.add(o)

		r.Latency = o.latency
		r.Failed = failed
		r.Slow = o.slow || o.latency > recordAfter
	}

	refusedOrCut := r.Reason != "" && !rs.gaveUp
	if r.Failed || r.Slow || refusedOrCut {
		rs.passOnRecord(r)
	}
}

// passOnRecord completes a record with its service and row, and calls Config.RecordRequest.
func (rs *requestState) passOnRecord(r RecordedRequest) {
	record := rs.proxy.cfg.RecordRequest
	if record == nil || (rs.service != nil && rs.service.Preview.Asleep) {
		return
	}

	if rs.service != nil {
		r.Service = rs.service.Name
	}
	if n := len(rs.tried); n > 0 {
		r.Number, r.Build = rs.tried[n-1].Number, rs.tried[n-1].Build
	}
	record(r)
}
