package proxy

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"time"
)

// trip is one request on its way: where it may go and where it went. Both paths use it.
type trip struct {
	proxy    *Proxy
	client   *client  // nil where the context tells that it has gone
	routing  *routing // that service is from
	service  *service
	inside   string // name of the service whose door it came by
	host     string // as it was sent
	path     string // decoded
	cut      int    // bytes of it that the service does not see
	method   string
	began    time.Time
	hold     time.Time // when the wait for a row ends; zero until one is needed
	late     time.Time // when an answer has to have begun; zero: no limit
	turn     uint64
	source   Source      // "" until there is a turn
	row      *upstream   // claimed
	answered *upstream   // the row that answered
	tried    []*upstream // at most once a row
	taken    bool        // a container has had the request and did not answer
	avoid    string      // node of the row that failed last
	last     error       // what the client is told if there is no other row
}

// begin finds the service and counts the request, or refuses it. Where aside is not nil that
// is the answer, and no service gets it. The trip's memory of rows is reused.
func (t *trip) begin(p *Proxy, inside, method, host, path string, now time.Time, aside error) error {
	r := p.routing.Load()
	*t = trip{proxy: p, routing: r, inside: inside, host: host, path: path, method: method, began: now, tried: t.tried[:0]}
	t.service = t.find(r)
	if inside == "" {
		if path == alive {
			return p.alive(r)
		}
		if aside != nil {
			return aside
		}
	}
	if t.service == nil {
		return r.nobody(host)
	}
	if d := t.service.Timeout; d > 0 {
		t.late = now.Add(d)
	}
	if inside == "" {
		t.cut = t.service.cut(path)
	}
	if seen := inner(path, t.cut); internal(path) || t.cut > 0 && internal(seen) {
		if !t.service.ExposeInternal {
			return errInternal
		}
		return nil
	}
	if counts(t.service, inner(path, t.cut)) {
		t.service.turns.served.Add(1)
	}
	return nil
}

// find is the service that the request is for, by that table.
func (t *trip) find(r *routing) *service {
	if t.inside != "" {
		return r.services[t.inside]
	}
	return r.match(t.host, t.path)
}

// next claims the next row: that of the request's turn, then the ones after it. It
// waits where none is in rotation, or all are full.
func (t *trip) next(ctx context.Context) error {
	if len(t.tried) > 0 {
		t.refresh()
	}
	for {
		if t.take(ctx) {
			return nil
		}
		r := t.proxy.routing.Load()
		if r != t.routing { // it is not from the newest table that there was none
			t.refresh()
			continue
		}
		if t.untried() {
			err := t.service.line.wait(ctx, t.left(), t.changes, func() bool { t.refresh(); return t.take(ctx) })
			// Before the last try for a row, or a throttle that ends between both would refuse the request.
			waits := err == errBusy && ctx.Err() == nil && t.waitsOn()
			if err != nil && ctx.Err() == nil && t.takeEjected() {
				return nil
			}
			if waits {
				continue
			}
			return err
		}
		if !t.changed(ctx, r) {
			return cmp.Or[error](t.last, errNoRow)
		}
		t.refresh()
	}
}

// changes returns what is closed when another table than the one in force comes.
func (t *trip) changes() <-chan struct{} { return t.proxy.routing.Load().changed }

// another says whether there is a row that has not been tried, and waits for one as
// long as the hold allows.
func (t *trip) another(ctx context.Context) bool {
	for {
		r := t.proxy.routing.Load()
		t.refresh()
		if t.untried() {
			return true
		}
		if !t.changed(ctx, r) {
			return false
		}
	}
}

// take claims a row, after it has taken the request's turn.
func (t *trip) take(ctx context.Context) bool {
	if len(t.service.rows) == 0 {
		return false
	}
	if t.source == "" {
		t.turn, t.source = t.service.turns.take(ctx, t.service.exact)
	}
	if t.row = t.service.pick(t.turn, t.tried, t.avoid); t.row == nil {
		return false
	}
	t.tried = append(t.tried, t.row)
	return true
}

// takeEjected claims a row that was passed over, when the others have had no room for as long
// as the request may wait: an answer is likelier from there than from here.
func (t *trip) takeEjected() bool {
	if t.source == "" {
		return false
	}
	if t.row = t.service.pickEjected(t.turn, t.tried); t.row == nil {
		return false
	}
	t.tried = append(t.tried, t.row)
	return true
}

// untried says whether a row of the rotation has not been tried. One that could not be
// claimed has no room, or drains, as the next table says.
func (t *trip) untried() bool {
	for _, u := range t.service.rows {
		if !contains(t.tried, u) {
			return true
		}
	}
	return false
}

