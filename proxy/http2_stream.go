package proxy

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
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

// An HTTP/2 request is translated to HTTP/1.1. net/http has validated the fields, and
// checkHeaderLimits the method and the host.

// translateRequest sets b.req to the equivalent of in, and b.out to the header to send upstream.
func (b *requestBuffers) translateRequest(in *http.Request, peer *peerInfo) {
	r := &b.req
	r.reset()
	*r = request{
		header: r.header, method: in.Method, target: unsafeBytes(originForm(in)), host: unsafeBytes(in.Host),
		maxForwards: -1, http2: true,
	}
	r.minor = 1
	r.chunked = in.ContentLength < 0
	r.stripLen = encodedPrefixLen(r.target, b.state.stripLen)

	if in.ContentLength > 0 || in.Method == http.MethodPost || in.Method == http.MethodPut || in.Method == http.MethodPatch {
		r.length = in.ContentLength
	}
	if n, applies := maxForwards(in); applies {
		r.maxForwards = n
	}

	for name, values := range in.Header {
		id := classifyField(unsafeBytes(name))
		for _, v := range values {
			f := headerField{name: unsafeBytes(name), value: trimOWS(unsafeBytes(v)), id: id}
			r.fields = append(r.fields, f)
			r.trailers = r.trailers || (id == fieldTE && hasToken(f.value, "trailers"))
			if id == fieldRequestID && validRequestID(f.value) {
				r.id = f.value
			}
		}
	}

	var announced []string
	for name := range in.Trailer {
		if r.chunked && forwardsTrailer(name) {
			announced = append(announced, name)
		}
	}
	if announced != nil {
		r.Add("Trailer", strings.Join(announced, ","))
	}

	r.singleUse = b.state.needsOwnConn()
	b.out = r.append(b.out[:0], peer)
	r.trailers = true // every HTTP/2 client can receive them
}

// originForm returns a request's path and query, with the bytes that HTTP/1.1 forbids
// percent-encoded.
func originForm(in *http.Request) string {
	target := in.RequestURI
	if !strings.HasPrefix(target, "/") {
		target = in.URL.RequestURI()
	}
	if allInClass(unsafeBytes(target), isTarget) {
		return target
	}
	return string(escapeTarget(unsafeBytes(target)))
}

func forwardsTrailer(name string) bool {
	allowed, _ := trailerAllowed([]byte(name + ":"))
	return allowed && isProtocolToken(name)
}

// sendStream sends a body of unknown length as chunks, followed by its trailers.
func (p *bodyPump) sendStream(s *http2Stream) error {
	buf := p.c.proxy.copyBufs.Get().(*[copySize]byte)
	defer p.c.proxy.copyBufs.Put(buf)

	var out []byte
	for {
		p.clock.beginRead()
		n, err := s.Read(buf[:])
		p.clock.endRead(int64(n))

		if p.total += int64(n); p.maxBody > 0 && p.total > p.maxBody {
			return bodyTooLarge(p.maxBody)
		}

		if n > 0 {
			out = appendChunk(out[:0], buf[:n])
			if err := p.send(out, moreFollows); err != nil {
				return err
			}
		}
		if err == io.EOF {
			return p.send(appendLastChunk(out[:0], s.in.Trailer), endOfBody)
		}
		if err != nil {
			if err := p.readError(err); err != nil {
				return err
			}
		}
	}
}

func appendLastChunk(b []byte, trailers http.Header) []byte {
	b = append(b, "0\r\n"...)
	for name, values := range trailers {
		for _, v := range values {
			if forwardsTrailer(name) {
				b = appendField(b, name, unsafeBytes(v))
			}
		}
	}
	return append(b, "\r\n"...)
}

// The row's HTTP/1.1 response is translated to HTTP/2.

// writeResponse is clientConn.writeResponse for a stream. net/http sends the end of the response
// after the handler returns, which saves a frame.
func (s *http2Stream) writeResponse(rc *upstreamConn, pump *bodyPump, e *encoder, noBody bool) attemptResult {
	c := &s.client
	bufs := c.bufs
	resp := &bufs.resp
	result := attemptResult{code: resp.code, sent: sentMaybe, responded: true}
	c.awaitClient()

	result.err = s.writeHeader()
	if result.err == nil && !noBody {
		result.err = c.copyDecoded(rc, s, e)
		if result.err == nil && len(bufs.responseChunks.trailers) > 0 {
			addFieldLines(s.out.Header(), http.TrailerPrefix, bufs.responseChunks.trailers)
		}
	}

	bufs.state.servedBy = bufs.state.upstream

	delimited := noBody || !resp.endsAtEOF()
	keep := result.err == nil && delimited && bufs.endedCleanly() && pump.fullyRead()
	uploadErr := pump.stop(rc)
	if uploadErr != nil || pump.aborted() {
		keep = false
	}
	c.noteResponseError(result.err, uploadErr)

	c.releaseConn(rc, keep)
	return result
}

// writeHeader writes the parsed interim or final response header. It starts from the HTTP/1.1 form,
// so that one function decides which fields clients get.
func (s *http2Stream) writeHeader() error {
	bufs, h := s.client.bufs, s.out.Header()
	bufs.respOut = bufs.resp.append(bufs.respOut[:0], &bufs.req, &bufs.state, thenKeepOpen)
	_, fields, _ := bytes.Cut(bufs.respOut, []byte("\n"))
	h["Content-Type"], h["Content-Length"] = nil, nil // net/http must not guess them
	addFieldLines(h, "", fields)
	defer clear(h)
	return s.interruptibly(func() error {
		s.out.WriteHeader(bufs.resp.code)
		return nil
	})
}

// addFieldLines adds valid HTTP/1.1 field lines to h, with a prefix before each name.
func addFieldLines(h http.Header, prefix string, lines []byte) {
	values := make([]string, bytes.Count(lines, []byte("\n"))) // one allocation for all fields
	for line := range bytes.Lines(lines) {
		// Each line is copied separately, because HPACK's table keeps some for a long time.
		name, value, ok := strings.Cut(string(line[:len(line)-2]), ":")
		if !ok {
			return
		}
		name, values[0] = prefix+http.CanonicalHeaderKey(name), unsafeString(trimOWS(unsafeBytes(value)))
		if earlier := h[name]; earlier != nil {
			h[name] = append(earlier, values[0])
		} else {
			h[name], values = values[:1:1], values[1:]
		}
	}
}
