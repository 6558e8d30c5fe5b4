package proxy

import (
	"bytes"
	"context"
	"errors"
	"net"
	"net/http"
	"os"
	"runtime/debug"
	"syscall"

	"golang.org/x/sys/unix"
)

// clientConn is one connection of a client, served by one goroutine. While it waits for a
// request it holds no buffer.
type clientConn struct {
	proxy           *Proxy
	ctx             context.Context // ends when the drain timeout is over
	conn            net.Conn
	sock            syscall.RawConn // of the TCP connection
	raw             syscall.RawConn // the same; nil over TLS
	fd              uintptr         // only within step
	peer            peerInfo
	listenerService string          // name of the service whose door it came by; "" at the public ports
	w               *requestBuffers // nil while it waits
	partialHeader   []byte          // the beginning of a head, while the rest is waited for
	savedBuffer     []byte          // the work's own buffer, where begun took the place of a grown one
	scan            int             // where to look on for its end
	closing         bool            // the connection has no further request
	truncated       bool            // the answer came to no end, and only a reset tells the client
	lastWrite       bool            // what is written next is the last, and the end follows at once
	finalResponse   []byte          // what is written last; not nil: its end is waited for
	bodyLeft        bool            // final is followed by the rest of a request body that nobody reads
	sawHTTP1        bool            // it has sent a request of HTTP/1.1
	preface         []byte          // what has come of a connection that speaks HTTP/2
	onReadable      func(fd uintptr) bool
	tlsReadBuf      []byte // what a read over TLS brings

	connTimer
	registryEntry // in the registry
}

// serveConn serves one connection to its end.
func (p *Proxy) serveConn(ctx context.Context, conn net.Conn, listenerService string, http2 *connListener) {
	c := &clientConn{proxy: p, ctx: ctx, conn: conn, listenerService: listenerService}
	peer, _ := conn.RemoteAddr().(*net.TCPAddr)
	secure, ok := conn.(*tlsConn)
	c.peer = p.newPeerInfo(peer.AddrPort().Addr().Unmap(), ok)
	if secure != nil {
		c.sock = rawSocket(secure.tracked.Conn)
	} else {
		c.sock = rawSocket(conn)
		c.raw = c.sock
	}
	p.clients.add(c)
	defer p.clients.remove(c)
	defer c.recoverConn()
	r := p.routing.Load()
	if listenerService == "" {
		c.listenerService = r.serviceByLocalAddr(conn)
	}
	if s := r.services[c.listenerService]; s != nil && s.TCP {
		c.proxyTCP(s)
		return
	}
	if ok && !c.handshake(secure, http2) {
		return
	}
	c.serve()
	c.closing = true
	c.releaseBuffers()
	if c.preface != nil && c.serveHTTP2(http2) {
		return
	}
	if c.truncated {
		c.resetConn()
	} else if c.finalResponse != nil {
		c.lingerClose(c.finalResponse)
	} else if tcp, ok := conn.(*net.TCPConn); ok && c.lastWrite {
		tcp.CloseWrite() // sends what was held back, which a close over unread bytes would drop
	}
	conn.Close()
}

// handshake makes the handshake of a connection over TLS. It returns false where it has been
// closed since: the handshake failed, or net/http served the connection.
func (c *clientConn) handshake(secure *tlsConn, http2 *connListener) bool {
	c.setTimeout(c.proxy.cfg.HeadTimeout)
	if c.draining() {
		c.scheduleRecheck()
	}
	secure.tracked.retryRead = c.handshakeRetryFunc()
	err := secure.HandshakeContext(c.ctx)
	secure.tracked.retryRead = nil
	if err != nil {
		if c.timedOut() && !c.draining() {
			c.proxy.metrics.countLimit(limitHeaderTime)
		}
		secure.Close()
		return false
	}
	return secure.ConnectionState().NegotiatedProtocol != "h2" || !c.serveHTTP2(http2)
}

// rawSocket is the socket of a connection; nil where it has none.
func rawSocket(conn net.Conn) syscall.RawConn {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return nil
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return nil // it is closed, as whoever reads it will see
	}
	return raw
}

