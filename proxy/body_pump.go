package proxy

import (
	"errors"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// bodyPump sends the body of a request to a row while the answer is read: a row may answer
// before it has read everything, and both may stream. A nil pump is a request whose body
// went with its head.
type bodyPump struct {
	c         *clientConn
	rc        *upstreamConn
	startedAt time.Time
	total     int64
	done      chan struct{} // nil until it is started
	err       error         // set before done is closed
	stopping  atomic.Bool
	consumed  atomic.Bool // all of the body has been read

	mu        sync.Mutex
	responded bool // the row has begun to answer: the time is the answer's from here on
}

var errStopped = errors.New("the rest of the body is of no use")

const copySize = 32 << 10 // bytes of a read of a body

func newBodyPump(c *clientConn) *bodyPump { return &bodyPump{c: c} }

// started says whether part of the body may be gone.
func (p *bodyPump) started() bool { return p != nil && p.done != nil }

// fullyRead says whether the body has been read to its end.
func (p *bodyPump) fullyRead() bool { return p == nil || p.consumed.Load() }

func (p *bodyPump) start(rc *upstreamConn) {
	p.rc, p.startedAt, p.done = rc, time.Now(), make(chan struct{})
	p.setTimeout(p.c.proxy.cfg.BodyTimeout)
	go p.run()
}

// setTimeout gives what begins now d to end, as long as the row has not begun to answer; it
// returns false once it has.
func (p *bodyPump) setTimeout(d time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.responded {
		p.c.setTimeout(d)
	}
	return !p.responded
}

// markResponded ends the pump's say over the time.
func (p *bodyPump) markResponded() {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.responded = true
}

// stop ends the pump, and the row's connection where the row does not take what is left,
// and returns what was wrong with the body, if anything was.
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

// finishes says whether the pump ends by itself, which is when the row takes the last of a
// body that has been read to its end. A row that answers has done so, as a rule, but for
// the pump to notice, and a busy processor may keep it from that for long.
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
	p.rc.SetWriteDeadline(longAgo) // fails on a closed connection only; a write that is done stays so
	<-p.done
	return p.err == nil && p.rc.SetWriteDeadline(time.Time{}) == nil
}

// finalWriteGrace is how long a row that has answered may take for the last of the body.
const finalWriteGrace = 10 * time.Millisecond

// aborted says whether stop has closed the row's connection.
func (p *bodyPump) aborted() bool { return p != nil && p.stopping.Load() }

func (p *bodyPump) run() {
	defer close(p.done)
	defer p.c.recoverRequest(p.rc)
	r := &p.c.w.req
	if r.chunked {
		p.err = p.sendChunked()
	} else {
		p.err = p.sendFixedLength(r.length)
	}
	if p.err == nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		if !p.responded { // from here on the row is waited for
			p.c.w.state.restartResponseDeadline()
			p.c.setTimeout(p.c.w.state.service.Timeout)
			p.c.startProbing()
		}
		return
	}
	var local *localResponse
	if errors.As(p.err, &local) || errors.Is(p.err, errClientGone) {
		p.rc.Close() // wakes who waits for the answer
	}
}

// sendFixedLength sends a body whose length is known.
func (p *bodyPump) sendFixedLength(left int64) error {
	c, w := p.c, p.c.w
	if n := int(min(left, int64(w.w-w.r))); n > 0 {
		data := w.in[w.r : w.r+n]
		w.r += n
		left -= int64(n)
		if err := p.send(data, left == 0); err != nil {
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
		if err := p.send(buf[:n], left == 0); err != nil {
			return err
		}
	}
	p.consumed.Store(true)
	return nil
}

// splice moves the rest of the body inside the kernel.
func (p *bodyPump) splice(s *splicePipe, left int64) error {
	for left > 0 {
		n, err := s.fillFrom(p.c.raw, left)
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
		if err := s.drainTo(p.rc.raw); err != nil {
			return err
		}
	}
	return nil
}

// sendChunked decodes a chunked body and encodes it anew.
func (p *bodyPump) sendChunked() error {
	w := p.c.w
	limit := w.state.service.MaxBody
	buf := p.c.proxy.copyBufs.Get().(*[copySize]byte)
	defer p.c.proxy.copyBufs.Put(buf)
	var out []byte
	w.upload.reset()
	have := 0
	for {
		buffered := w.r < w.w // it came together with the head
		n, err := p.readBuffered(buf[have:])
		if err != nil {
			return err
		}
		have += n
		at := 0
		for at < have {
			data, n, done, err := w.upload.next(buf[at:have])
			if err != nil {
				return err
			}
			p.total += int64(len(data))
			if limit > 0 && p.total > limit {
				return bodyTooLarge(limit)
			}
			if len(data) > 0 {
				out = appendChunk(out, data)
			}
			at += n
			if done {
				p.unread(buf[at:have], buffered)
				out = append(out, "0\r\n"...)
				out = append(out, w.upload.trailers...)
				return p.send(append(out, "\r\n"...), true)
			}
			if n == 0 {
				break
			}
		}
		if len(out) > 0 {
			if err := p.send(out, false); err != nil {
				return err
			}
			out = out[:0]
		}
		have = copy(buf[:], buf[at:have])
	}
}

// unread leaves what belongs to the next request in the client's buffer. early says
// that it comes from there.
func (p *bodyPump) unread(b []byte, buffered bool) {
	w := p.c.w
	if buffered {
		w.r -= len(b)
		return
	}
	if len(b) > len(w.in)-w.w {
		in := make([]byte, w.w+len(b))
		copy(in, w.in[:w.w])
		w.in = in
	}
	w.r = w.w
	w.w += copy(w.in[w.w:], b)
}

// send writes a piece to the row. last says that no more is to be read.
func (p *bodyPump) send(b []byte, last bool) error {
	if last {
		p.consumed.Store(true)
	}
	if err := p.recordProgress(len(b)); err != nil {
		return err
	}
	_, err := p.rc.Write(b)
	return err
}

// readBuffered reads what came together with the head, then from the connection.
func (p *bodyPump) readBuffered(b []byte) (int, error) {
	w := p.c.w
	if w.r == w.w {
		return p.read(b)
	}
	n := copy(b, w.in[w.r:w.w])
	w.r += n
	return n, nil
}

func (p *bodyPump) read(b []byte) (int, error) {
	for {
		n, err := p.c.conn.Read(b)
		if n > 0 {
			return n, nil
		}
		if err = p.readError(err); err != nil {
			return 0, err
		}
	}
}

// readError is what an error of the client's connection means; nil is to go on.
func (p *bodyPump) readError(err error) error {
	switch {
	case errors.Is(err, io.EOF):
		return errBodyTruncated
	case !errors.Is(err, os.ErrDeadlineExceeded):
		return errClientGone
	case p.c.timedOut():
		return errBodyTimeout
	case p.stopping.Load():
		return errStopped
	}
	p.c.clearInterrupt()
	if p.stopping.Load() { // it may have been said just before
		return errStopped
	}
	return nil
}

// recordProgress gives the body its time anew, if it is fast enough over all. Once the row
// answers, neither is held to the pace of the other.
func (p *bodyPump) recordProgress(n int) error {
	if !p.c.w.req.chunked {
		p.total += int64(n)
	}
	if !p.setTimeout(p.c.proxy.cfg.BodyTimeout) {
		return nil
	}
	if d := time.Since(p.startedAt); d > p.c.proxy.cfg.MinBodyAfter && p.total < int64(d/time.Second)*int64(p.c.proxy.cfg.MinBodyRate) && !p.consumed.Load() {
		return errBodyTimeout
	}
	return nil
}
