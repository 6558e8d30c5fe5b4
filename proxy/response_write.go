package proxy

import (
	"bytes"
	"errors"
	"io"
	"os"
)

// handleResponse reads the upstream's response and writes it to the client.
func (c *clientConn) handleResponse(u *upstream, rc *upstreamConn, p *bodyPump) attemptResult {
	w, a := c.w, &c.w.resp
	for {
		if err := c.readResponseHeader(rc); err != nil {
			return c.abortAttempt(rc, p, err)
		}
		if a.code >= 200 || a.code == 101 {
			break
		}
		if w.req.minor == 1 && (a.code != 100 || w.req.expect) {
			w.respOut = a.append(w.respOut[:0], &w.req, &w.state, false)
			if c.write(w.respOut) != nil {
				return c.abortAttempt(rc, p, errClientGone)
			}
		}
	}
	if a.code == 101 {
		if !w.req.wantsUpgrade() || !bytes.EqualFold(a.protocol, w.req.protocol) || !a.connUpgrade {
			return c.abortAttempt(rc, p, errBadResponse)
		}
		return c.tunnel(rc)
	}
	noBody := a.hasNoBody(w.req.method)
	if have := int64(w.respW - w.respR); noBody && have > 0 || !noBody && a.length >= 0 && have > a.length {
		return c.abortAttempt(rc, p, errBadResponse) // more data than the header declared
	}
	if a.code >= 500 {
		switch retry, err := w.state.afterServerError(c.ctx, a.code, u, p == nil, w.req.acceptsHTML()); {
		case err != nil:
			return c.abortAttempt(rc, p, err)
		case retry:
			c.releaseConn(rc, false)
			return attemptResult{retry: true}
		}
	}
	return c.writeResponse(rc, p, noBody)
}

// abortAttempt ends an attempt whose response the client has not started to receive.
func (c *clientConn) abortAttempt(rc *upstreamConn, p *bodyPump, err error) attemptResult {
	if e := p.stop(rc); e != nil {
		err = e
	}
	c.releaseConn(rc, false)
	return attemptResult{err: err, sent: sentMaybe}
}

// readResponseHeader reads and parses the next response header.
func (c *clientConn) readResponseHeader(rc *upstreamConn) error {
	w := c.w
	scan := 0
	for {
		end, next, err := scanHeader(w.respIn[w.respR:w.respW], scan)
		switch {
		case err != nil, end > maxHeaderBytes, end == 0 && w.respW-w.respR > maxHeaderBytes:
			return errBadResponse
		case end > 0:
			err = w.resp.parse(w.respIn[w.respR : w.respR+end])
			w.respR += end
			return err
		}
		scan = next
		c.makeReadSpace()
		n, err := rc.Read(w.respIn[w.respW:])
		if err != nil {
			return c.upstreamError(err)
		}
		w.respW += n
	}
}

// makeReadSpace compacts or grows the response buffer so that more can be read into it.
func (c *clientConn) makeReadSpace() {
	w := c.w
	if w.respR > 0 {
		w.respW = copy(w.respIn, w.respIn[w.respR:w.respW])
		w.respR = 0
	}
	if w.respW == len(w.respIn) {
		grown := make([]byte, 2*len(w.respIn))
		copy(grown, w.respIn)
		w.respIn = grown
	}
}

