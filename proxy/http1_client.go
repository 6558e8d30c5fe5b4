package proxy

import (
	"io"
	"net/http"

	"orch/proxy/http1"
)

// http1Client is the frontEnd of an HTTP/1 client, and its bodyWriter.
type http1Client struct{ *clientConn }

func (c http1Client) writeInterim() error {
	bufs := c.bufs
	bufs.respOut = bufs.resp.append(bufs.respOut[:0], &bufs.req, &bufs.state, thenKeepOpen)
	return c.Flush()
}

func (c http1Client) writeResponse(rc *upstreamConn, e *encoder) (err error) {
	bufs, r := c.bufs, &c.bufs.req
	after := thenKeepOpen
	if !r.KeepAlive() || c.draining() || !bufs.pump.fullyRead() || c.closeEndsBody() {
		after = thenClose
	}
	bufs.respOut = bufs.resp.append(bufs.respOut[:0], r, &bufs.state, after)

	if length := bufs.resp.BodyLength(r.Method); length == 0 || (length > 0 && e == nil) {
		c.lastWrite = after == thenClose && length == int64(bufs.respW-bufs.respR)
		err = c.copyFixedLength(rc, length)
		if err == nil && rc.stream != nil {
			rc.stream.awaitEnd()
		}
	} else {
		err = c.copyAsChunks(rc, e)
	}

	c.closing = c.closing || after == thenClose
	if !bufs.pump.fullyRead() {
		c.finalResponse, c.bodyLeft = []byte{}, true // linger to make sure that the client gets the response
	} else if after == thenClose && err == nil && bufs.clientMaySendMore() {
		c.finalResponse = []byte{} // closing with unread input would drop the response in transit
	}
	return err
}

// closeEndsBody reports whether the parsed response has no length for a client that knows no chunks.
func (c http1Client) closeEndsBody() bool {
	return c.bufs.req.Minor == 0 && c.bufs.resp.BodyLength(c.bufs.req.Method) < 0
}

// clientMaySendMore reports whether the client expects to send another request, or has begun to.
func (b *requestBuffers) clientMaySendMore() bool { return b.req.KeepAlive() || b.r < b.w }

func (c http1Client) cutResponse(error) {
	c.closing = true
	c.truncated = c.closeEndsBody()
}

func (c http1Client) writeLocal(r *localResponse) {
	bufs := c.bufs
	bodyUnread := !bufs.pump.fullyRead()
	if bodyUnread || !bufs.req.KeepAlive() || c.draining() || c.timedOut() {
		c.closing = true
		c.finalResponse = r.append(nil, &bufs.req, thenClose)
		// Do not wait for the rest of a body that is malformed or too slow.
		c.bodyLeft = bodyUnread && r.status != http.StatusBadRequest && r.status != http.StatusRequestTimeout
		return
	}

	c.setTimeout(c.clientLimits().BodyTimeout)
	if c.write(r.append(bufs.respOut[:0], &bufs.req, thenKeepOpen)) != nil {
		c.closing = true
	}
}

// copyFixedLength copies a body of known length.
func (c http1Client) copyFixedLength(rc *upstreamConn, left int64) error {
	bufs := c.bufs
	bufs.respOut = append(bufs.respOut, bufs.respIn[bufs.respR:bufs.respW]...)
	left -= int64(bufs.respW - bufs.respR)
	bufs.respR, bufs.respW = 0, 0
	if err := c.Flush(); err != nil || left == 0 {
		return err
	}

	if c.raw != nil && rc.raw != nil && left >= spliceThreshold {
		if err := c.spliceResponse(rc, &left); err != nil {
			return err
		}
	}

	for left > 0 {
		bufs.respR, bufs.respW = 0, 0
		if err := c.readMore(rc); err != nil {
			return c.upstreamError(err)
		}
		if int64(bufs.respW) > left {
			bufs.respW = int(left)
			c.noteStrayBytes(rc)
		}

		left -= int64(bufs.respW)
		if c.write(bufs.respIn[:bufs.respW]) != nil {
			return errClientGone
		}
	}

	bufs.respR, bufs.respW = 0, 0
	return nil
}

// spliceResponse moves a body from the upstream to the client with splice(2). It leaves bytes to be copied if
// there is no pipe, or once the body is spooled.
func (c http1Client) spliceResponse(rc *upstreamConn, left *int64) error {
	pipe := c.proxy.pipes.get()
	if pipe == nil {
		return nil
	}
	defer c.proxy.pipes.put(pipe)

	pipe.onProgress = c.awaitClient // a slow client is not an idle one
	for *left > 0 {
		c.awaitUpstream()
		n, spooled, err := rc.spliceBody(pipe, *left)
		if err != nil || spooled {
			return c.upstreamError(err)
		}
		if n == 0 {
			return io.ErrUnexpectedEOF
		}

		c.awaitClient()
		if pipe.drainTo(c.raw) != nil {
			return errClientGone
		}
		*left -= int64(n)
	}
	return nil
}

// copyAsChunks copies a body whose length the client is not told.
func (c http1Client) copyAsChunks(rc *upstreamConn, e *encoder) error {
	bufs := c.bufs
	if err := c.copyDecoded(rc, c, e); err != nil {
		return err
	}

	trailers, err := c.readTrailers(rc)
	if err != nil {
		return err
	}
	if !bufs.req.acceptsTrailers() {
		trailers = nil
	}
	if bufs.req.Minor == 1 {
		bufs.respOut = http1.AppendLastChunk(bufs.respOut, trailers)
	}
	return c.Flush()
}

// maxWrittenChunk keeps the output buffer small enough for the pool.
const maxWrittenChunk = 8 << 10

// Write buffers part of a body of unknown length, as chunks unless the client uses HTTP/1.0.
func (c http1Client) Write(b []byte) (int, error) {
	bufs := c.bufs
	for i := 0; i < len(b); i += maxWrittenChunk {
		if len(bufs.respOut) >= responseBufferSize {
			if err := c.Flush(); err != nil {
				return i, err
			}
		}

		data := b[i:min(len(b), i+maxWrittenChunk)]
		if bufs.req.Minor == 0 {
			bufs.respOut = append(bufs.respOut, data...)
		} else {
			bufs.respOut = http1.AppendChunk(bufs.respOut, data)
		}
	}
	return len(b), nil
}

// Flush writes the buffered output to the client.
func (c http1Client) Flush() error {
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
