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

// An HTTP/2 request is served by a clientConn of its own, whose connection is the stream.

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

	received int64 // bytes of the request's body
	ended    bool  // all of them have been read

	respondsInGRPC bool
}

// serveStream serves one request of an HTTP/2 connection.
func (parent *clientConn) serveStream(w streamWriter, r *http.Request) {
	p := parent.proxy
	streamCtx := r.Context() // unlike that of a metered upload, it lasts as long as the stream
	if isLargeHTTP2Upload(r) {
		var finish func()
		r, finish = p.meterUpload(w, r)
		defer finish()
	}

	s := &http2Stream{conn: parent.conn, in: r, out: w}
	c := &s.client
	c.proxy = p
	c.ctx = r.Context()
	c.conn = s
	c.stream = s
	c.peer = parent.peer
	c.listenerService = parent.listenerService
	c.detached.Store(true) // net/http drains the connection

	s.serve()
	if c.closing {
		panic(http.ErrAbortHandler) // resets the stream, so that the response does not look complete
	}

	// Buffered output is written after the handler returns.
	w.SetWriteDeadline(time.Now().Add(c.clientLimits().BodyTimeout)) // fails only on a closed stream
	if s.leavesUploadUnread() {
		s.delayReset(streamCtx)
	}
}

func (s *http2Stream) serve() {
	c := &s.client
	c.proxy.clients.add(c)
	defer c.proxy.clients.remove(c)
	defer c.recoverConn()
	defer context.AfterFunc(c.ctx, c.cancelUpstream)()

	c.acquireBuffers()
	if err := s.parseRequest(); err != nil {
		s.writeLocal(c.recordMalformed(err))
	} else {
		c.serveRequest()
	}
	c.bufs.r = c.bufs.w
	c.releaseBuffers()
}

// Read implements net.Conn. It fails with io.ErrUnexpectedEOF if the client ends the body early.
func (s *http2Stream) Read(b []byte) (int, error) {
	n, err := s.in.Body.Read(b)
	s.received += int64(n)
	s.ended = err == io.EOF || s.received == s.in.ContentLength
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

// streamResetDelay is the time between a response to an unfinished upload and the reset of its stream.
const streamResetDelay = 200 * time.Millisecond

// leavesUploadUnread reports whether net/http will reset the stream. It leaves out gRPC, whose
// servers often end a call before their clients do.
func (s *http2Stream) leavesUploadUnread() bool {
	return s.in.ContentLength != 0 && !s.ended && !s.isGRPC()
}

// discardSmallUpload reads the body of a refused request, such as a form, so that its stream needs no reset.
func (s *http2Stream) discardSmallUpload() {
	const maxSize = 64 << 10
	if !s.leavesUploadUnread() || s.in.ContentLength < 0 || s.in.ContentLength > maxSize {
		return
	}

	s.out.SetReadDeadline(time.Now().Add(streamResetDelay)) // fails as the read will
	io.Copy(io.Discard, s)                                  // after a failure, the stream is reset
}

// delayReset sends the response ahead of the reset that ends an unread upload. RFC 9113, 8.1
// allows both at once, but curl 7.88 then drops the response.
func (s *http2Stream) delayReset(stream context.Context) {
	if s.out.FlushError() != nil {
		return
	}
	select {
	case <-time.After(streamResetDelay):
	case <-stream.Done():
	}
}
