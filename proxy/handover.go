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

// noted is a connection that tells when it has been closed.
type noted struct {
	net.Conn
	inside string // name of the service whose door it came by
	first  []byte // what has been read of it before
	// goesOn is asked when a read is interrupted, for TLS takes up no handshake again that has
	// seen an error; nil: the read fails.
	goesOn func() bool
	closed chan struct{}
	once   sync.Once
}

func newNoted(c net.Conn) *noted { return &noted{Conn: c, closed: make(chan struct{})} }

// Read implements net.Conn.
func (c *noted) Read(b []byte) (int, error) {
	if len(c.first) > 0 {
		n := copy(b, c.first)
		c.first = c.first[n:]
		return n, nil
	}
	for {
		n, err := c.Conn.Read(b)
		if c.goesOn == nil || !errors.Is(err, os.ErrDeadlineExceeded) || !c.goesOn() {
			return n, err
		}
	}
}

// Close implements net.Conn.
func (c *noted) Close() error {
	defer c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}

// preface is the part of HTTP/2's that looks like a request (RFC 9113, 3.4).
const preface = "PRI * HTTP/2.0\r\n\r\n"

// speaksHTTP2 says whether a connection has begun with that. What comes behind a request is
// none: a proxy before this one may have been made to send it.
func (c *client) speaksHTTP2(b []byte) bool {
	if c.known || c.phase == phaseRow || c.raw == nil || !bytes.HasPrefix(b, []byte(preface)) {
		return false
	}
	c.preface, c.ended = bytes.Clone(b), true
	return true
}

// handOver gives a connection to net/http and waits until it is closed. It returns false where
// net/http takes no other: then the client is to be told.
func (c *client) handOver(http2 *handover) bool {
	c.limit(0)
	c.look.Store(0)
	c.away.Store(true)
	c.lookAgain()
	var conn net.Conn
	under := newNoted(c.conn)
	if secure, ok := c.conn.(*tlsConn); ok {
		conn, under = secure.Conn, secure.under // the server knows HTTP/2 by this type alone
	} else {
		conn, under.first = under, c.preface
	}
	under.inside = c.inside
	if http2.serve(c.ctx, conn, under.closed) {
		return true
	}
	c.ended, c.final = true, []byte(goAway)
	return false
}

// handover is the listener of net/http's server: connections that speak HTTP/2 are put
// into it.
type handover struct {
	conns chan net.Conn
	done  chan struct{}
	once  sync.Once
}

func newHandover() *handover {
	return &handover{conns: make(chan net.Conn), done: make(chan struct{})}
}

// serve gives a connection to net/http and waits until it is closed. It returns false, and
// leaves the connection as it is, where net/http takes no other.
func (h *handover) serve(ctx context.Context, c net.Conn, closed <-chan struct{}) bool {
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

// goAway are the frames that tell a client of HTTP/2 that none of its requests was taken,
// so that it may send them elsewhere (RFC 9113, 6.8): empty settings, and a GOAWAY.
const goAway = "\x00\x00\x00\x04\x00\x00\x00\x00\x00" + "\x00\x00\x08\x07\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"

// Accept implements net.Listener.
func (h *handover) Accept() (net.Conn, error) {
	select {
	case c := <-h.conns:
		return c, nil
	case <-h.done:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (h *handover) Close() error {
	h.once.Do(func() { close(h.done) })
	return nil
}

// Addr implements net.Listener.
func (h *handover) Addr() net.Addr { return &net.TCPAddr{} }

// doorKey is the key of a context that has the name of the service whose door a connection
// came by.
type doorKey struct{}

// withDoor is http.Server's ConnContext.
func withDoor(ctx context.Context, c net.Conn) context.Context {
	if secure, ok := c.(*tls.Conn); ok {
		c = secure.NetConn()
	}
	if n, ok := c.(*noted); ok && n.inside != "" {
		return context.WithValue(ctx, doorKey{}, n.inside)
	}
	return ctx
}

func doorOf(ctx context.Context) string {
	name, _ := ctx.Value(doorKey{}).(string)
	return name
}
