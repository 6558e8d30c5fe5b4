package proxy

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"sync/atomic"
	"time"
)

// An HTTP/2 request for an HTTP/1.1 row is forwarded by a clientConn of its own, whose connection
// is the stream. It therefore has the same upstream connections, retries and timeouts as a request
// over HTTP/1.1.

// streamWriter is the http.ResponseWriter of net/http's HTTP/2 server.
type streamWriter interface {
	http.ResponseWriter
	FlushError() error
	SetReadDeadline(time.Time) error
	SetWriteDeadline(time.Time) error
}

// http2Stream is a net.Conn that reads a request's body and writes its response's body. Its
// deadlines only serve to interrupt it: any other than zero counts as expired, permanently.
type http2Stream struct {
	client  clientConn
	conn    net.Conn // shared with the other streams
	in      *http.Request
	out     streamWriter
	writing atomic.Bool
}

// forwardStream forwards the request to the claimed row, with retries. It returns an error if the
// client has not received a response; after errHTTP2Required, a row that uses HTTP/2 is claimed.
func (e *httpExchange) forwardStream(out streamWriter) (err error) {
	p := e.proxy
	s := &http2Stream{conn: e.conn, in: e.in, out: out}
	bufs := p.requestBufs.Get().(*requestBuffers)
	bufs.stream, bufs.state = s, e.state

	c := &s.client
	c.proxy = p
	c.ctx = e.in.Context()
	c.conn = s
	c.peer = e.peer
	c.bufs = bufs
	c.detached.Store(true) // net/http drains the connection

	p.clients.add(c)
	defer p.clients.remove(c)
	defer context.AfterFunc(c.ctx, c.cancelUpstream)()

	bufs.translateRequest(e.in, &e.peer)
	var pump *bodyPump
	if !bufs.req.hasNoBody() {
		pump = newBodyPump(c)
	}
	if p.cfg.AccessLog > 0 {
		e.id = string(bufs.req.id)
	}

	func() {
		defer func() { e.state = bufs.state }() // also after a panic, so that the right row is released
		e.out.status, err = c.forwardWithRetries(pump)
	}()
	e.bodyRead = pump.fullyRead()

	bufs.stream, bufs.state = nil, requestState{}
	c.releaseBuffers()
	if c.closing {
		panic(http.ErrAbortHandler) // resets the stream, so that the response does not look complete
	}
	return err
}

// Read implements net.Conn. It fails with io.ErrUnexpectedEOF if the client ends the body early.
func (s *http2Stream) Read(b []byte) (int, error) {
	n, err := s.in.Body.Read(b)
	if err != nil && err != io.EOF && !errors.Is(err, os.ErrDeadlineExceeded) && s.client.ctx.Err() == nil {
		err = io.ErrUnexpectedEOF
	}
	return n, err
}

// Write implements net.Conn.
func (s *http2Stream) Write(b []byte) (n int, err error) {
	return len(b), s.interruptibly(func() error {
		_, err := s.out.Write(b)
		return err
	})
}

// Flush implements bodyWriter.
func (s *http2Stream) Flush() error { return s.interruptibly(s.out.FlushError) }

// interruptibly calls write in such a way that a timeout ends it.
func (s *http2Stream) interruptibly(write func() error) error {
	s.writing.Store(true)
	defer s.writing.Store(false)
	if s.client.deadline.Load() == overdue || write() != nil {
		return errClientGone
	}
	return nil
}

// SetReadDeadline implements net.Conn.
func (s *http2Stream) SetReadDeadline(t time.Time) error {
	if t.IsZero() {
		return nil
	}
	return s.out.SetReadDeadline(longAgo)
}

// SetWriteDeadline implements net.Conn. It resets the stream only during a write, because other
// timeouts get an error response.
func (s *http2Stream) SetWriteDeadline(t time.Time) error {
	if t.IsZero() || !s.writing.Load() {
		return nil
	}
	return s.out.SetWriteDeadline(longAgo)
}

// SetDeadline implements net.Conn.
func (s *http2Stream) SetDeadline(t time.Time) error {
	return errors.Join(s.SetReadDeadline(t), s.SetWriteDeadline(t))
}

// Close implements net.Conn. The stream itself ends when the handler returns.
func (s *http2Stream) Close() error { return s.SetDeadline(longAgo) }

// LocalAddr implements net.Conn.
func (s *http2Stream) LocalAddr() net.Addr { return s.conn.LocalAddr() }

// RemoteAddr implements net.Conn.
func (s *http2Stream) RemoteAddr() net.Addr { return s.conn.RemoteAddr() }

// cancelUpstream interrupts the exchange with the row, because the client has reset the stream.
func (c *clientConn) cancelUpstream() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.clientGone.Store(true)
	if c.upstreamConn != nil {
		c.upstreamConn.SetDeadline(longAgo) // fails only on a closed connection
	}
}
