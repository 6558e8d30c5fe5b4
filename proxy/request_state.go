package proxy

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"time"
)

// requestState is one request on its way: where it may go and where it went. Both paths use it.
type requestState struct {
	proxy            *Proxy
	client           *clientConn   // nil where the context tells that it has gone
	routing          *routingTable // that service is from
	service          *service
	listenerService  string // name of the service whose door it came by
	host             string // as it was sent
	path             string // decoded
	stripLen         int    // bytes of it that the service does not see
	method           string
	start            time.Time
	holdDeadline     time.Time // when the wait for a row ends; zero until one is needed
	responseDeadline time.Time // when an answer has to have begun; zero: no limit
	turn             uint64
	source           Source      // "" until there is a turn
	upstream         *upstream   // claimed
	servedBy         *upstream   // the row that answered
	tried            []*upstream // at most once a row
	delivered        bool        // a container has had the request and did not answer
	avoidNode        string      // node of the row that failed last
	lastErr          error       // what the client is told if there is no other row
}

// begin finds the service and counts the request, or refuses it. Where aside is not nil that
// is the answer, and no service gets it. The trip's memory of rows is reused.
func (t *requestState) begin(p *Proxy, listenerService, method, host, path string, now time.Time, intercepted error) error {
	r := p.routing.Load()
	*t = requestState{proxy: p, routing: r, listenerService: listenerService, host: host, path: path, method: method, start: now, tried: t.tried[:0]}
	t.service = t.findService(r)
	if listenerService == "" {
		if path == alivePath {
			return p.aliveResponse(r)
		}
		if intercepted != nil {
			return intercepted
		}
	}
	if t.service == nil {
		return r.noRouteError(host)
	}
	if d := t.service.Timeout; d > 0 {
		t.responseDeadline = now.Add(d)
	}
	if listenerService == "" {
		t.stripLen = t.service.stripLength(path)
	}
	if seen := stripPath(path, t.stripLen); isInternalPath(path) || t.stripLen > 0 && isInternalPath(seen) {
		if !t.service.ExposeInternal {
			return errInternalPath
		}
		return nil
	}
	if countsForScaling(t.service, stripPath(path, t.stripLen)) {
		t.service.turns.served.Add(1)
	}
	return nil
}

// findService is the service that the request is for, by that table.
func (t *requestState) findService(r *routingTable) *service {
	if t.listenerService != "" {
		return r.services[t.listenerService]
	}
	return r.match(t.host, t.path)
}

// claimUpstream claims the next row: that of the request's turn, then the ones after it. It
// waits where none is in rotation, or all are full.
func (t *requestState) claimUpstream(ctx context.Context) error {
	if len(t.tried) > 0 {
		t.refresh()
	}
	for {
		if t.tryClaim(ctx) {
			return nil
		}
		r := t.proxy.routing.Load()
		if r != t.routing { // it is not from the newest table that there was none
			t.refresh()
			continue
		}
		if t.hasUntried() {
			err := t.service.queue.wait(ctx, t.holdRemaining(), t.tableChanged, func() bool { t.refresh(); return t.tryClaim(ctx) })
			// Before the last try for a row, or a throttle that ends between both would refuse the request.
			extended := err == errBusy && ctx.Err() == nil && t.extendHold()
			if err != nil && ctx.Err() == nil && t.tryClaimEjected() {
				return nil
			}
			if extended {
				continue
			}
			return err
		}
		if !t.waitForNewTable(ctx, r) {
			return cmp.Or[error](t.lastErr, errNoUpstream)
		}
		t.refresh()
	}
}

// tableChanged returns what is closed when another table than the one in force comes.
func (t *requestState) tableChanged() <-chan struct{} { return t.proxy.routing.Load().changed }

// waitForUntried says whether there is a row that has not been tried, and waits for one as
// long as the hold allows.
func (t *requestState) waitForUntried(ctx context.Context) bool {
	for {
		r := t.proxy.routing.Load()
		t.refresh()
		if t.hasUntried() {
			return true
		}
		if !t.waitForNewTable(ctx, r) {
			return false
		}
	}
}

// tryClaim claims a row, after it has taken the request's turn.
func (t *requestState) tryClaim(ctx context.Context) bool {
	if len(t.service.rows) == 0 {
		return false
	}
	if t.source == "" {
		t.turn, t.source = t.service.turns.take(ctx, t.service.exact)
	}
	if t.upstream = t.service.pick(t.turn, t.tried, t.avoidNode); t.upstream == nil {
		return false
	}
	t.tried = append(t.tried, t.upstream)
	return true
}

// tryClaimEjected claims a row that was passed over, when the others have had no room for as long
// as the request may wait: an answer is likelier from there than from here.
func (t *requestState) tryClaimEjected() bool {
	if t.source == "" {
		return false
	}
	if t.upstream = t.service.pickEjected(t.turn, t.tried); t.upstream == nil {
		return false
	}
	t.tried = append(t.tried, t.upstream)
	return true
}

