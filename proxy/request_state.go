package proxy

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"net/http"
	"time"
)

// requestState is the routing and retry state of one request. Both request paths use it.
type requestState struct {
	proxy            *Proxy
	client           *clientConn   // nil if the context signals a disconnect, as for HTTP/2
	routing          *routingTable // the table that service came from
	service          *service
	listenerService  string // service whose ServiceListener accepted the request
	host             string // as the client sent it
	path             string // decoded
	stripLen         int    // bytes of path to strip before forwarding
	method           string
	start            time.Time
	attemptStart     time.Time  // zero unless the current attempt is yet to be counted for its build
	holdDeadline     time.Time  // end of the wait for a row; zero until a wait is needed
	plannedSince     time.Time  // start of the wait for an Expected service; zero if there was none
	plannedQueue     *waitQueue // set while it has a place among those who wait for one
	responseDeadline time.Time  // when the response must have started; zero means no limit
	turn             uint64
	source           Source      // "" until a turn has been taken
	upstream         *upstream   // the currently claimed row
	servedBy         *upstream   // the row that responded
	tried            []*upstream // each row is tried at most once
	delivered        bool        // a container received the request but did not respond
	avoidNode        string      // node of the last row that failed
	lastErr          error       // error for the client if no other row is left
	counts           bool        // it counts for autoscaling, once it is admitted
	redial           bool        // the next attempt must wait; see mayRedial
	inside           bool        // it arrived on a service discovery address
	secure           bool        // the client uses TLS; only set if it may get a cookie
	endUse           func()      // nil unless it counts as the use of a preview
	mayReload        bool        // a browser loads a page of a preview
	cookie           string      // value of the sticky cookie
	loginFields      string      // header lines that checkLogin adds to the response

	headerTime    time.Duration // from start to the response header of servedBy, without the wait for the client
	clientAtFault bool          // the proxy's own response is no failure of the service
	gaveUp        bool          // the client stopped waiting before there was a response
	firstStart    bool          // the service had FirstStart when the request arrived
	upload        *uploadClock  // nil unless the body is streamed
	header        headerLookup  // nil until admit
}

// begin resets the state and finds the service, or returns the response that rejects the request.
// If intercepted is not nil, a request on a public port gets it as the response instead of going to
// a service.
func (rs *requestState) begin(p *Proxy, listenerService, method, host, path string, now time.Time, intercepted error) error {
	r := p.routing.Load()
	*rs = requestState{
		proxy: p, routing: r, listenerService: listenerService, host: host, path: path, method: method, start: now,
		tried: rs.tried[:0],
	}
	rs.service = rs.findService(r)

	if listenerService == "" {
		if path == alivePath {
			return p.aliveResponse(r)
		}
		if intercepted != nil {
			return intercepted
		}
	}

	if rs.service == nil {
		return r.noRouteError(host)
	}

	rs.firstStart = rs.service.FirstStart
	if d := rs.service.Timeout; d > 0 {
		rs.responseDeadline = now.Add(d)
	}
	if listenerService == "" {
		rs.stripLen = rs.service.stripLength(path)
	}

	stripped := stripPath(path, rs.stripLen)
	if isInternalPath(path) || (rs.stripLen > 0 && isInternalPath(stripped)) {
		if !rs.service.ExposeInternal {
			return errInternalPath
		}
		return nil
	}

	rs.counts = countsForScaling(rs.service, stripped)
	return nil
}

// findService returns the request's service in r.
func (rs *requestState) findService(r *routingTable) *service {
	if rs.listenerService != "" {
		return r.services[rs.listenerService]
	}
	return r.match(rs.host, rs.path)
}

// claimUpstream claims the row whose turn it is, or else one of the following rows. It waits if no
// row is in rotation or all are full. It does nothing if a row is claimed already.
func (rs *requestState) claimUpstream(ctx context.Context) error {
	for rs.upstream == nil {
		if err := rs.claimRow(ctx); err != nil {
			return err
		}
		if rs.isNotListening(ctx) {
			rs.releaseForRedial()
		}
	}
	return nil
}

