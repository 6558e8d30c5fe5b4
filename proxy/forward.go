package proxy

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"os"
	"time"
)

// requestKind distinguishes the requests that need more from the connection than what is buffered.
type requestKind uint8

const (
	bufferedRequest  requestKind = iota
	streamingRequest             // its body is not completely buffered, or it asks for an upgrade
)

// serveRequest serves the parsed request.
func (c *clientConn) serveRequest(kind requestKind) {
	bufs := c.bufs
	state := &bufs.state
	c.recheckAt.Store(0)
	c.silentSince.Store(0)
	c.phase = phaseForwarding

	if !c.setTimeout(0) { // the previous phase timed out, but a request that has arrived gets its own timeouts
		c.clearTimeout()
	}

	err := state.begin(c.proxy, c.listenerService, bufs.req.method, unsafeString(bufs.req.host), bufs.req.path, time.Now(), c.intercept())
	state.client = c
	if err == nil {
		err = c.admit()
	}
	if err != nil {
		if kind == bufferedRequest && bufs.req.length > 0 {
			bufs.r += int(bufs.req.length)
		}
		c.writeError(err, kind == streamingRequest || !bufs.req.keepAlive())
		c.finishRequest(responseFor(err).status)
		return
	}

	bufs.req.stripLen = encodedPrefixLen(bufs.req.target, state.stripLen)
	bufs.req.singleUse = state.needsOwnConn()
	bufs.out = bufs.req.append(bufs.out[:0], &c.peer)

	var pump *bodyPump
	if kind == bufferedRequest {
		if n := int(bufs.req.length); n > 0 {
			bufs.out = append(bufs.out, bufs.in[bufs.r:bufs.r+n]...)
			bufs.r += n
		}
	} else if !bufs.req.wantsUpgrade() {
		pump = newBodyPump(c)
	}

	code, err := c.forwardWithRetries(pump)
	if err != nil {
		c.writeError(err, pump != nil || !bufs.req.keepAlive())
		code = responseFor(err).status
	}
	c.finishRequest(code)
}

// finishRequest releases and records a request that completed with the given status code.
func (c *clientConn) finishRequest(code int) {
	bufs := c.bufs
	bufs.state.releaseUpstream()
	c.silentSince.Store(0)
	c.proxy.recordRequest(&bufs.state, code, bufs.req.method, unsafeString(bufs.req.target), c.peer.ip, unsafeString(bufs.req.id))
	if len(bufs.out) > maxPooledBuffer {
		bufs.out = make([]byte, 0, initialBufferSize)
	}
}

// admit checks a request against its service's rules and limits.
func (c *clientConn) admit() error {
	if err := c.bufs.state.admit(c.ctx, &c.peer, &c.bufs.req, unsafeString(c.bufs.req.target)); err != nil {
		return err
	}
	if maxBody := c.bufs.state.service.MaxBody; maxBody > 0 && c.bufs.req.length > maxBody {
		return bodyTooLarge(maxBody)
	}
	return checkMaxForwards(c.bufs.req.method, c.bufs.req.maxForwards)
}

// writeError writes the response for err. closeAfter means that the connection must be closed.
func (c *clientConn) writeError(err error, closeAfter bool) {
	c.bufs.state.noteLocalResponse(responseFor(err))
	c.bufs.state.noteShutdown(c.ctx)
	if errors.Is(err, errClientGone) {
		c.closing = true
		return
	}

	r := responseFor(err).forService(c.bufs.state.service)
	c.proxy.metrics.countLimit(r.limit)
	closeAfter = closeAfter || c.draining() || c.timedOut()
	if closeAfter {
		c.closing = true
		c.finalResponse = r.append(nil, &c.bufs.req, thenClose)
		// Do not wait for the rest of a body that is malformed or too slow.
		c.bodyLeft = !c.bufs.req.hasNoBody() && r.status != http.StatusBadRequest && r.status != http.StatusRequestTimeout
		return
	}

	c.setTimeout(c.clientLimits().BodyTimeout)
	if c.write(r.append(c.bufs.respOut[:0], &c.bufs.req, thenKeepOpen)) != nil {
		c.closing = true
	}
}