// hasUntried says whether a row of the rotation has not been tried. One that could not be
// claimed has no room, or drains, as the next table says.
func (t *requestState) hasUntried() bool {
	for _, u := range t.service.rows {
		if !contains(t.tried, u) {
			return true
		}
	}
	return false
}

// waitForNewTable waits for another table than r; false when the hold is over.
func (t *requestState) waitForNewTable(ctx context.Context, r *routingTable) bool {
	timeout := time.NewTimer(t.holdRemaining())
	defer timeout.Stop()
	select {
	case <-r.changed:
		return true
	case <-timeout.C:
	case <-ctx.Done():
	}
	return false
}

// holdRemaining is what is left of the hold, which begins when it is first needed.
func (t *requestState) holdRemaining() time.Duration {
	if t.holdDeadline.IsZero() {
		t.holdDeadline = time.Now().Add(t.proxy.cfg.Hold)
		if !t.responseDeadline.IsZero() && t.responseDeadline.Before(t.holdDeadline) {
			t.holdDeadline = t.responseDeadline
		}
	}
	return time.Until(t.holdDeadline)
}

// responseTimeout is how long the row at hand has to begin its answer: all tries and waits of
// a request share one limit. 0 is for ever.
func (t *requestState) responseTimeout() time.Duration {
	if t.responseDeadline.IsZero() || len(t.tried) < 2 && t.holdDeadline.IsZero() {
		return t.service.Timeout
	}
	return max(time.Until(t.responseDeadline), time.Millisecond)
}

// restartResponseDeadline begins the wait for the answer anew: what the client took to send its body
// is not the row's time.
func (t *requestState) restartResponseDeadline() {
	if d := t.service.Timeout; d > 0 {
		t.responseDeadline = time.Now().Add(d)
	}
}

// refresh goes on with the newest table. A service that has gone has no rows.
func (t *requestState) refresh() {
	t.routing = t.proxy.routing.Load()
	if s := t.findService(t.routing); s != nil && s.Name == t.service.Name {
		t.service = s
		return
	}
	gone := *t.service
	gone.rows = nil
	t.service = &gone
}

// releaseUpstream counts the request out of the row it was on.
func (t *requestState) releaseUpstream() {
	if u := t.upstream; u != nil {
		t.upstream = nil
		u.release()
		t.service.queue.notifyRelease()
	}
}

func (t *requestState) reportFailure(u *upstream, err error) {
	if u.eject(time.Now()) {
		t.proxy.metrics.ejections.Add(1)
	}
	t.proxy.suspects.Suspect(t.service.Name, u.Number, u.Generation, err.Error())
}

// errCrashed replaces the response of a crashed container for a browser, which then shows the
// waiting page and reloads it.
var errCrashed = &localResponse{status: http.StatusServiceUnavailable, message: "the container has crashed; try again in a moment"}

// afterServerError decides what follows a 5xx response from u. If u has crashed and the request
// changes nothing, another row is tried. If there is none, a browser gets errCrashed. With
// neither a retry nor an error, the client gets the response.
func (t *requestState) afterServerError(ctx context.Context, code int, u *upstream, replayable, browser bool) (retry bool, err error) {
	switch {
	case !t.detectCrash(ctx, code, u):
	case isSafeMethod(t.method) && replayable && !t.delivered && t.waitForUntried(ctx) && t.allowResend():
		return true, nil
	case browser:
		return false, errCrashed
	}
	return false, nil
}

// detectCrash says whether a 5xx answer of u comes of a crash: its health API fails too,
// asked after the answer. Then u is passed over, and the leader told.
func (t *requestState) detectCrash(ctx context.Context, code int, u *upstream) bool {
	path, host := t.service.healthEndpoint(u)
	if code < 500 || path == "" {
		return false
	}
	if u.health.check(func() bool {
		return t.proxy.probeHealth(ctx, u, path, host, cmp.Or(t.service.HealthTimeout, defaultHealthTimeout))
	}) || ctx.Err() != nil {
		return false
	}
	t.reportFailure(u, errors.New("answered "+http.StatusText(code)+" and is not healthy"))
	return true
}

// healthEndpoint is where a row is asked for its health; no path where it is not by HTTP.
func (s *service) healthEndpoint(u *upstream) (path, host string) {
	switch {
	case u.Unasked:
		return "", ""
	case u.HealthPath != "":
		return u.HealthPath, u.HealthHost
	}
	return s.HealthPath, s.HealthHost
}

// defaultHealthTimeout bounds the question whether a row that answered 5xx has crashed, where its
// service does not say how long it may take: a row that is slow is not one that fails.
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
		return errors.Is(err, errNodeResources) // it could not be asked
	}
	defer resp.Body.Close()
	io.Copy(io.Discard, io.LimitReader(resp.Body, maxHeaderBytes)) // so that the connection is kept
	return resp.StatusCode >= 200 && resp.StatusCode <= 299 || resp.StatusCode == http.StatusNotFound && path == defaultHealthPath
}

// defaultHealthPath is what rows are asked for whose spec names no path. Most have none, and are well.
const defaultHealthPath = internalPrefix + "health"