// tcpInfo is what the kernel knows of a socket; nothing where there is none, or it is closed.
func tcpInfo(s syscall.RawConn) (info unix.TCPInfo, ok bool) {
	if s == nil {
		return info, false
	}
	s.Control(func(fd uintptr) { // fails on a closed connection only
		if known, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			info, ok = *known, true
		}
	})
	return info, ok
}

// recoverConn keeps a fault in the handling of one connection from ending the node.
func (c *clientConn) recoverConn() {
	if r := recover(); r != nil {
		c.conn.Close()
		if c.w != nil {
			c.w.state.releaseUpstream()
		}
		c.proxy.cfg.Logger.Error("a connection was given up", "reason", r, "stack", string(debug.Stack()))
	}
}

// recoverRequest is rescue for what is done beside the connection's own goroutine: the row's
// connection ends, and with it the request.
func (c *clientConn) recoverRequest(rc *upstreamConn) {
	if r := recover(); r != nil {
		rc.Close()
		c.interrupt()
		c.proxy.cfg.Logger.Error("a request was given up", "reason", r, "stack", string(debug.Stack()))
	}
}

// serve serves requests until the connection ends. Over plain TCP the loop runs inside
// the poller's wait: as long as reads leave nothing behind, none is made in vain.
func (c *clientConn) serve() {
	c.enterIdle()
	if c.raw == nil {
		c.tlsReadBuf = make([]byte, tlsReadSize)
		for !c.closing {
			c.blockingRead()
		}
		return
	}
	c.onReadable = c.pollRead
	for !c.closing {
		err := c.raw.Read(c.onReadable)
		c.fd = 0
		switch {
		case err == nil:
			c.serveStreaming()
		case errors.Is(err, os.ErrDeadlineExceeded):
			c.handleInterrupt()
		default:
			return
		}
	}
}

// pollRead is called by the poller when there may be something to read. It returns true
// when the request at hand needs the connection itself, or there is none to come.
func (c *clientConn) pollRead(fd uintptr) bool {
	c.fd = fd
	for {
		c.acquireBuffers()
		w := c.w
		n, err := recv(fd, w.in[w.w:], 0)
		switch {
		case err == syscall.EAGAIN:
			if !c.draining() { // then it is the look that ends it
				c.recheckAt.Store(0) // nothing waits, no end either
			}
			c.releaseBuffers()
			return false
		case err != 0, n == 0:
			c.closing = true
			return true
		}
		w.w += n
		short := w.w < len(w.in)
		if c.serveBuffered() || c.closing {
			return true
		}
		if short {
			c.releaseBuffers()
			return false
		}
	}
}

// blockingRead is ready for a connection that the poller does not show us. It waits for
// a request, or for what is missing of its head, with the smallest of buffers.
func (c *clientConn) blockingRead() {
	n, err := c.conn.Read(c.tlsReadBuf)
	for b := c.tlsReadBuf[:n]; len(b) > 0; {
		c.acquireBuffers()
		m := copy(c.w.in[c.w.w:], b)
		c.w.w += m
		b = b[m:]
	}
	if n > 0 && c.serveBuffered() {
		c.serveStreaming()
	}
	if err != nil && !c.closing {
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			c.closing = true
			return
		}
		c.handleInterrupt()
	}
	c.releaseBuffers()
}

