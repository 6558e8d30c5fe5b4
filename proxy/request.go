package proxy

import (
	"time"

	"orch/proxy/http1"
	"orch/proxy/turns"
)

// requestState is the routing and retry state of one request.
type requestState struct {
	proxy            *Proxy
	client           *clientConn
	routing          *routingTable // the table that service came from
	service          *service
	listenerService  string // service whose ServiceListener accepted the request
	host             string // as the client sent it
	path             string // decoded
	stripLen         int    // bytes of path to strip before forwarding
	method           string
	start            time.Time
	attemptStart     time.Time     // zero unless the current attempt is yet to be counted for its build
	holdDeadline     time.Time     // end of the wait for a row; zero until a wait is needed
	plannedSince     time.Time     // start of the wait for an Expected service; zero if there was none
	plannedQueue     *waitQueue    // set while it has a place among those who wait for one
	responseDeadline time.Time     // when the response must have started; zero means no limit
	waitedUntil      time.Time     // end of the last wait for a row; zero if there was none
	rowWait          time.Duration // from start to waitedUntil, without the wait for the client
	turn             uint64
	source           turns.Source // "" until a turn has been taken
	upstream         *upstream    // the currently claimed row
	servedBy         *upstream    // the row that responded
	trialOf          *upstream    // the skipped row whose trial request this is
	holdsLimit       bool         // it counts for the MaxInFlight of upstream
	isStream         bool         // see beginStream
	tried            []*upstream  // each row is tried at most once
	delivered        bool         // a container received the request but did not respond
	retriedAsset     bool         // it was also sent to another build; see assetRetry
	avoidNode        string       // node of the last row that failed
	lastErr          error        // error for the client if no other row is left
	counts           bool         // it counts for autoscaling, once it is admitted
	redial           bool         // the next attempt must wait; see mayRedial
	inside           bool         // it arrived on a service discovery address
	secure           bool         // the client uses TLS; only set if it may get a cookie
	endUse           func()       // nil unless it counts as the use of a preview
	mayReload        bool         // a browser loads a page of a preview
	cookie           string       // value of the sticky cookie
	loginFields      string       // header lines that checkLogin adds to the response

	headerTime    time.Duration // from start to the response header of servedBy, without the wait for the client
	clientAtFault bool          // the proxy's own response is no failure of the service
	reason        string        // why the proxy has refused the request or cut its response
	gaveUp        bool          // the client stopped waiting before there was a response
	firstStart    bool          // the service had FirstStart when the request arrived
	upload        *uploadClock  // nil unless the body is streamed
	header        *http1.Header // nil until admit
	peer          *peerInfo     // nil until admit
	sender        requestSender // zero until admit, and for a call by name
	isRefused     bool          // by an access rule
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

// responseTimeout returns how long the current row has to start its response, or 0 for no limit.
// All attempts and waits of a request share one deadline.
func (rs *requestState) responseTimeout() time.Duration {
	if rs.responseDeadline.IsZero() {
		return rs.service.Timeout
	}
	if len(rs.tried) < 2 && rs.holdDeadline.IsZero() && !rs.holdsLimit {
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
	u := rs.upstream
	if u == nil {
		return
	}

	rs.upstream = nil
	if rs.isStream {
		rs.endStream(u)
		return
	}

	if rs.holdsLimit {
		rs.holdsLimit = false
		u.releaseLimited()
	}

	u.release()
	rs.service.queue.wakeFirst()
}

func (rs *requestState) reportFailure(u *upstream, err error) {
	if u.eject(time.Now()) {
		rs.proxy.metrics.ejections.Add(1)
		if isPathFailure(err) {
			rs.noteUnreached(u)
		}
	}
	rs.proxy.suspects.Suspect(rs.service.Name, u.Number, u.Generation, err.Error())
}
