package proxy

import (
	"errors"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// bodyPump streams a request body upstream while the response is read. A row may respond before it
// has read the whole body, and both directions may stream. A nil bodyPump means that any body was
// sent together with the header.
type bodyPump struct {
	c        *clientConn
	rc       *upstreamConn
	total    int64
	maxBody  int64
	done     chan struct{} // nil until it is started
	err      error         // set before done is closed
	stopping atomic.Bool
	consumed atomic.Bool // the whole body has been read
	clock    uploadClock

	mu        sync.Mutex
	responded bool // the row has started to respond, so the response's timeouts apply
}

var errStopped = errors.New("the rest of the request body is no longer needed")

const copySize = 32 << 10 // size of a body copy buffer

func newBodyPump(c *clientConn) *bodyPump {
	p := &bodyPump{c: c, maxBody: c.bufs.state.service.MaxBody}
	c.bufs.state.upload = &p.clock
	return p
}

// started reports whether part of the body may have been consumed.
func (p *bodyPump) started() bool { return p != nil && p.done != nil }

// fullyRead reports whether the whole body has been read.
func (p *bodyPump) fullyRead() bool { return p == nil || p.consumed.Load() }

func (p *bodyPump) start(rc *upstreamConn) {
	p.rc = rc
	p.done = make(chan struct{})
	p.awaitClient()
	go p.run()
}

// awaitClient starts the timeout for more of the body, unless the row has started to respond.
func (p *bodyPump) awaitClient() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.responded {
		p.c.silentSince.Store(0)
		p.c.setTimeout(p.c.clientLimits().BodyTimeout)
	}
}

// awaitRow starts the timeout for the row to read, unless it has started to respond. A row may do its work before
// it reads, so it gets as long as for a response.
func (p *bodyPump) awaitRow() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.responded {
		p.c.setTimeout(max(p.c.proxy.cfg.BodyTimeout, p.c.bufs.state.service.Timeout))
		p.c.startProbing()
	}
}

func (p *bodyPump) hasResponse() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.responded
}

// markResponded stops the pump from changing the connection's timeout.
func (p *bodyPump) markResponded() {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.responded = true
}

// stop stops the pump, closing the upstream connection if the row does not accept the rest of the
// body. It returns an error only if the client's body was at fault.
func (p *bodyPump) stop(rc *upstreamConn) error {
	if !p.started() {
		return nil
	}
	if !p.finishes() {
		p.stopping.Store(true)
		rc.Close()
		if !p.consumed.Load() {
			p.c.interrupt()
		}
	}
	<-p.done
	var r *localResponse
	if errors.As(p.err, &r) || errors.Is(p.err, errClientGone) {
		return p.err
	}
	return nil
}

// finishes reports whether the pump completes on its own, which requires that the body has been
// fully read and that the row accepts the last write. A row that responds has usually accepted it
// already, but on a busy CPU the pump may take a long time to notice.
func (p *bodyPump) finishes() bool {
	if !p.consumed.Load() {
		return false
	}

	select {
	case <-p.done:
		return true
	default:
	}

	grace := time.NewTimer(finalWriteGrace)
	defer grace.Stop()

	select {
	case <-p.done:
		return true
	case <-grace.C:
	}

	p.rc.SetWriteDeadline(longAgo) // fails only on a closed connection; does not affect a completed write
	<-p.done
	return p.err == nil && p.rc.SetWriteDeadline(time.Time{}) == nil
}

// finalWriteGrace is how long a row that has responded may take to accept the end of the body.
const finalWriteGrace = 10 * time.Millisecond

// aborted reports whether stop closed the upstream connection.
func (p *bodyPump) aborted() bool { return p != nil && p.stopping.Load() }

func (p *bodyPump) run() {
	defer close(p.done)
	defer p.c.recoverRequest(p.rc)

	switch bufs := p.c.bufs; {
	case !bufs.req.chunked:
		p.err = p.sendFixedLength(bufs.req.length)
	case bufs.stream != nil:
		p.err = p.sendStream(bufs.stream)
	default:
		p.err = p.sendChunked()
	}

	if p.err == nil {
		p.clock.endBody()
		p.mu.Lock()
		defer p.mu.Unlock()
		if !p.responded { // now wait for the response
			p.c.bufs.state.restartResponseDeadline()
			p.c.setTimeout(p.c.bufs.state.service.Timeout)
			p.c.awaitHeader()
		}
		return
	}

	var local *localResponse
	if errors.As(p.err, &local) || errors.Is(p.err, errClientGone) {
		p.rc.Close() // unblocks the goroutine that waits for the response
	}
}