// serveBuffered serves the requests that are whole in the buffer. It returns true when the
// next one needs the connection for its body, or the connection has no other.
func (c *clientConn) serveBuffered() bool {
	w := c.w
	for w.r < w.w {
		if w.scan == 0 && w.w-w.r >= 2 && w.in[w.r] == '\r' && w.in[w.r+1] == '\n' {
			w.r += 2 // an empty line before a request (RFC 9112, 2.2)
			continue
		}
		b := w.in[w.r:w.w]
		end, next, err := scanHeader(b, w.scan)
		switch {
		case err == nil && (end == 0 || end > c.proxy.limits.size):
			err = checkPartialHeader(b, w.scan, &c.proxy.limits)
		}
		if err == nil && end == 0 {
			if w.scan = next; c.phase != phaseHeader {
				c.phase = phaseHeader
				c.setTimeout(c.proxy.cfg.HeadTimeout)
			}
			c.scheduleRecheck()
			return false
		}
		w.scan = 0
		if err == nil {
			err = w.req.parse(b[:max(end, 0)], c.peer.scheme == "https")
		}
		if err != nil {
			if !c.detectHTTP2(b) {
				c.rejectMalformed(err)
			}
			return true
		}
		w.r += end
		if w.req.chunked || w.req.length > int64(w.w-w.r) || w.req.wantsUpgrade() {
			return true
		}
		c.serveRequest(false)
		if c.closing {
			return true
		}
	}
	w.r, w.w = 0, 0
	if c.phase == phaseForwarding {
		c.sawHTTP1 = true
		c.enterIdle()
	} else { // an empty line is no request: the wait for one goes on, and so does its limit
		c.scheduleRecheck()
	}
	return false
}

// checkPartialHeader says what is wrong with a head that is not whole, or too large: its first
// line, or its size. What is before seen has been looked at.
func checkPartialHeader(b []byte, seen int, limits *headerLimits) error {
	if seen == 0 {
		const lineOverhead = 64 // of the line: a method, and the version
		line := bytes.IndexByte(b[:min(len(b), limits.target+lineOverhead)], '\n')
		if line < 0 && len(b) > limits.target+lineOverhead {
			return errTargetTooLong
		}
		if line >= 0 {
			var r request
			r.limits = limits
			if err := r.parseRequestLine(b[:max(line-1, 0)]); err != nil {
				return err
			}
		}
	}
	if len(b) > limits.size {
		return errHeaderTooLarge
	}
	return nil
}

// serveStreaming goes on where the poller's wait could not: with a request that has a body
// to be streamed.
func (c *clientConn) serveStreaming() {
	for !c.closing && c.w != nil {
		c.serveRequest(true)
		if c.closing || !c.serveBuffered() {
			break
		}
	}
	c.releaseBuffers()
}

// enterIdle begins the wait for the next request.
func (c *clientConn) enterIdle() {
	c.phase = phaseIdle
	c.setTimeout(c.proxy.cfg.IdleTimeout)
	c.scheduleRecheck()
}

// handleInterrupt is called when a wait for a request was ended from outside: its time is
// over, the node shuts down, or somebody only wants it to look again. What has come by
// then is a request like any other: a close over it would reset it, unread.
func (c *clientConn) handleInterrupt() {
	timedOut := c.timedOut()
	if timedOut && c.phase == phaseHeader {
		c.closing = true
		c.rejectMalformed(errHeaderTimeout)
		return
	}
	if !timedOut {
		c.clearInterrupt()
		if !c.mayCloseIdle() {
			return
		}
	}
	switch {
	case c.ctx.Err() == nil && c.hasPendingInput():
		if timedOut {
			c.clearTimeout()
			c.setTimeout(c.proxy.cfg.HeadTimeout)
		}
	case timedOut && !c.draining():
		c.closing = true
		c.proxy.metrics.countLimit(limitIdle)
	default:
		c.closing = true
		c.lastWrite = true // what comes from now on meets the end of the stream, not a reset
	}
}

// hasPendingInput says whether something of the client's waits to be read, or the end of its side.
func (c *clientConn) hasPendingInput() bool { return c.sock != nil && !nothingToRead(c.sock) }

// write writes to the client; within the poller's wait straight to the socket first.
func (c *clientConn) write(b []byte) error {
	if c.fd != 0 {
		flags := uintptr(0)
		if c.lastWrite {
			flags = unix.MSG_MORE // leaves with the end of the stream, in one segment
		}
		n, err := send(c.fd, b, flags)
		if n == len(b) {
			return nil
		}
		if err != 0 && err != syscall.EAGAIN {
			return err
		}
		b = b[n:]
	}
	_, err := c.conn.Write(b)
	return err
}

func (r *localResponse) reasonPhrase() string { return http.StatusText(r.status) }