// forwardWithRetries sends the request to the row whose turn it is, and retries on other rows when
// that is safe. It returns the status code that the client got, or the error to respond with.
func (c *clientConn) forwardWithRetries(pump *bodyPump) (code int, err error) {
	state := &c.bufs.state
	for {
		if err := state.claimUpstream(c.ctx); err != nil {
			return 0, err
		}

		u := state.upstream
		if u.HTTP2 {
			return 0, errHTTP2Required
		}

		result := c.attempt(u, pump)
		if result.err == nil && !result.retry {
			return result.code, nil
		}
		if result.responded {
			c.closing = true // the client has a partial response, so no other can follow
			return result.code, nil
		}

		u = state.upstream // another build may have taken over; see retryMissingAsset
		if result.retry {
			state.prepareRetry(u, errUnreachable)
			continue
		}

		if err := state.handleFailure(u, result.err, result.sent, !pump.started()); err != nil {
			return 0, err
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
// retried only reuses a connection that has been idle for at most safeIdleMillis.
func (c *clientConn) attempt(u *upstream, pump *bodyPump) attemptResult {
	sent := sentNothing // across all connections of this attempt
	recentOnly := !isIdempotent(c.bufs.req.method) || c.bufs.state.delivered
	for rc := u.idle.get(c.proxy.clients.now.Load(), recentOnly); ; rc = nil {
		if rc == nil {
			var err error
			if rc, err = c.proxy.dial(c.ctx, u.Addr); err != nil {
				if c.ctx.Err() != nil { // the node is shutting down, which is not the row's fault
					err = errClientGone
				}
				return attemptResult{err: err, sent: sent}
			}
			rc.row = u
		}

		reused := !rc.fresh
		c.attachUpstream(rc)
		c.headerWait.begin(u, c.bufs.state.lateWatcher(u))
		result, noResponse := c.forward(u, rc, pump)
		c.headerWait.end()

		if !isNetworkUnreachable(result.err) {
			sent = max(sent, result.sent)
			result.sent = sent
		}

		// The row may have just closed the idle connection. That says nothing about its health, so
		// try a new connection.
		if reused && noResponse && !pump.started() && mayResendOnNewConn(c.bufs.req.method, result.err) {
			c.discardConn(rc)
			if !errors.Is(result.err, errStaleConn) { // the row may have received the request
				c.proxy.metrics.retries.Add(1)
			}
			continue
		}

		return result
	}
}

// releaseConn returns an upstream connection to the idle pool, or closes it.
func (c *clientConn) releaseConn(rc *upstreamConn, keep bool) {
	if !c.attachUpstream(nil) || !keep || rc.singleUse || c.bufs.req.singleUse {
		rc.Close()
		return
	}
	rc.markIdle(c.proxy.clients.now.Load(), c.bufs.resp.keepAliveSeconds)
	if !c.bufs.state.upstream.idle.put(rc) {
		rc.Close()
	}
}

// discardConn detaches and closes an upstream connection that cannot be reused.
func (c *clientConn) discardConn(rc *upstreamConn) {
	c.attachUpstream(nil)
	rc.Close()
}

// forward sends the request and handles the response on rc. noResponse means that the row sent
// nothing for this request.
func (c *clientConn) forward(u *upstream, rc *upstreamConn, pump *bodyPump) (result attemptResult, noResponse bool) {
	bufs := c.bufs
	bufs.respR, bufs.respW = 0, 0

	var n int
	var err error
	if pump == nil {
		c.setTimeout(bufs.state.responseTimeout())
		c.awaitHeader()
		n, err = rc.roundTrip(bufs.out, bufs.respIn)
	} else if !rc.fresh && !rc.isClean() {
		err = errStaleConn
	} else if rc.wrote, err = c.sendHeader(rc); err == nil {
		pump.start(rc)
		n, err = rc.Read(bufs.respIn)
	}

	bufs.respW = n
	if err == nil && !rc.fresh && checkResponseStart(bytes.TrimLeft(bufs.respIn[:n], "\r\n")) != nil {
		err = errResponseLeftover // it belongs to the previous response, so this request may still be resent
	}

	if err != nil {
		if rc.unreachable.Load() {
			err = errAckTimeout
		}

		result := attemptResult{err: c.upstreamError(err), sent: sentMaybe}
		if errors.Is(err, errStaleConn) || (rc.wrote == 0 && u.Direct) {
			result.sent = sentNothing
		}
		if e := pump.stop(rc); e != nil {
			result.err = e
		}
		if !errors.Is(err, errStaleConn) || rc.fresh {
			c.discardConn(rc)
		}

		return result, true
	}

	result = c.handleResponse(u, rc, pump)
	return result, false
}

// awaitHeader is called when the row has the whole request, or is about to.
func (c *clientConn) awaitHeader() {
	c.startProbing()
	c.headerWait.markSent(c.proxy.clients.elapsedMillis())
}

// sendHeader sends the header of a request whose body is streamed.
func (c *clientConn) sendHeader(rc *upstreamConn) (int, error) {
	c.setTimeout(c.proxy.cfg.BodyTimeout)
	return rc.Write(c.bufs.out)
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