// writeResponse writes a final response to the client. noBody means that it has no body.
func (c *clientConn) writeResponse(rc *upstreamConn, p *bodyPump, noBody bool) attemptResult {
	w, a, r := c.w, &c.w.resp, &c.w.req
	p.markResponded()
	o := attemptResult{code: a.code, sent: sentMaybe, responded: true}
	end := !r.keepAlive() || c.draining() || !p.fullyRead() || !noBody && a.length < 0 && r.minor == 0
	if r.stripLen > 0 {
		w.restoreLocation()
	}
	w.respOut = a.append(w.respOut[:0], r, &w.state, end)
	keep := a.reusable()
	c.awaitClient()
	switch {
	case noBody:
		c.lastWrite = end
		o.err = c.flush()
	case a.chunked:
		w.chunks.reset()
		if c.decodeChunks() != nil || w.chunks.done() && w.respR < w.respW {
			return c.abortAttempt(rc, p, errBadResponse) // nothing has been written to the client yet
		}
		o.err = c.copyChunked(rc)
	case a.length >= 0:
		c.lastWrite = end && a.length == int64(w.respW-w.respR)
		o.err = c.copyFixedLength(rc, a.length)
	default:
		o.err = c.copyUntilEOF(rc)
		keep = false
	}
	c.countResponseTimeout(o.err)
	w.state.servedBy = w.state.upstream
	c.truncated = o.err != nil && !noBody && a.length < 0 && r.minor == 0
	if p != nil && !p.fullyRead() {
		keep = false
		c.finalResponse, c.bodyLeft = []byte{}, true // the request body is unread, so linger to make sure that the client gets the response
	}
	if e := p.stop(rc); e != nil || p.aborted() {
		keep = false
	}
	c.closing = c.closing || end
	if end && o.err == nil && c.finalResponse == nil && (r.keepAlive() || w.r < w.w) {
		c.finalResponse = []byte{} // the client may send more, and closing with unread input would drop the response in transit
	}
	c.releaseConn(rc, keep && o.err == nil && w.respR == w.respW)
	return o
}

// countResponseTimeout counts the limit, if any, that aborted a response.
func (c *clientConn) countResponseTimeout(err error) {
	switch {
	case errors.Is(err, errResponseTimeout):
		c.proxy.metrics.countLimit(limitUpstreamIdle)
	case errors.Is(err, errClientGone) && c.timedOut():
		c.proxy.metrics.countLimit(limitBodyTime)
	}
}

// flush writes the buffered output to the client.
func (c *clientConn) flush() error {
	b := c.w.respOut
	c.w.respOut = b[:0]
	if len(b) == 0 {
		return nil
	}
	if err := c.write(b); err != nil {
		return errClientGone
	}
	return nil
}

// awaitUpstream starts the timeout for more response data from the upstream.
func (c *clientConn) awaitUpstream() {
	c.setTimeout(c.proxy.cfg.QuietTimeout)
	c.startProbing()
}

// awaitClient starts the timeout for the client to read pending output.
func (c *clientConn) awaitClient() {
	c.silentSince.Store(writingToClient)
	c.setTimeout(c.proxy.cfg.BodyTimeout)
}

