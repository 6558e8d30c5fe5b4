package proxy

import (
	"io"
	"strings"

	"orch/proxy/http1"
)

// With Service.Buffer, a response is spooled once its client has kept it waiting. The row then sends the rest at
// its own speed, and its worker is free. The sweep notices that, so a response that flows pays nothing.

// blockedSweeps is how many sweeps must find a response waiting for its client, which takes at least 100 ms.
// They need not be consecutive, because a slow client may block each write only briefly.
const blockedSweeps = 3

// offerSpooling lets the sweep spool the rest of the parsed response, if that could free its row.
func (c *clientConn) offerSpooling(rc *upstreamConn) {
	bufs := c.bufs
	length := bufs.resp.BodyLength(bufs.req.Method)
	if length == int64(bufs.respW-bufs.respR) || length > maxSpooled || !bufs.state.buffers() {
		return
	}

	if bufs.isLiveResponse() || rc.row.HTTP2 || !bufs.pump.fullyRead() {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.sweepsToSpool = blockedSweeps
}

// isLiveResponse reports whether the row should notice a slow client, so that it can skip events or a camera's frames.
func (b *requestBuffers) isLiveResponse() bool {
	return b.state.isStream || strings.HasPrefix(b.resp.Get("Content-Type"), "multipart/x-mixed-replace") ||
		http1.EqualFold(b.resp.Get("X-Accel-Buffering"), "no") // as for nginx
}

// noteBlocked is called by each sweep that finds the response waiting for its client.
func (c *clientConn) noteBlocked() {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.sweepsToSpool > 1 {
		c.sweepsToSpool--
		return
	}

	rc := c.upstreamConn
	if c.sweepsToSpool == 0 || !rc.reading.TryLock() {
		return
	}
	defer rc.reading.Unlock()

	c.sweepsToSpool = 0
	rc.spool = c.proxy.newSpool()
	if rc.spool == nil {
		return
	}

	rc.spool.dropAfterRead()
	go func(s *spool) {
		if s.fill(rc.Conn) == io.EOF {
			rc.closeWithReset() // some servers wait for the close
		}
	}(rc.spool)
}

// readBody reads more of a response, through the spool if there is one.
func (c *upstreamConn) readBody(b []byte) (int, error) {
	c.reading.Lock()
	defer c.reading.Unlock()

	if c.spool != nil {
		if n, err := c.spool.Read(b); err != errSpoolEnded {
			return n, err
		}
	}
	return c.Read(b)
}

// spliceBody is like readBody, but moves the data into a pipe. It does nothing if there is a spool.
func (c *upstreamConn) spliceBody(pipe *splicePipe, left int64) (n int, spooled bool, err error) {
	c.reading.Lock()
	defer c.reading.Unlock()

	if c.spool != nil {
		return 0, true, nil
	}
	n, err = pipe.fillFrom(c.raw, left)
	return n, false, err
}
