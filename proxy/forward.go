package proxy

import (
	"errors"
	"io"
	"net/http"
	"os"
	"time"
)

// serveRequest serves the parsed request. streaming means that its body is not completely buffered,
// or that it asks for an upgrade.
func (c *clientConn) serveRequest(streaming bool) {
	w := c.w
	t := &w.state
	c.recheckAt.Store(0)
	c.silentSince.Store(0)
	c.phase = phaseForwarding
	if !c.setTimeout(0) { // the previous phase timed out, but a request that has arrived gets its own timeouts
		c.clearTimeout()
	}
	err := t.begin(c.proxy, c.listenerService, w.req.method, unsafeString(w.req.host), w.req.path, time.Now(), c.intercept())
	t.client = c
	if err == nil {
		err = c.admit()
	}
	if err != nil {
		if !streaming && w.req.length > 0 {
			w.r += int(w.req.length)
		}
		c.writeError(err, streaming || !w.req.keepAlive())
		c.finishRequest(responseFor(err).status)
		return
	}
	w.req.stripLen = encodedPrefixLen(w.req.target, t.stripLen)
	w.out = w.req.append(w.out[:0], &c.peer)
	var p *bodyPump
	if !streaming {
		if n := int(w.req.length); n > 0 {
			w.out = append(w.out, w.in[w.r:w.r+n]...)
			w.r += n
		}
	} else if !w.req.wantsUpgrade() {
		p = newBodyPump(c)
	}
	c.finishRequest(c.forwardWithRetries(p))
}

// finishRequest releases and records a request that completed with the given status code.
func (c *clientConn) finishRequest(code int) {
	w := c.w
	w.state.releaseUpstream()
	c.silentSince.Store(0)
	c.proxy.recordRequest(&w.state, code, w.req.method, unsafeString(w.req.target), c.peer.ip, unsafeString(w.req.id))
	if len(w.out) > maxPooledBuffer {
		w.out = make([]byte, 0, initialBufferSize)
	}
}

// admit checks a request against its service's redirects and limits.
func (c *clientConn) admit() error {
	if t := &c.w.state; t.listenerService == "" {
		if err := t.service.matchRedirect(t.host, t.path, unsafeString(c.w.req.target)); err != nil {
			return err
		}
	}
	if maxBody := c.w.state.service.MaxBody; maxBody > 0 && c.w.req.length > maxBody {
		return bodyTooLarge(maxBody)
	}
	return checkMaxForwards(c.w.req.method, c.w.req.maxForwards)
}

// writeError writes the response for err. end means that the connection must be closed.
func (c *clientConn) writeError(err error, end bool) {
	if errors.Is(err, errClientGone) {
		c.closing = true
		return
	}
	r := responseFor(err).withServicePage(c.w.state.service)
	c.proxy.metrics.countLimit(r.limit)
	end = end || c.draining() || c.timedOut()
	if end {
		c.closing = true
		c.finalResponse = r.append(nil, &c.w.req, true)
		// Do not wait for the rest of a body that is malformed or too slow.
		c.bodyLeft = !c.w.req.hasNoBody() && r.status != http.StatusBadRequest && r.status != http.StatusRequestTimeout
		return
	}
	c.setTimeout(c.proxy.cfg.BodyTimeout)
	if c.write(r.append(c.w.respOut[:0], &c.w.req, false)) != nil {
		c.closing = true
	}
}

// forwardWithRetries sends the request to the row whose turn it is, and retries on other rows when
// that is safe. It returns the status code that the client got.
func (c *clientConn) forwardWithRetries(p *bodyPump) int {
	t := &c.w.state
	for {
		if err := t.claimUpstream(c.ctx); err != nil {
			c.writeError(err, p != nil || !c.w.req.keepAlive())
			return responseFor(err).status
		}
		u := t.upstream
		if u.HTTP2 {
			c.writeError(errHTTP2Required, p != nil || !c.w.req.keepAlive())
			return errHTTP2Required.status
		}
		o := c.attempt(u, p)
		if o.err == nil && !o.retry {
			return o.code
		}
		if o.responded {
			c.closing = true // the client has a partial response, so no other can follow
			return o.code
		}
		if o.retry {
			t.prepareRetry(u, errUnreachable)
			continue
		}
		if err := t.handleFailure(u, o.err, o.sent, !p.started()); err != nil {
			c.writeError(err, p != nil || !c.w.req.keepAlive())
			return responseFor(err).status
		}
	}
}