// claimRow is one round of claimUpstream.
func (rs *requestState) claimRow(ctx context.Context) error {
	if rs.redial {
		if err := rs.waitForRedial(ctx); err != nil {
			return err
		}
	}

	if len(rs.tried) > 0 {
		rs.refresh()
	}

	for {
		if rs.tryClaim(ctx) {
			return nil
		}

		r := rs.proxy.routing.Load()
		if r != rs.routing { // the claim failed on an outdated table
			rs.refresh()
			continue
		}

		if rs.hasUntried() {
			err := rs.waitForCapacity(ctx)
			if err == nil && rs.upstream == nil {
				continue
			}

			// Check this before the last claim. Otherwise a throttle that ends in between would
			// fail the request.
			extended := err == errBusy && ctx.Err() == nil && rs.extendHold()
			if err != nil && ctx.Err() == nil && rs.tryClaimEjected() {
				return nil
			}
			if extended {
				continue
			}
			return err
		}

		if err := rs.checkPreviewWait(); err != nil {
			return err
		}

		if rs.service.Expected {
			if err := rs.waitForExpected(ctx); err != nil {
				return err
			}
			continue
		}

		if !rs.waitForNewTable(ctx, r) {
			return cmp.Or[error](rs.lastErr, errNoUpstream)
		}
		rs.refresh()
	}
}

// waitForCapacity waits until it has claimed a row, or the service is Expected. A request that has
// waited as planned keeps its place and the rest of that time, because all of those arrive at once.
func (rs *requestState) waitForCapacity(ctx context.Context) error {
	done := func() bool {
		rs.refresh()
		return rs.tryClaim(ctx) || (rs.service.Expected && !rs.hasUntried())
	}
	q, left := rs.service.queue, rs.plannedRemaining()
	if left <= 0 {
		return q.wait(ctx, rs.holdRemaining(), rs.tableChanged, done)
	}
	defer rs.excludeWait(time.Now())
	return q.waitAmong(ctx, math.MaxInt64, max(left, rs.proxy.cfg.Hold), rs.tableChanged, done)
}

// tableChanged returns a channel that is closed when the current table is replaced.
func (rs *requestState) tableChanged() <-chan struct{} { return rs.proxy.routing.Load().changed }

// waitForUntried reports whether there is an untried row, waiting for one until the hold deadline.
func (rs *requestState) waitForUntried(ctx context.Context) bool {
	for {
		r := rs.proxy.routing.Load()
		rs.refresh()
		if rs.hasUntried() {
			return true
		}
		if !rs.waitForNewTable(ctx, r) {
			return false
		}
	}
}

// tryClaim takes the request's turn if it has none yet, and tries to claim a row.
func (rs *requestState) tryClaim(ctx context.Context) bool {
	if len(rs.service.rows) == 0 {
		return false
	}

	if u := rs.stickyRow(); u != nil {
		if !u.claim() { // wait for a full row, because another one lacks the session
			return false
		}
		rs.upstream = u
		rs.beginAttempt()
		return true
	}

	if rs.source == "" {
		rs.turn, rs.source = rs.service.turns.take(ctx, rs.service.turnMode)
	}
	if rs.upstream = rs.service.pick(rs.turn, rs.tried, rs.avoidNode); rs.upstream == nil {
		return false
	}

	rs.beginAttempt()
	return true
}

// tryClaimEjected claims an ejected row after the others have been full for the whole hold time.
// That is more likely to succeed than failing the request here.
func (rs *requestState) tryClaimEjected() bool {
	if rs.source == "" {
		return false
	}
	if rs.upstream = rs.service.pickEjected(rs.turn, rs.tried); rs.upstream == nil {
		return false
	}
	rs.beginAttempt()
	return true
}

// beginAttempt is called when a row has been claimed.
func (rs *requestState) beginAttempt() {
	rs.tried = append(rs.tried, rs.upstream)
	if rs.service.CountBuilds {
		rs.attemptStart = time.Now()
	}
}

// hasUntried reports whether a row in rotation has not been tried. If such a row could not be
// claimed, it is full, or the next table will show that it is draining.
func (rs *requestState) hasUntried() bool {
	for _, u := range rs.service.rows {
		if !contains(rs.tried, u) {
			return true
		}
	}
	return false
}

// waitForNewTable waits until r is replaced. It returns false if the hold deadline passes first.
func (rs *requestState) waitForNewTable(ctx context.Context, r *routingTable) bool {
	timeout := time.NewTimer(rs.holdRemaining())
	defer timeout.Stop()
	select {
	case <-r.changed:
		return true
	case <-timeout.C:
	case <-ctx.Done():
	}
	return false
}

// holdRemaining returns the remaining hold time, which starts on the first call.
func (rs *requestState) holdRemaining() time.Duration {
	if rs.holdDeadline.IsZero() {
		rs.holdDeadline = time.Now().Add(rs.proxy.cfg.Hold)
		if !rs.responseDeadline.IsZero() && rs.responseDeadline.Before(rs.holdDeadline) {
			rs.holdDeadline = rs.responseDeadline
		}
	}
	return time.Until(rs.holdDeadline)
}

