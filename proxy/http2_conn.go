package proxy

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"os"
	"sync"
)

// Connections that speak HTTP/2 are served by net/http: over TLS where the handshake says so,
// without it where the client begins with the preface of HTTP/2.

// trackedConn is a connection that tells when it has been closed.
type trackedConn struct {
	net.Conn
	listenerService string // name of the service whose door it came by
	unread  []byte // what has been read of it before
	// retryRead is asked when a read is interrupted, for TLS takes up no handshake again that has
	// seen an error; nil: the read fails.
	retryRead func() bool
	closed chan struct{}
	once   sync.Once
}

func newTrackedConn(c net.Conn) *trackedConn { return &trackedConn{Conn: c, closed: make(chan struct{})} }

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

// http2Preface is the part of HTTP/2's that looks like a request (RFC 9113, 3.4).
const http2Preface = "PRI * HTTP/2.0\r\n\r\n"

// detectHTTP2 says whether a connection has begun with that. What comes behind a request is
// none: a proxy before this one may have been made to send it.
func (c *clientConn) detectHTTP2(b []byte) bool {
	if c.sawHTTP1 || c.phase == phaseForwarding || c.raw == nil || !bytes.HasPrefix(b, []byte(http2Preface)) {
		return false
	}
	c.preface, c.closing = bytes.Clone(b), true
	return true
}

// serveHTTP2 gives a connection to net/http and waits until it is closed. It returns false where
// net/http takes no other: then the client is to be told.
func (c *clientConn) serveHTTP2(http2 *connListener) bool {
	c.setTimeout(0)
	c.recheckAt.Store(0)
	c.detached.Store(true)
	c.clearInterrupt()
	var conn net.Conn
	tracked := newTrackedConn(c.conn)
	if secure, ok := c.conn.(*tlsConn); ok {
		conn, tracked = secure.Conn, secure.tracked // the server knows HTTP/2 by this type alone
	} else {
		conn, tracked.unread = tracked, c.preface
	}
	tracked.listenerService = c.listenerService
	if http2.serve(c.ctx, conn, tracked.closed) {
		return true
	}
	c.closing, c.finalResponse = true, []byte(goAwayFrames)
	return false
}

// connListener is the listener of net/http's server: connections that speak HTTP/2 are put
// into it.
type connListener struct {
	conns chan net.Conn
	done  chan struct{}
	once  sync.Once
}

func newConnListener() *connListener {
	return &connListener{conns: make(chan net.Conn), done: make(chan struct{})}
}

// serve gives a connection to net/http and waits until it is closed. It returns false, and
// leaves the connection as it is, where net/http takes no other.
func (h *connListener) serve(ctx context.Context, c net.Conn, closed <-chan struct{}) bool {
	select {
	case h.conns <- c:
	case <-h.done:
		return false
	}
	defer c.Close()
	select {
	case <-closed:
	case <-ctx.Done():
	}
	return true
}

// goAwayFrames are the frames that tell a client of HTTP/2 that none of its requests was taken,
// so that it may send them elsewhere (RFC 9113, 6.8): empty settings, and a GOAWAY.
const goAwayFrames = "\x00\x00\x00\x04\x00\x00\x00\x00\x00" + "\x00\x00\x08\x07\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"

// Accept implements net.Listener.
func (h *connListener) Accept() (net.Conn, error) {
	select {
	case c := <-h.conns:
		return c, nil
	case <-h.done:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (h *connListener) Close() error {
	h.once.Do(func() { close(h.done) })
	return nil
}

// Addr implements net.Listener.
func (h *connListener) Addr() net.Addr { return &net.TCPAddr{} }

// listenerServiceKey is the key of a context that has the name of the service whose door a connection
// came by.
type listenerServiceKey struct{}

// withListenerService is http.Server's ConnContext.
func withListenerService(ctx context.Context, c net.Conn) context.Context {
	if secure, ok := c.(*tls.Conn); ok {
		c = secure.NetConn()
	}
	if n, ok := c.(*trackedConn); ok && n.listenerService != "" {
		return context.WithValue(ctx, listenerServiceKey{}, n.listenerService)
	}
	return ctx
}

func listenerServiceFrom(ctx context.Context) string {
	name, _ := ctx.Value(listenerServiceKey{}).(string)
	return name
}