// sendFixedLength sends a body of known length.
func (p *bodyPump) sendFixedLength(left int64) error {
	c, bufs := p.c, p.c.bufs
	if n := int(min(left, int64(bufs.w-bufs.r))); n > 0 {
		data := bufs.in[bufs.r : bufs.r+n]
		bufs.r += n
		left -= int64(n)
		if err := p.send(data, bodyEndOf(left)); err != nil {
			return err
		}
	}

	if c.raw != nil && left >= spliceThreshold {
		if s := c.proxy.pipes.get(); s != nil {
			defer c.proxy.pipes.put(s)
			return p.splice(s, left)
		}
	}

	buf := p.c.proxy.copyBufs.Get().(*[copySize]byte)
	defer p.c.proxy.copyBufs.Put(buf)

	for left > 0 {
		n, err := p.read(buf[:min(left, int64(len(buf)))])
		if err != nil {
			return err
		}
		left -= int64(n)
		if err := p.send(buf[:n], bodyEndOf(left)); err != nil {
			return err
		}
	}

	p.consumed.Store(true)
	return nil
}

// splice moves the rest of the body with splice(2).
func (p *bodyPump) splice(s *splicePipe, left int64) error {
	for left > 0 {
		p.clock.beginRead()
		n, err := s.fillFrom(p.c.raw, left)
		p.clock.endRead(int64(n))
		if err != nil {
			if err = p.readError(err); err != nil {
				return err
			}
			continue
		}
		if n == 0 {
			return errBodyTruncated
		}

		left -= int64(n)
		if left == 0 {
			p.consumed.Store(true)
		}

		if err := p.recordProgress(n); err != nil {
			return err
		}

		p.awaitRow()
		if err := s.drainTo(p.rc.raw); err != nil {
			return err
		}
		p.awaitClient()
	}

	return nil
}

// sendChunked decodes a chunked body and re-encodes it for the upstream.
func (p *bodyPump) sendChunked() error {
	bufs := p.c.bufs
	buf := p.c.proxy.copyBufs.Get().(*[copySize]byte)
	defer p.c.proxy.copyBufs.Put(buf)

	var out []byte
	bufs.requestChunks.reset()
	have := 0
	for {
		buffered := bufs.r < bufs.w // the data arrived together with the header
		n, err := p.readBuffered(buf[have:])
		if err != nil {
			return err
		}
		have += n

		at := 0
		for at < have {
			data, n, done, err := bufs.requestChunks.next(buf[at:have])
			if err != nil {
				return err
			}

			p.total += int64(len(data))
			if p.maxBody > 0 && p.total > p.maxBody {
				return bodyTooLarge(p.maxBody)
			}

			if len(data) > 0 {
				out = appendChunk(out, data)
			}

			at += n
			if done {
				p.unread(buf[at:have], buffered)
				out = append(out, "0\r\n"...)
				out = append(out, bufs.requestChunks.trailers...)
				return p.send(append(out, "\r\n"...), endOfBody)
			}
			if n == 0 {
				break
			}
		}

		if len(out) > 0 {
			if err := p.send(out, moreFollows); err != nil {
				return err
			}
			out = out[:0]
		}

		have = copy(buf[:], buf[at:have])
	}
}

// unread returns bytes of the next request to the client's input buffer. buffered means that they
// were read from that buffer.
func (p *bodyPump) unread(b []byte, buffered bool) {
	bufs := p.c.bufs
	if buffered {
		bufs.r -= len(b)
		return
	}
	if len(b) > len(bufs.in)-bufs.w {
		in := make([]byte, bufs.w+len(b))
		copy(in, bufs.in[:bufs.w])
		bufs.in = in
	}
	bufs.r = bufs.w
	bufs.w += copy(bufs.in[bufs.w:], b)
}

// bodyEnd marks the last data of a request body.
type bodyEnd bool

const (
	moreFollows bodyEnd = false
	endOfBody   bodyEnd = true
)

