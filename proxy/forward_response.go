package proxy

import (
	"bytes"
	"errors"
	"net"

	"orch/proxy/http1"
)

// readResponseHeader reads and parses the next response header.
func (c *clientConn) readResponseHeader(rc *upstreamConn) error {
	bufs := c.bufs
	scan := 0
	for {
		if scan == 0 && bufs.skipEmptyLines() {
			c.noteStrayBytes(rc)
		}

		buffered := bufs.respIn[bufs.respR:bufs.respW]
		if err := http1.CheckResponseStart(buffered); err != nil {
			return responseFor(err)
		}

		end, next := http1.ScanResponseHeader(buffered, scan)
		if end > http1.MaxHeaderBytes || (end == 0 && len(buffered) > http1.MaxHeaderBytes) {
			return responseFor(http1.ErrResponseTooLarge)
		}
		if end > 0 {
			bufs.respR += end
			if err := bufs.resp.parse(buffered[:end]); err != nil {
				return responseFor(err)
			}
			rc.singleUse = rc.singleUse || bufs.resp.ConnClose // an interim response counts too
			return nil
		}

		scan = next
		c.makeReadSpace()

		n, err := rc.Read(bufs.respIn[bufs.respW:])
		if err != nil {
			return c.upstreamError(err)
		}
		bufs.respW += n
	}
}

// skipEmptyLines drops the line endings that a row has sent after its previous response, and reports whether
// there were any.
func (b *requestBuffers) skipEmptyLines() bool {
	start := b.respR
	for b.respR < b.respW && (b.respIn[b.respR] == '\r' || b.respIn[b.respR] == '\n') {
		b.respR++
	}
	return b.respR > start
}

// makeReadSpace compacts or grows the response buffer so that more can be read into it.
func (c *clientConn) makeReadSpace() {
	bufs := c.bufs
	if bufs.respR > 0 {
		bufs.respW = copy(bufs.respIn, bufs.respIn[bufs.respR:bufs.respW])
		bufs.respR = 0
	}
	if bufs.respW == len(bufs.respIn) {
		grown := make([]byte, 2*len(bufs.respIn))
		copy(grown, bufs.respIn)
		bufs.respIn = grown
	}
}

// handleResponse reads the upstream's response and writes it to the client.
func (c *clientConn) handleResponse(rc *upstreamConn) attemptResult {
	bufs, resp := c.bufs, &c.bufs.resp
	state := &bufs.state
	if err := c.readFinalHeader(rc); err != nil {
		return c.abortAttempt(rc, err)
	}

	c.headerWait.end()
	if resp.Code == 101 {
		if !bufs.req.wantsUpgrade() || !bytes.EqualFold(resp.Protocol, bufs.req.Protocol) || !resp.ConnUpgrade {
			return c.abortAttempt(rc, errResponseUpgrade)
		}
		state.countResponse(rc.row, resp.Code)
		if err := state.beginStream(); err != nil {
			return c.abortAttempt(rc, err)
		}
		return c.tunnel(rc)
	}

	c.dropExcess(rc)
	rc = c.retryMissingAsset(rc)

	state.countResponse(rc.row, resp.Code)
	if resp.Code >= 500 {
		retry, err := state.afterServerError(c.ctx, resp.Code, rc.row, bufs.pump == nil, bufs.req.acceptsHTML())
		if err != nil {
			return c.abortAttempt(rc, err)
		}
		if retry {
			c.discardConn(rc)
			return attemptResult{retry: true}
		}
	}

	if err := bufs.checkBodyStart(); err != nil {
		return c.abortAttempt(rc, err)
	}
	if resp.BodyLength(bufs.req.Method) < 0 && isEventStream(resp.Get("Content-Type")) {
		if err := state.beginStream(); err != nil {
			return c.abortAttempt(rc, err)
		}
	}

	c.relayResponse(rc)
	return attemptResult{code: resp.Code, sent: sentMaybe, responded: true}
}

