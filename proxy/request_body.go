package proxy

import (
	"errors"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// requestBody reads a body from its client, without the framing, and enforces the limits on its size and rate.
type requestBody struct {
	c        *clientConn
	length   int64 // negative if it is unknown
	maxBody  int64
	limits   *Config
	total    int64
	partial  []byte // the start of a trailer line
	trailers []byte // field lines; set before consumed
	clock    uploadClock
	consumed atomic.Bool // the whole body has been read
	stopping atomic.Bool // an interrupt ends the current read

	mu        sync.Mutex
	responded bool          // the row has started to respond, so the response's timeouts apply
	excused   time.Duration // see excuseWait
}

var errStopped = errors.New("the rest of the request body is no longer needed")

// Read implements io.Reader, for a buffer of copySize. It returns io.EOF together with the last data, if it can.
func (b *requestBody) Read(buf []byte) (n int, err error) {
	ended := false
	switch stream := b.c.stream; {
	case b.length >= 0:
		n, err = b.readInput(buf[:min(b.length-b.total, int64(len(buf)))])
	case stream == nil:
		n, ended, err = b.readChunks(buf)
	default:
		n, err = b.readInput(buf)
		if err == io.EOF {
			ended, err = true, nil
			b.trailers = stream.requestTrailers()
		}
	}

	if err != nil {
		return 0, truncatedIfEOF(err)
	}
	return n, b.count(n, ended)
}

func truncatedIfEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return errBodyTruncated
	}
	return err
}

// count checks the limits after n more bytes. It returns io.EOF if they complete the body.
func (b *requestBody) count(n int, ended bool) error {
	b.total += int64(n)
	if b.maxBody > 0 && b.total > b.maxBody {
		return bodyTooLarge(b.maxBody)
	}

	if ended || b.total == b.length {
		b.clock.endBody()
		b.consumed.Store(true)
		return io.EOF
	}

	if b.isTooSlow() {
		return errBodyTooSlow
	}
	return nil
}

func (b *requestBody) isTooSlow() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return !b.responded && b.limits.isTooSlow(b.total, b.clock.waited()-b.excused)
}

// excuseWait leaves the first d of the wait for the client out of its rate. A response lifts the minimum rate,
// but no row can respond to a stream while that is read ahead.
func (b *requestBody) excuseWait(d time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.excused = d
}

// readChunks reads once, and decodes the chunks in place.
func (b *requestBody) readChunks(buf []byte) (n int, ended bool, err error) {
	bufs := b.c.bufs
	buffered := bufs.r < bufs.w // the data arrived together with the header
	kept := copy(buf, b.partial)
	read, err := b.readInput(buf[kept:])
	if err != nil {
		return 0, false, err
	}

	for rest := buf[:kept+read]; ; {
		data, consumed, done, err := bufs.requestChunks.Next(rest)
		if err != nil {
			return 0, false, responseFor(err)
		}

		n += copy(buf[n:], data)
		rest = rest[consumed:]
		if done {
			b.unread(rest, buffered)
			b.trailers = bufs.requestChunks.Trailers
			return n, true, nil
		}
		if consumed == 0 {
			b.partial = append(b.partial[:0], rest...)
			return n, false, nil
		}
	}
}

// unread returns bytes of the next request to the client's input buffer. buffered means that they
// were read from that buffer.
func (b *requestBody) unread(next []byte, buffered bool) {
	bufs := b.c.bufs
	if buffered {
		bufs.r -= len(next)
		return
	}
	if len(next) > len(bufs.in)-bufs.w {
		in := make([]byte, bufs.w+len(next))
		copy(in, bufs.in[:bufs.w])
		bufs.in = in
	}
	bufs.r = bufs.w
	bufs.w += copy(bufs.in[bufs.w:], next)
}

// readInput reads the data that arrived with the header first, and then from the connection.
func (b *requestBody) readInput(buf []byte) (int, error) {
	bufs := b.c.bufs
	if bufs.r == bufs.w {
		return b.receive(func() (int, error) { return b.c.conn.Read(buf) })
	}

	n := copy(buf, bufs.in[bufs.r:bufs.w])
	bufs.r += n
	return n, nil
}

// receive calls read, which waits for the client, until it has data or has failed.
func (b *requestBody) receive(read func() (int, error)) (int, error) {
	for {
		b.clock.beginRead()
		n, err := read()
		b.clock.endRead(int64(n))
		if n > 0 {
			return n, nil
		}
		if err == nil || err == io.EOF {
			return 0, io.EOF
		}
		if err = b.readError(err); err != nil {
			return 0, err
		}
	}
}

// readError translates a read error on the client connection. nil means that the read should be
// retried.
func (b *requestBody) readError(err error) error {
	switch {
	case errors.Is(err, io.ErrUnexpectedEOF):
		return errBodyTruncated
	case !errors.Is(err, os.ErrDeadlineExceeded):
		return errClientGone
	case b.c.timedOut():
		return errBodyTimeout
	case b.stopping.Load():
		return errStopped
	}
	b.c.clearInterrupt()
	if b.stopping.Load() { // stop may have been called just before clearInterrupt
		return errStopped
	}
	return nil
}