// bodyEndOf returns the mark for data after which left bytes of the body remain.
func bodyEndOf(left int64) bodyEnd {
	if left == 0 {
		return endOfBody
	}
	return moreFollows
}

// send writes body data upstream.
func (p *bodyPump) send(b []byte, end bodyEnd) error {
	if end == endOfBody {
		p.consumed.Store(true)
	}
	if err := p.recordProgress(len(b)); err != nil {
		return err
	}

	p.awaitRow()
	if _, err := p.rc.Write(b); err != nil {
		return err
	}

	p.awaitClient()
	return nil
}

// readBuffered reads the data that arrived with the header first, and then from the connection.
func (p *bodyPump) readBuffered(b []byte) (int, error) {
	bufs := p.c.bufs
	if bufs.r == bufs.w {
		return p.read(b)
	}
	n := copy(b, bufs.in[bufs.r:bufs.w])
	bufs.r += n
	return n, nil
}

func (p *bodyPump) read(b []byte) (int, error) {
	for {
		p.clock.beginRead()
		n, err := p.c.conn.Read(b)
		p.clock.endRead(int64(n))
		if n > 0 {
			return n, nil
		}
		if err = p.readError(err); err != nil {
			return 0, err
		}
	}
}

// readError translates a read error on the client connection. nil means that the read should be
// retried.
func (p *bodyPump) readError(err error) error {
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return errBodyTruncated
	case !errors.Is(err, os.ErrDeadlineExceeded):
		return errClientGone
	case p.c.timedOut():
		return errBodyTimeout
	case p.stopping.Load():
		return errStopped
	}
	p.c.clearInterrupt()
	if p.stopping.Load() { // stop may have been called just before clearInterrupt
		return errStopped
	}
	return nil
}

// recordProgress enforces the minimum body rate, until the row has started to respond.
func (p *bodyPump) recordProgress(n int) error {
	if !p.c.bufs.req.chunked {
		p.total += int64(n)
	}

	tooSlow := p.c.clientLimits().isTooSlow(p.total, p.clock.waited())
	if tooSlow && !p.consumed.Load() && !p.hasResponse() {
		return errBodyTooSlow
	}
	return nil
}

// uploadClock measures how long a request waits for its client's body, which is not the service's
// time. A nil clock stands for a request that arrived whole.
type uploadClock struct {
	mu          sync.Mutex
	total       time.Duration
	silence     time.Duration // the part of total since the last byte
	bytes       int64
	readStarted time.Time // zero between reads
	ended       time.Time // zero until the body is complete
}

func (c *uploadClock) beginRead() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.readStarted = time.Now()
}

func (c *uploadClock) endRead(n int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.readStarted.IsZero() {
		wait := time.Since(c.readStarted)
		c.total += wait
		c.silence += wait
		c.readStarted = time.Time{}
	}
	if n > 0 {
		c.bytes += n
		c.silence = 0
	}
}

func (c *uploadClock) endBody() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ended = time.Now()
}

// waited includes the current read, because a row may respond before the body has ended.
func (c *uploadClock) waited() time.Duration {
	if c == nil {
		return 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.readStarted.IsZero() {
		return c.total
	}
	return c.total + time.Since(c.readStarted)
}

// bodyEndedAt returns when the client had sent its whole request, and false if it has not.
func (rs *requestState) bodyEndedAt() (time.Time, bool) {
	c := rs.upload
	if c == nil {
		return rs.start, true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ended, !c.ended.IsZero()
}

const (
	// minUploadStall is below the time after which servers close the connection of a slow client.
	minUploadStall = 500 * time.Millisecond
	// minUploadRate, in bytes per second, is above the rates that servers demand.
	minUploadRate = 1024
)

// isUploadStalled reports whether the client has stopped sending its body, or sends almost nothing.
// A row that closes the connection then is not at fault. A gRPC stream may be idle at any time.
func (rs *requestState) isUploadStalled() bool {
	if _, complete := rs.bodyEndedAt(); complete || rs.isGRPC() {
		return false
	}
	c := rs.upload
	waited := c.waited()
	if waited < max(minUploadStall, time.Since(rs.start)/2) {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	currentRead := waited - c.total
	return c.silence+currentRead >= minUploadStall || float64(c.bytes) < minUploadRate*waited.Seconds()
}
