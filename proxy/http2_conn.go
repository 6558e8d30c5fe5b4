package proxy

import (
	"bytes"
	"context"
	"errors"
	"net"
	"os"
	"sync"

	"golang.org/x/net/http2"
)

// HTTP/2 connections are served by net/http. They are detected by ALPN over TLS, and otherwise by
// the HTTP/2 connection preface.

// trackedConn is a connection that signals when it has been closed.
type trackedConn struct {
	net.Conn
	unread []byte // bytes that were read earlier, which Read returns first
	// retryRead reports whether to retry an interrupted read, because crypto/tls cannot resume a
	// handshake after an error. If it is nil, the read fails.
	retryRead func() bool
	closed    chan struct{}
	once      sync.Once

	announcedAddr *net.TCPAddr // the client according to a PROXY protocol header, or nil
}

func newTrackedConn(c net.Conn) *trackedConn {
	return &trackedConn{Conn: c, closed: make(chan struct{})}
}

// Read implements net.Conn.
func (c *trackedConn) Read(b []byte) (int, error) {
	if len(c.unread) > 0 {
		n := copy(b, c.unread)
		c.unread = c.unread[n:]
		return n, nil
	}
	for {
		n, err := c.Conn.Read(b)
		if c.retryRead == nil || !errors.Is(err, os.ErrDeadlineExceeded) || !c.retryRead() {
			return n, err
		}
	}
}

// Close implements net.Conn.
func (c *trackedConn) Close() error {
	defer c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}

// http2Preface is the part of the connection preface that looks like an HTTP/1 request (RFC 9113,
// 3.4).
const http2Preface = "PRI * HTTP/2.0\r\n\r\n"

// detectHTTP2 reports whether the connection starts with the HTTP/2 preface. A preface after an
// earlier request is not accepted, because it may have been smuggled through a proxy in front.
func (c *clientConn) detectHTTP2(b []byte) bool {
	_, isTLS := c.conn.(*tlsConn)
	if c.sawHTTP1 || c.phase == phaseForwarding || isTLS || !bytes.HasPrefix(b, []byte(http2Preface)) {
		return false
	}
	c.preface, c.closing = bytes.Clone(b), true
	return true
}

// serveHTTP2 passes the connection to net/http and waits until it is closed. It returns false if
// net/http no longer accepts connections, in which case the client still has to be notified.
func (c *clientConn) serveHTTP2(server *connListener) bool {
	c.setTimeout(0)
	c.recheckAt.Store(0)
	c.detached.Store(true)
	c.clearInterrupt()

	tracked := newTrackedConn(c.conn)
	plain := &http2Conn{Conn: tracked, client: c, payloadLeft: len(http2.ClientPreface)}
	var conn net.Conn = plain
	if secure, ok := c.conn.(*tlsConn); ok {
		plain.Conn, tracked = secure.Conn, secure.tracked
		conn = secureHTTP2Conn{plain, secure.Conn}
	} else {
		tracked.unread = c.preface
	}
	tracked.announcedAddr = c.announcedAddr

	socket := tracked.Conn
	defer context.AfterFunc(c.ctx, func() { socket.Close() })()

	gathered := newGatheredConn(socket, c.clientLimits().BodyTimeout)
	c.replaceSocket(tracked, gathered)
	if server.serve(c.ctx, conn, tracked.closed) {
		gathered.awaitFlushed()
		return true
	}

	c.replaceSocket(tracked, socket)
	c.closing, c.finalResponse = true, []byte(goAwayFrames)
	return false
}

// replaceSocket changes the connection below tracked, on which other goroutines set deadlines.
func (c *clientConn) replaceSocket(tracked *trackedConn, socket net.Conn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	tracked.Conn = socket
}

// connListener is the net.Listener through which HTTP/2 connections are passed to net/http.
type connListener struct {
	conns chan net.Conn
	done  chan struct{}
	once  sync.Once
}

func newConnListener() *connListener {
	return &connListener{conns: make(chan net.Conn), done: make(chan struct{})}
}

// serve passes a connection to net/http and waits until it is closed. If net/http no longer accepts
// connections, it returns false and leaves the connection untouched.
func (l *connListener) serve(ctx context.Context, c net.Conn, closed <-chan struct{}) bool {
	select {
	case l.conns <- c:
	case <-l.done:
		return false
	}
	defer c.Close()
	select {
	case <-closed:
	case <-ctx.Done():
	}
	return true
}

// goAwayFrames is an empty SETTINGS frame followed by GOAWAY. It tells an HTTP/2 client that none
// of its requests were processed, so it can retry them elsewhere (RFC 9113, 6.8).
const goAwayFrames = "\x00\x00\x00\x04\x00\x00\x00\x00\x00" + "\x00\x00\x08\x07\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"

// Accept implements net.Listener.
func (l *connListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *connListener) Close() error {
	l.once.Do(func() { close(l.done) })
	return nil
}

// Addr implements net.Listener.
func (l *connListener) Addr() net.Addr { return &net.TCPAddr{} }