// changed waits for another table than r; false when the hold is over.
func (t *trip) changed(ctx context.Context, r *routing) bool {
	timeout := time.NewTimer(t.left())
	defer timeout.Stop()
	select {
	case <-r.changed:
		return true
	case <-timeout.C:
	case <-ctx.Done():
	}
	return false
}

// left is what is left of the hold, which begins when it is first needed.
func (t *trip) left() time.Duration {
	if t.hold.IsZero() {
		t.hold = time.Now().Add(t.proxy.cfg.Hold)
		if !t.late.IsZero() && t.late.Before(t.hold) {
			t.hold = t.late
		}
	}
	return time.Until(t.hold)
}

// patience is how long the row at hand has to begin its answer: all tries and waits of
// a request share one limit. 0 is for ever.
func (t *trip) patience() time.Duration {
	if t.late.IsZero() || len(t.tried) < 2 && t.hold.IsZero() {
		return t.service.Timeout
	}
	return max(time.Until(t.late), time.Millisecond)
}

// uploaded begins the wait for the answer anew: what the client took to send its body
// is not the row's time.
func (t *trip) uploaded() {
	if d := t.service.Timeout; d > 0 {
		t.late = time.Now().Add(d)
	}
}

// refresh goes on with the newest table. A service that has gone has no rows.
func (t *trip) refresh() {
	t.routing = t.proxy.routing.Load()
	if s := t.find(t.routing); s != nil && s.Name == t.service.Name {
		t.service = s
		return
	}
	gone := *t.service
	gone.rows = nil
	t.service = &gone
}

// settle counts the request out of the row it was on.
func (t *trip) settle() {
	if u := t.row; u != nil {
		t.row = nil
		u.settle()
		t.service.line.settled()
	}
}

func (t *trip) blame(u *upstream, err error) {
	if u.eject(time.Now()) {
		t.proxy.metrics.ejections.Add(1)
	}
	t.proxy.suspects.Suspect(t.service.Name, u.Number, u.Generation, err.Error())
}

// errCrashed replaces the response of a crashed container for a browser, which then shows the
// waiting page and reloads it.
var errCrashed = &refusal{status: http.StatusServiceUnavailable, message: "the container has crashed; try again in a moment"}

// afterServerError decides what follows a 5xx response from u. If u has crashed and the request
// changes nothing, another row is tried. If there is none, a browser gets errCrashed. With
// neither a retry nor an error, the client gets the response.
func (t *trip) afterServerError(ctx context.Context, code int, u *upstream, whole, browser bool) (retry bool, err error) {
	switch {
	case !t.crashed(ctx, code, u):
	case safe(t.method) && whole && !t.taken && t.another(ctx) && t.oneMore():
		return true, nil
	case browser:
		return false, errCrashed
	}
	return false, nil
}

// crashed says whether a 5xx answer of u comes of a crash: its health API fails too,
// asked after the answer. Then u is passed over, and the leader told.
func (t *trip) crashed(ctx context.Context, code int, u *upstream) bool {
	path, host := t.service.healthOf(u)
	if code < 500 || path == "" {
		return false
	}
	if u.health.ask(func() bool {
		return t.proxy.healthy(ctx, u, path, host, cmp.Or(t.service.HealthTimeout, healthTimeout))
	}) || ctx.Err() != nil {
		return false
	}
	t.blame(u, errors.New("answered "+http.StatusText(code)+" and is not healthy"))
	return true
}

// healthOf is where a row is asked for its health; no path where it is not by HTTP.
func (s *service) healthOf(u *upstream) (path, host string) {
	switch {
	case u.Unasked:
		return "", ""
	case u.HealthPath != "":
		return u.HealthPath, u.HealthHost
	}
	return s.HealthPath, s.HealthHost
}

// healthTimeout bounds the question whether a row that answered 5xx has crashed, where its
// service does not say how long it may take: a row that is slow is not one that fails.
const healthTimeout = 300 * time.Millisecond

func (p *Proxy) healthy(ctx context.Context, u *upstream, path, host string, limit time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+u.Addr+path, nil)
	if err != nil {
		return false
	}
	req.Host = host
	by := p.transport
	if u.HTTP2 {
		by = p.prior
	}
	resp, err := by.RoundTrip(req)
	if err != nil {
		return errors.Is(err, errNode) // it could not be asked
	}
	defer resp.Body.Close()
	io.Copy(io.Discard, io.LimitReader(resp.Body, maxHead)) // so that the connection is kept
	return resp.StatusCode >= 200 && resp.StatusCode <= 299 || resp.StatusCode == http.StatusNotFound && path == unnamedHealth
}

// unnamedHealth is what rows are asked for whose spec names no path. Most have none, and are well.
const unnamedHealth = internals + "health"
