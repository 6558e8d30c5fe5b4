package proxy

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
)

// readResponseHeader reads and parses the next response header.
func (c *clientConn) readResponseHeader(rc *upstreamConn) error {
	bufs := c.bufs
	scan := 0
	for {
		if scan == 0 && bufs.skipEmptyLines() {
			rc.singleUse = true
		}

		buffered := bufs.respIn[bufs.respR:bufs.respW]
		if err := checkResponseStart(buffered); err != nil {
			return err
		}

		end, next := scanResponseHeader(buffered, scan)
		if end > maxHeaderBytes || (end == 0 && len(buffered) > maxHeaderBytes) {
			return errResponseTooLarge
		}
		if end > 0 {
			bufs.respR += end
			err := bufs.resp.parse(buffered[:end])
			rc.singleUse = rc.singleUse || bufs.resp.connClose // an interim response counts too
			return err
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
func (c *clientConn) handleResponse(u *upstream, rc *upstreamConn, pump *bodyPump) attemptResult {
	bufs, resp := c.bufs, &c.bufs.resp
	for {
		if err := c.readResponseHeader(rc); err != nil {
			return c.abortAttempt(rc, pump, err)
		}
		if resp.code >= 200 || resp.code == 101 {
			break
		}
		if bufs.req.minor == 1 && (resp.code != 100 || bufs.req.expect) && c.writeInterim() != nil {
			return c.abortAttempt(rc, pump, errClientGone)
		}
	}

	c.headerWait.end()
	if resp.code == 101 {
		if !bufs.req.wantsUpgrade() || !bytes.EqualFold(resp.protocol, bufs.req.protocol) || !resp.connUpgrade {
			return c.abortAttempt(rc, pump, errResponseUpgrade)
		}
		bufs.state.countResponse(u, resp.code)
		if err := bufs.state.beginStream(); err != nil {
			return c.abortAttempt(rc, pump, err)
		}
		return c.tunnel(rc)
	}

	bufs.dropExcess()
	rc = c.retryMissingAsset(rc)
	u = bufs.state.upstream

	bufs.state.countResponse(u, resp.code)
	if resp.code >= 500 {
		retry, err := bufs.state.afterServerError(c.ctx, resp.code, u, pump == nil, bufs.req.acceptsHTML())
		if err != nil {
			return c.abortAttempt(rc, pump, err)
		}
		if retry {
			c.discardConn(rc)
			return attemptResult{retry: true}
		}
	}

	noBody := resp.hasNoBody(bufs.req.method)
	if !noBody && resp.length < 0 && isEventStream(resp.get("Content-Type")) {
		if err := bufs.state.beginStream(); err != nil {
			return c.abortAttempt(rc, pump, err)
		}
	}

	pump.markResponded()
	if bufs.req.stripLen > 0 {
		bufs.restoreLocation()
	}

	e := bufs.negotiateCompression()
	defer c.proxy.encoders.release(e)

	if bufs.stream != nil {
		return bufs.stream.writeResponse(rc, pump, e, noBody)
	}

	return c.writeResponse(rc, pump, e, noBody)
}

// writeInterim writes a 1xx response to the client.
func (c *clientConn) writeInterim() error {
	bufs := c.bufs
	if bufs.stream != nil {
		return bufs.stream.writeHeader()
	}
	bufs.respOut = bufs.resp.append(bufs.respOut[:0], &bufs.req, &bufs.state, thenKeepOpen)
	return c.write(bufs.respOut)
}

// abortAttempt ends an attempt whose response the client has not started to receive.
func (c *clientConn) abortAttempt(rc *upstreamConn, pump *bodyPump, err error) attemptResult {
	if e := pump.stop(rc); e != nil {
		err = e
	}
	c.discardConn(rc)
	return attemptResult{err: err, sent: sentMaybe}
}

// writeResponse writes a final response to the client, compressed by e unless that is nil.
func (c *clientConn) writeResponse(rc *upstreamConn, pump *bodyPump, e *encoder, noBody bool) attemptResult {
	bufs := c.bufs
	resp := &bufs.resp
	r := &bufs.req
	result := attemptResult{code: resp.code, sent: sentMaybe, responded: true}

	closeEndsBody := !noBody && resp.length < 0 && r.minor == 0 // HTTP/1.0 has no chunks
	after := thenKeepOpen
	if !r.keepAlive() || c.draining() || !pump.fullyRead() || closeEndsBody {
		after = thenClose
	}
	bufs.respOut = resp.append(bufs.respOut[:0], r, &bufs.state, after)
	keep := true

	c.awaitClient()
	switch {
	case noBody:
		c.lastWrite = after == thenClose
		result.err = c.flush()
	case e != nil:
		if result.err = c.copyDecoded(rc, chunkWriter{c}, e); result.err == nil {
			result.err = c.endChunks()
		}
		keep = !resp.endsAtEOF()
	case resp.chunked:
		bufs.responseChunks.resetForResponse()
		if err := c.decodeChunks(); err != nil {
			return c.abortAttempt(rc, pump, err) // nothing has been written to the client yet
		}
		result.err = c.copyChunked(rc)
	case resp.length >= 0:
		c.lastWrite = after == thenClose && resp.length == int64(bufs.respW-bufs.respR)
		result.err = c.copyFixedLength(rc, resp.length)
	default:
		result.err = c.copyUntilEOF(rc)
		keep = false
	}

	bufs.state.servedBy = bufs.state.upstream
	c.truncated = result.err != nil && closeEndsBody

	if pump != nil && !pump.fullyRead() {
		keep = false
		c.finalResponse, c.bodyLeft = []byte{}, true // the request body is unread, so linger to make sure that the client gets the response
	}
	uploadErr := pump.stop(rc)
	if uploadErr != nil || pump.aborted() {
		keep = false
	}
	c.noteResponseError(result.err, uploadErr)

	c.closing = c.closing || after == thenClose
	if after == thenClose && result.err == nil && c.finalResponse == nil && bufs.clientMaySendMore() {
		c.finalResponse = []byte{} // closing with unread input would drop the response in transit
	}

	c.releaseConn(rc, keep && result.err == nil && bufs.endedCleanly())
	return result
}

// endedCleanly reports whether the row has sent a well-formed response and nothing else, so that its connection
// can carry another request.
func (b *requestBuffers) endedCleanly() bool {
	malformedChunks := b.resp.chunked && b.responseChunks.malformed
	return b.resp.reusable() && b.respR == b.respW && !malformedChunks
}

// clientMaySendMore reports whether the client expects to send another request, or has begun to.
func (b *requestBuffers) clientMaySendMore() bool { return b.req.keepAlive() || b.r < b.w }

// noteResponseError counts the limit, if any, that has ended a response early, and records the reason.
func (c *clientConn) noteResponseError(err, uploadErr error) {
	switch {
	case err == nil:
		return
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

// flush writes the buffered output to the client.
func (c *clientConn) flush() error {
	b := c.bufs.respOut
	c.bufs.respOut = b[:0]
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
		n, err := rc.Read(bufs.respIn[bufs.respW:])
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

// copyFixedLength copies a body of known length.
func (c *clientConn) copyFixedLength(rc *upstreamConn, left int64) error {
	bufs := c.bufs
	bufs.respOut = append(bufs.respOut, bufs.respIn[bufs.respR:bufs.respW]...)
	left -= int64(bufs.respW - bufs.respR)
	bufs.respR, bufs.respW = 0, 0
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
		bufs.respR, bufs.respW = 0, 0
		if err := c.readMore(rc); err != nil {
			return c.upstreamError(err)
		}
		if int64(bufs.respW) > left {
			bufs.respW = int(left)
			rc.singleUse = true
		}

		left -= int64(bufs.respW)
		if c.write(bufs.respIn[:bufs.respW]) != nil {
			return errClientGone
		}
	}

	bufs.respR, bufs.respW = 0, 0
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
	bufs := c.bufs
	for {
		if bufs.respR < bufs.respW {
			c.appendBodyData(bufs.respIn[bufs.respR:bufs.respW])
		}

		bufs.respR, bufs.respW = 0, 0
		if err := c.flush(); err != nil {
			return err
		}

		if err := c.readMore(rc); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return c.upstreamError(err)
		}
	}

	if bufs.req.minor == 1 {
		bufs.respOut = append(bufs.respOut, "0\r\n\r\n"...)
	}

	return c.flush()
}

// appendBodyData buffers part of a body of unknown length, as a chunk unless the client uses
// HTTP/1.0.
func (c *clientConn) appendBodyData(data []byte) {
	bufs := c.bufs
	if bufs.req.minor == 0 {
		bufs.respOut = append(bufs.respOut, data...)
		return
	}
	bufs.respOut = appendChunk(bufs.respOut, data)
}

func appendChunk(b, data []byte) []byte {
	b = appendHex(b, uint64(len(data)))
	b = append(b, "\r\n"...)
	b = append(b, data...)
	return append(b, "\r\n"...)
}

// decodeChunks decodes the buffered part of a chunked body and re-encodes it for the client.
func (c *clientConn) decodeChunks() error {
	bufs := c.bufs
	for bufs.respR < bufs.respW {
		data, n, _, err := bufs.responseChunks.next(bufs.respIn[bufs.respR:bufs.respW])
		if err != nil {
			return errResponseChunk
		}
		if len(data) > 0 {
			c.appendBodyData(data)
		}
		bufs.respR += n
		if n == 0 || bufs.responseChunks.done() {
			break
		}
	}
	return nil
}

// copyChunked copies the rest of a chunked body, flushing after each read.
func (c *clientConn) copyChunked(rc *upstreamConn) error {
	for !c.bufs.responseChunks.done() {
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
	bufs := c.bufs
	if bufs.req.minor == 1 {
		bufs.respOut = append(bufs.respOut, "0\r\n"...)
		if bufs.req.trailers {
			bufs.respOut = append(bufs.respOut, bufs.responseChunks.trailers...)
		}
		bufs.respOut = append(bufs.respOut, "\r\n"...)
	}
	return c.flush()
}

// tunnel relays an upgraded connection until both sides have closed it.
func (c *clientConn) tunnel(rc *upstreamConn) attemptResult {
	bufs := c.bufs
	result := attemptResult{code: 101, responded: true, sent: sentMaybe}
	bufs.state.servedBy = bufs.state.upstream
	c.closing = true
	defer c.discardConn(rc)
	defer c.proxy.closeWhenGone(rc.row.container(), rc, c.sock)()

	bufs.respOut = bufs.resp.append(bufs.respOut[:0], &bufs.req, &bufs.state, thenKeepOpen)
	bufs.respOut = append(bufs.respOut, bufs.respIn[bufs.respR:bufs.respW]...)
	if result.err = c.flush(); result.err != nil {
		return result
	}
	if _, result.err = rc.Write(bufs.in[bufs.r:bufs.w]); result.err != nil {
		return result
	}

	bufs.r, bufs.w = 0, 0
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
	return result
}