// attemptResult is the result of one attempt to forward a request.
type attemptResult struct {
	code      int   // status code of the response
	err       error // set if the response was not completed
	sent      sendState
	responded bool // part of the response has been written to the client
	retry     bool // the row has crashed, and another one may be tried
}

// attempt sends the request to one row and its response to the client. A request that cannot be
// retried only reuses a connection that is assumed to be open.
func (c *clientConn) attempt(u *upstream, p *bodyPump) attemptResult {
	reached := sentNothing // across all connections of this attempt
	recentOnly := !isIdempotent(c.w.req.method) || c.w.state.delivered
	for rc := u.idle.get(c.proxy.clients.now.Load(), recentOnly); ; rc = nil {
		if rc == nil {
			var err error
			if rc, err = c.proxy.dial(c.ctx, u.Addr); err != nil {
				if c.ctx.Err() != nil { // the node is shutting down, which is not the row's fault
					err = errClientGone
				}
				return attemptResult{err: err, sent: reached}
			}
		}
		reused := !rc.fresh
		c.attachUpstream(rc)
		o, noResponse := c.forward(u, rc, p)
		if !isNetworkUnreachable(o.err) {
			reached = max(reached, o.sent)
			o.sent = reached
		}
		// The row may have just closed the idle connection. That says nothing about its health, so
		// try a new connection.
		if reused && noResponse && !p.started() && (errors.Is(o.err, errStaleConn) || isIdempotent(c.w.req.method) && !errors.Is(o.err, errResponseTimeout) && !errors.Is(o.err, errClientGone)) {
			c.releaseConn(rc, false)
			if !errors.Is(o.err, errStaleConn) { // the row may have received the request
				c.proxy.metrics.retries.Add(1)
			}
			continue
		}
		return o
	}
}

// releaseConn returns an upstream connection to the idle pool, or closes it.
func (c *clientConn) releaseConn(rc *upstreamConn, keep bool) {
	if !c.attachUpstream(nil) || !keep {
		rc.Close()
		return
	}
	rc.markIdle(c.proxy.clients.now.Load(), c.w.resp.keepAliveSeconds)
	if !c.w.state.upstream.idle.put(rc) {
		rc.Close()
	}
}

// forward sends the request and handles the response on rc. noResponse means that the row sent
// nothing at all.
func (c *clientConn) forward(u *upstream, rc *upstreamConn, p *bodyPump) (o attemptResult, noResponse bool) {
	w := c.w
	w.respR, w.respW = 0, 0
	var n int
	var err error
	if p == nil {
		c.setTimeout(w.state.responseTimeout())
		c.startProbing()
		n, err = rc.roundTrip(w.out, w.respIn)
	} else if !rc.fresh && !rc.isClean() {
		err = errStaleConn
	} else if rc.wrote, err = c.sendHeader(rc); err == nil {
		p.start(rc)
		n, err = rc.Read(w.respIn)
	}
	w.respW = n
	if err != nil {
		if rc.unreachable.Load() {
			err = errAckTimeout
		}
		o := attemptResult{err: c.upstreamError(err), sent: sentMaybe}
		if errors.Is(err, errStaleConn) || rc.wrote == 0 && u.Direct {
			o.sent = sentNothing
		}
		if e := p.stop(rc); e != nil {
			o.err = e
		}
		if !errors.Is(err, errStaleConn) || rc.fresh {
			c.releaseConn(rc, false)
		}
		return o, true
	}
	o = c.handleResponse(u, rc, p)
	return o, false
}

// sendHeader sends the header of a request whose body is streamed.
func (c *clientConn) sendHeader(rc *upstreamConn) (int, error) {
	c.setTimeout(c.proxy.cfg.BodyTimeout)
	return rc.Write(c.w.out)
}

// upstreamError translates an error on the upstream connection.
func (c *clientConn) upstreamError(err error) error {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		switch {
		case c.timedOut():
			return errResponseTimeout
		case c.clientGone.Load():
			c.proxy.metrics.countLimit(limitClientGone)
			return errClientGone
		}
	}
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}