// responseTimeout returns how long the current row has to start its response, or 0 for no limit.
// All attempts and waits of a request share one deadline.
func (rs *requestState) responseTimeout() time.Duration {
	if rs.responseDeadline.IsZero() {
		return rs.service.Timeout
	}
	if len(rs.tried) < 2 && rs.holdDeadline.IsZero() {
		return rs.service.Timeout // no earlier attempt or wait has used any of it
	}
	return max(time.Until(rs.responseDeadline), time.Millisecond)
}

// restartResponseDeadline is called when the request body has been sent, so that the client's
// upload time does not count against the row.
func (rs *requestState) restartResponseDeadline() {
	if d := rs.service.Timeout; d > 0 {
		rs.responseDeadline = time.Now().Add(d)
	}
}

// refresh switches to the latest table. A service that was removed has no rows.
func (rs *requestState) refresh() {
	rs.routing = rs.proxy.routing.Load()
	if s := rs.findService(rs.routing); s != nil && s.Name == rs.service.Name {
		rs.service = s
		return
	}
	removed := *rs.service
	removed.rows, removed.Expected = nil, false
	rs.service = &removed
}

// releaseUpstream releases the request's claim on its row.
func (rs *requestState) releaseUpstream() {
	if u := rs.upstream; u != nil {
		rs.upstream = nil
		u.release()
		rs.service.queue.notifyRelease()
	}
}

func (rs *requestState) reportFailure(u *upstream, err error) {
	if u.eject(time.Now()) {
		rs.proxy.metrics.ejections.Add(1)
	}
	rs.proxy.suspects.Suspect(rs.service.Name, u.Number, u.Generation, err.Error())
}

// errCrashed replaces the response of a crashed container for a browser, which then shows the
// waiting page and reloads it.
var errCrashed = &localResponse{status: http.StatusServiceUnavailable, message: "the container has crashed; try again in a moment"}

// afterServerError decides what follows a 5xx response from u. If u has crashed and the request
// changes nothing, another row is tried. If there is none, a browser gets errCrashed. With
// neither a retry nor an error, the client gets the response.
func (rs *requestState) afterServerError(ctx context.Context, code int, u *upstream, replayable, browser bool) (retry bool, err error) {
	if !rs.detectCrash(ctx, code, u) {
		return false, nil
	}
	repeatable := isSafeMethod(rs.method) && replayable && !rs.delivered
	if repeatable && rs.waitForUntried(ctx) && rs.allowResend() {
		return true, nil
	}
	if browser {
		return false, errCrashed
	}
	return false, nil
}

// detectCrash reports whether a 5xx response from u is due to a crash, meaning that a health check
// started after the response fails too. In that case it ejects u and notifies the leader.
func (rs *requestState) detectCrash(ctx context.Context, code int, u *upstream) bool {
	path, host := rs.service.healthEndpoint(u)
	if code < 500 || path == "" {
		return false
	}
	if u.health.check(func() bool {
		return rs.proxy.probeHealth(ctx, u, path, host, cmp.Or(rs.service.HealthTimeout, defaultHealthTimeout))
	}) || ctx.Err() != nil {
		return false
	}
	rs.reportFailure(u, errors.New("responded with "+http.StatusText(code)+" and failed its health check"))
	return true
}

// healthEndpoint returns the path and Host header of a row's health check. path is empty if it has
// no HTTP health check.
func (s *service) healthEndpoint(u *upstream) (path, host string) {
	switch {
	case u.Unasked:
		return "", ""
	case u.HealthPath != "":
		return u.HealthPath, u.HealthHost
	}
	return s.HealthPath, s.HealthHost
}

// defaultHealthTimeout limits the health check after a 5xx response if the service sets no timeout
// of its own. The service's timeout comes first, because a slow row is not a failed one.
const defaultHealthTimeout = 300 * time.Millisecond

func (p *Proxy) probeHealth(ctx context.Context, u *upstream, path, host string, limit time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+u.Addr+path, nil)
	if err != nil {
		return false
	}
	req.Host = host

	transport := p.transport
	if u.HTTP2 {
		transport = p.h2cTransport
	}

	resp, err := transport.RoundTrip(req)
	if err != nil {
		return errors.Is(err, errNodeResources) // a local failure says nothing about the row
	}
	defer resp.Body.Close()

	io.Copy(io.Discard, io.LimitReader(resp.Body, maxHeaderBytes)) // so that the connection can be reused
	if resp.StatusCode == http.StatusNotFound {
		return path == defaultHealthPath
	}

	return resp.StatusCode >= 200 && resp.StatusCode <= 299
}

// defaultHealthPath is probed if the spec names no path. Most containers do not serve it, so a 404
// counts as healthy.
const defaultHealthPath = internalPrefix + "health"