// readFinalHeader passes interim responses on until it has parsed a final one, or 101.
func (c *clientConn) readFinalHeader(rc *upstreamConn) error {
	r, resp := &c.bufs.req, &c.bufs.resp
	for {
		if err := c.readResponseHeader(rc); err != nil {
			return err
		}
		if resp.Code >= 200 || resp.Code == 101 {
			return nil
		}
		if r.Minor == 1 && (resp.Code != 100 || r.Expect) && c.frontEnd().writeInterim() != nil {
			return errClientGone
		}
	}
}

// dropExcess discards what the row has sent beyond the end of a response of known length.
func (c *clientConn) dropExcess(rc *upstreamConn) {
	bufs := c.bufs
	declared := bufs.resp.BodyLength(bufs.req.Method)
	if declared >= 0 && int64(bufs.respW-bufs.respR) > declared {
		bufs.respW = bufs.respR + int(declared)
		c.noteStrayBytes(rc)
	}
}

// abortAttempt ends an attempt whose response the client has not started to receive.
func (c *clientConn) abortAttempt(rc *upstreamConn, err error) attemptResult {
	if e := c.bufs.pump.stop(rc); e != nil {
		err = e
	}
	c.discardConn(rc)
	return attemptResult{err: err, sent: sentMaybe}
}

// relayResponse writes the parsed final response and its body to the client, and releases rc.
func (c *clientConn) relayResponse(rc *upstreamConn) {
	bufs, pump := c.bufs, c.bufs.pump
	pump.markResponded()
	bufs.editLocation()

	e := bufs.negotiateCompression()
	defer c.proxy.encoders.release(e)

	complete := false
	defer func() { c.releaseConn(rc, complete) }() // also after a panic, so that no spool keeps its budget

	c.offerSpooling(rc)
	c.awaitClient()
	bufs.responseChunks.ResetForResponse()
	err := c.frontEnd().writeResponse(rc, e)
	bufs.state.servedBy = rc.row

	uploadErr := pump.stop(rc)
	if err != nil {
		c.noteResponseError(err, uploadErr)
		c.frontEnd().cutResponse(err)
	}
	complete = err == nil && pump.sentAll()
}

// releaseConn detaches the connection of a response, and keeps it if it can carry another request.
func (c *clientConn) releaseConn(rc *upstreamConn, complete bool) {
	bufs := c.bufs
	interrupted := !c.attachUpstream(nil)
	if rc.spool != nil {
		rc.singleUse = true // the spool is still reading from it
		defer rc.spool.close()
	}
	if interrupted || !complete {
		rc.Close()
		return
	}

	if bufs.respR < bufs.respW {
		c.noteStrayBytes(rc)
	}
	endedAtEOF := bufs.resp.EndsAtEOF() && !bufs.resp.HasNoBody(bufs.req.Method)
	rc.singleUse = rc.singleUse || endedAtEOF || bufs.responseChunks.Malformed
	c.keepOrClose(rc, &bufs.resp)
}

// noteResponseError counts the limit, if any, that has ended a response early, and records the reason.
func (c *clientConn) noteResponseError(err, uploadErr error) {
	switch {
	case errors.Is(err, net.ErrClosed) && uploadErr != nil: // the pump has closed the connection
		err = uploadErr
	case errors.Is(err, errResponseTimeout):
		c.proxy.metrics.countLimit(limitQuietTime)
	case errors.Is(err, errClientGone) && c.timedOut():
		c.proxy.metrics.countLimit(limitBodyTime)
		err = errClientStalled
	}
	c.bufs.state.noteCutResponse(c.ctx, err)
}

// awaitUpstream starts the timeout for more response data from the upstream.
func (c *clientConn) awaitUpstream() {
	c.setTimeout(c.proxy.cfg.ResponseIdleTimeout)
	c.startProbing()
}

// awaitClient starts the timeout for the client to read pending output.
func (c *clientConn) awaitClient() {
	c.silentSince.Store(writingToClient)
	c.setTimeout(c.clientLimits().BodyTimeout)
}

// readMore reads from the upstream into the response buffer.
func (c *clientConn) readMore(rc *upstreamConn) error {
	bufs := c.bufs
	c.awaitUpstream()
	for {
		n, err := rc.readBody(bufs.respIn[bufs.respW:])
		bufs.respW += n
		if n > 0 {
			c.awaitClient()
			return nil
		}
		if err != nil {
			return err
		}
	}
}
