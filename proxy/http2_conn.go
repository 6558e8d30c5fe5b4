package proxy

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"os"
	"runtime"
	"sync"
	"time"
)

// HTTP/2 connections are served by net/http. They are detected by ALPN over TLS, and otherwise by
// the HTTP/2 connection preface.

// trackedConn is a connection that signals when it has been closed.
type trackedConn struct {
	net.Conn
	listenerService string // service whose ServiceListener accepted the connection
	unread          []byte // bytes that were read earlier, which Read returns first
	// retryRead reports whether to retry an interrupted read, because crypto/tls cannot resume a
	// handshake after an error. If it is nil, the read fails.
	retryRead func() bool
	closed    chan struct{}
	once      sync.Once

	announcedAddr *net.TCPAddr // the client according to a PROXY protocol header, or nil
	peerInfo      peerInfo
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
	if c.sawHTTP1 || c.phase == phaseForwarding || c.raw == nil || !bytes.HasPrefix(b, []byte(http2Preface)) {
		return false
	}
	c.preface, c.closing = bytes.Clone(b), true
	return true
}

// serveHTTP2 passes the connection to net/http and waits until it is closed. It returns false if
// net/http no longer accepts connections, in which case the client still has to be notified.
func (c *clientConn) serveHTTP2(http2 *connListener) bool {
	c.setTimeout(0)
	c.recheckAt.Store(0)
	c.detached.Store(true)
	c.clearInterrupt()

	var conn net.Conn
	tracked := newTrackedConn(c.conn)
	if secure, ok := c.conn.(*tlsConn); ok {
		conn, tracked = secure.Conn, secure.tracked // net/http only detects HTTP/2 on a *tls.Conn
	} else {
		conn, tracked.unread = tracked, c.preface
	}

	tracked.announcedAddr = c.announcedAddr
	tracked.listenerService, tracked.peerInfo = c.listenerService, c.peer

	socket := tracked.Conn
	defer context.AfterFunc(c.ctx, func() { socket.Close() })()

	gathered := newGatheredConn(socket, c.clientLimits().BodyTimeout)
	c.replaceSocket(tracked, gathered)
	if http2.serve(c.ctx, conn, tracked.closed) {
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

// trackedConnKey is the context key for the trackedConn that a request arrived on.
type trackedConnKey struct{}

// withTrackedConn implements http.Server.ConnContext.
func withTrackedConn(ctx context.Context, c net.Conn) context.Context {
	if secure, ok := c.(*tls.Conn); ok {
		c = secure.NetConn()
	}
	if tracked, ok := c.(*trackedConn); ok {
		return context.WithValue(ctx, trackedConnKey{}, tracked)
	}
	return ctx
}

// maxGathered is the number of unsent bytes from which a write blocks.
const maxGathered = 64 << 10

var gatherBufs = sync.Pool{New: func() any { return new([]byte) }}

// gatheredConn joins writes that follow each other closely into one system call. net/http writes
// almost every HTTP/2 frame separately.
//
// It behaves like a larger socket buffer: the write deadline applies to a write that waits for
// room, and accepted data is still sent after Close. While idle, it has no buffer and no goroutine.
type gatheredConn struct {
	net.Conn
	stallTimeout time.Duration // how long the peer may accept nothing
	stallAt      time.Time     // the socket's write deadline; owned by flush

	mu       sync.Mutex
	changed  sync.Cond
	pending  *[]byte // nil if empty
	flushing bool
	deadline time.Time
	err      error // set by Close or a failed write
}

func newGatheredConn(c net.Conn, stallTimeout time.Duration) *gatheredConn {
	g := &gatheredConn{Conn: c, stallTimeout: stallTimeout}
	g.changed.L = &g.mu
	return g
}

// Write implements net.Conn.
func (g *gatheredConn) Write(b []byte) (int, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if err := g.awaitRoom(); err != nil {
		return 0, err
	}
	if g.pending == nil {
		g.pending = gatherBufs.Get().(*[]byte)
	}
	*g.pending = append(*g.pending, b...)
	if !g.flushing {
		g.flushing = true
		go g.flush()
	}
	return len(b), nil
}

// awaitRoom waits until a write can be accepted. g.mu must be held.
func (g *gatheredConn) awaitRoom() error {
	for {
		switch {
		case g.err != nil:
			return g.err
		case !g.deadline.IsZero() && time.Until(g.deadline) <= 0:
			return os.ErrDeadlineExceeded
		case g.pending == nil || len(*g.pending) < maxGathered:
			return nil
		case g.deadline.IsZero():
			g.changed.Wait()
		default:
			timer := time.AfterFunc(time.Until(g.deadline), func() { g.update(func() {}) })
			g.changed.Wait()
			timer.Stop()
		}
	}
}

// update makes a change under the lock, and wakes all waiters.
func (g *gatheredConn) update(change func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	change()
	g.changed.Broadcast()
}

// flush sends data until none is pending.
func (g *gatheredConn) flush() {
	for more := true; more; {
		runtime.Gosched() // goroutines that are ready to run may have more to write
		var batch *[]byte
		g.update(func() { batch, g.pending = g.pending, nil })
		err := g.send(*batch)
		*batch = (*batch)[:0]
		gatherBufs.Put(batch)

		g.update(func() {
			if err != nil {
				g.err, g.pending = err, nil
			}
			more = g.pending != nil
			g.flushing = more
			if !more && g.err != nil {
				g.Conn.Close()
			}
		})
	}
}

// send writes b to the socket. It fails if the peer accepts nothing for a whole stall timeout.
func (g *gatheredConn) send(b []byte) error {
	for {
		if time.Until(g.stallAt) < g.stallTimeout { // moving the deadline for every write is too slow
			g.stallAt = time.Now().Add(g.stallTimeout + g.stallTimeout/8)
			g.Conn.SetWriteDeadline(g.stallAt) // fails only on a closed connection, as the write will
		}
		n, err := g.Conn.Write(b)
		if n == 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			return err
		}
		b = b[n:]
	}
}

// SetWriteDeadline implements net.Conn.
func (g *gatheredConn) SetWriteDeadline(t time.Time) error {
	g.update(func() { g.deadline = t })
	return nil
}

// SetDeadline implements net.Conn.
func (g *gatheredConn) SetDeadline(t time.Time) error {
	return errors.Join(g.SetWriteDeadline(t), g.SetReadDeadline(t))
}

// Close ends reads and writes. The socket is closed once the pending data has been sent.
func (g *gatheredConn) Close() (err error) {
	g.update(func() {
		g.err = net.ErrClosed
		if g.flushing {
			err = g.SetReadDeadline(longAgo)
		} else {
			err = g.Conn.Close()
		}
	})
	return err
}

// awaitFlushed waits until the pending data has been sent, or sending has failed.
func (g *gatheredConn) awaitFlushed() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for g.flushing {
		g.changed.Wait()
	}
}