// readMore reads from the upstream into the response buffer.
func (c *clientConn) readMore(rc *upstreamConn) error {
	w := c.w
	c.awaitUpstream()
	for {
		n, err := rc.Read(w.respIn[w.respW:])
		w.respW += n
		if n > 0 {
			c.awaitClient()
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// copyFixedLength copies a body of known length.
func (c *clientConn) copyFixedLength(rc *upstreamConn, left int64) error {
	w := c.w
	w.respOut = append(w.respOut, w.respIn[w.respR:w.respW]...)
	left -= int64(w.respW - w.respR)
	w.respR, w.respW = 0, 0
	if err := c.flush(); err != nil || left == 0 {
		return err
	}
	if c.raw != nil && left >= spliceThreshold {
		s := c.proxy.pipes.get()
		if s != nil {
			defer c.proxy.pipes.put(s)
			return c.spliceResponse(s, rc, left)
		}
	}
	for left > 0 {
		w.respR, w.respW = 0, 0
		if err := c.readMore(rc); err != nil {
			return c.upstreamError(err)
		}
		if left -= int64(w.respW); left < 0 {
			return errBadResponse
		}
		if c.write(w.respIn[:w.respW]) != nil {
			return errClientGone
		}
	}
	w.respR, w.respW = 0, 0
	return nil
}

// spliceResponse moves the rest of a body from the upstream to the client with splice(2).
func (c *clientConn) spliceResponse(s *splicePipe, rc *upstreamConn, left int64) error {
	s.onProgress = c.awaitClient // a slow client is not an idle one
	for left > 0 {
		c.awaitUpstream()
		n, err := s.fillFrom(rc.raw, left)
		if err != nil {
			return c.upstreamError(err)
		}
		if n == 0 {
			return io.ErrUnexpectedEOF
		}
		c.awaitClient()
		if s.drainTo(c.raw) != nil {
			return errClientGone
		}
		left -= int64(n)
	}
	return nil
}

// copyUntilEOF copies a body that ends when the upstream closes the connection.
func (c *clientConn) copyUntilEOF(rc *upstreamConn) error {
	w := c.w
	for {
		if w.respR < w.respW {
			c.appendBodyData(w.respIn[w.respR:w.respW])
		}
		w.respR, w.respW = 0, 0
		if err := c.flush(); err != nil {
			return err
		}
		if err := c.readMore(rc); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return c.upstreamError(err)
		}
	}
	if w.req.minor == 1 {
		w.respOut = append(w.respOut, "0\r\n\r\n"...)
	}
	return c.flush()
}

// appendBodyData buffers part of a body of unknown length, as a chunk unless the client uses
// HTTP/1.0.
func (c *clientConn) appendBodyData(data []byte) {
	w := c.w
	if w.req.minor == 0 {
		w.respOut = append(w.respOut, data...)
		return
	}
	w.respOut = appendChunk(w.respOut, data)
}

func appendChunk(b, data []byte) []byte {
	b = appendHex(b, uint64(len(data)))
	b = append(b, "\r\n"...)
	b = append(b, data...)
	return append(b, "\r\n"...)
}

// decodeChunks decodes the buffered part of a chunked body and re-encodes it for the client.
func (c *clientConn) decodeChunks() error {
	w := c.w
	for w.respR < w.respW {
		data, n, _, err := w.chunks.next(w.respIn[w.respR:w.respW])
		if err != nil {
			return errBadResponse
		}
		if len(data) > 0 {
			c.appendBodyData(data)
		}
		if w.respR += n; n == 0 || w.chunks.done() {
			break
		}
	}
	return nil
}

// copyChunked copies the rest of a chunked body, flushing after each read.
func (c *clientConn) copyChunked(rc *upstreamConn) error {
	for !c.w.chunks.done() {
		if err := c.flush(); err != nil {
			return err
		}
		c.makeReadSpace()
		if err := c.readMore(rc); err != nil {
			return c.upstreamError(err)
		}
		if err := c.decodeChunks(); err != nil {
			return err
		}
	}
	return c.endChunks()
}

func (c *clientConn) endChunks() error {
	w := c.w
	if w.req.minor == 1 {
		w.respOut = append(w.respOut, "0\r\n"...)
		if w.req.trailers {
			w.respOut = append(w.respOut, w.chunks.trailers...)
		}
		w.respOut = append(w.respOut, "\r\n"...)
	}
	return c.flush()
}

// tunnel relays an upgraded connection until both sides have closed it.
func (c *clientConn) tunnel(rc *upstreamConn) attemptResult {
	w := c.w
	o := attemptResult{code: 101, responded: true, sent: sentMaybe}
	w.state.servedBy = w.state.upstream
	c.closing = true
	defer c.releaseConn(rc, false)
	w.respOut = append(w.resp.append(w.respOut[:0], &w.req, &w.state, false), w.respIn[w.respR:w.respW]...)
	if o.err = c.flush(); o.err != nil {
		return o
	}
	if _, o.err = rc.Write(w.in[w.r:w.w]); o.err != nil {
		return o
	}
	w.r, w.w = 0, 0
	c.setTimeout(0)
	c.silentSince.Store(0) // a half-closed client may still be reading
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer c.recoverRequest(rc)
		_, err := io.Copy(c.conn, rc.TCPConn)
		if half, ok := c.conn.(interface{ CloseWrite() error }); err == nil && ok && half.CloseWrite() == nil {
			return
		}
		c.conn.Close() // also ends the other direction
	}()
	for {
		_, err := io.Copy(rc.TCPConn, c.conn)
		if errors.Is(err, os.ErrDeadlineExceeded) && c.ctx.Err() == nil {
			c.clearInterrupt() // the node is draining; let the tunnel finish on its own
			continue
		}
		if err != nil || rc.CloseWrite() != nil {
			rc.Close()
		}
		break
	}
	<-done
	return o
}
