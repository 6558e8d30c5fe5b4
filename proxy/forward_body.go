package proxy

import (
	"errors"
	"io"
	"time"

	"orch/proxy/http1"
)

// bodyPump streams a request body upstream while the response is read. A row may respond before it
// has read the whole body, and both directions may stream. A nil bodyPump means that any body was
// sent together with the header.
type bodyPump struct {
	requestBody
	rc         *upstreamConn
	rowTimeout time.Duration // the row's time to accept more of the body
	held       *spool        // nil unless readAhead has read some of the body
	holdsAll   bool
	chunk      []byte        // buffer for the framing
	done       chan struct{} // nil until it is started
	err        error         // set before done is closed
}

const copySize = 32 << 10 // size of a body copy buffer

func newBodyPump(c *clientConn) *bodyPump {
	c.bufs.requestChunks.Reset()
	return &bodyPump{requestBody: requestBody{c: c, length: c.bufs.req.Length, limits: c.clientLimits()}}
}

// begin is called when the request has been admitted.
func (p *bodyPump) begin(state *requestState) error {
	p.maxBody = state.service.MaxBody
	state.upload = &p.clock
	if !p.c.mayReadAhead() {
		return nil
	}
	return p.readAhead()
}

// isReplayable reports whether another attempt could send the whole body.
func (p *bodyPump) isReplayable() bool { return p == nil || p.done == nil || p.holdsAll }

// fullyRead reports whether the whole body has been read.
func (p *bodyPump) fullyRead() bool { return p == nil || p.consumed.Load() }

// sentAll reports whether the row has accepted the whole body. The pump must have been stopped.
func (p *bodyPump) sentAll() bool { return p == nil || (p.err == nil && !p.stopping.Load()) }

func (p *bodyPump) start(rc *upstreamConn) {
	c := p.c
	p.rowTimeout = c.proxy.cfg.BodyTimeout
	if rc.stream != nil && isGRPCType(c.bufs.req.Get("Content-Type")) { // a stream of messages is no upload
		p.maxBody, p.rowTimeout = 0, c.proxy.cfg.ResponseIdleTimeout
		if !c.peer.inside {
			p.limits = &c.proxy.grpcCfg
		}
	}

	p.rc = rc
	p.stopping.Store(false)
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
		p.c.setTimeout(p.limits.BodyTimeout)
	}
}

// awaitRow starts the timeout for the row to read, unless it has started to respond. A row may do its work before
// it reads, so it gets as long as for a response.
func (p *bodyPump) awaitRow() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.responded {
		p.c.setTimeout(max(p.rowTimeout, p.c.bufs.state.service.Timeout))
		p.c.startProbing()
	}
}

// markResponded stops the pump from changing the connection's timeout. It frees a body that has been sent,
// because the response may last long.
func (p *bodyPump) markResponded() {
	if p == nil {
		return
	}

	select {
	case <-p.done:
		p.releaseHeld()
	default:
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.responded = true
}

// stop stops the pump, closing the upstream connection if the row does not accept the rest of the
// body. It returns an error only if the client's body was at fault.
func (p *bodyPump) stop(rc *upstreamConn) error {
	if p == nil || p.rc != rc {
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

// end releases the body when its request is over.
func (p *bodyPump) end() {
	if p.done != nil {
		select {
		case <-p.done:
		default: // after a panic, the pump may still be sending
			p.stop(p.rc)
		}
	}
	p.releaseHeld()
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

func (p *bodyPump) run() {
	defer close(p.done)
	defer p.c.recoverRequest(p.rc)

	p.err = p.sendBody()
	if p.err == nil {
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

// sendBody sends what is left of the client's body.
func (p *bodyPump) sendBody() error {
	buf := p.c.proxy.copyBufs.Get().(*[copySize]byte)
	defer p.c.proxy.copyBufs.Put(buf)

	if p.held != nil {
		if ended, err := p.sendHeld(buf[:]); err != nil || ended {
			return err
		}
	}

	for !p.consumed.Load() {
		if pipe := p.pipeForRest(); pipe != nil {
			defer p.c.proxy.pipes.put(pipe)
			return p.splice(pipe)
		}

		p.awaitClient()
		n, err := p.Read(buf[:])
		if err != nil && err != io.EOF {
			return err
		}
		if err := p.send(buf[:n], err == io.EOF); err != nil {
			return err
		}
	}
	return nil
}

// send writes body data upstream, and the end of the body if it is last.
func (p *bodyPump) send(data []byte, last bool) error {
	if p.c.bufs.req.Chunked && p.rc.stream == nil {
		p.chunk = http1.AppendChunk(p.chunk[:0], data)
		if last {
			p.chunk = http1.AppendLastChunk(p.chunk, p.trailers)
		}
		data = p.chunk
	}

	p.awaitRow()
	if len(data) > 0 {
		if _, err := p.rc.Write(data); err != nil {
			return err
		}
	}
	if last && p.rc.stream != nil {
		p.rc.stream.endBody(p.trailers)
	}
	return nil
}

// pipeForRest returns a pipe if the rest of the body can be spliced, and otherwise nil.
func (p *bodyPump) pipeForRest() *splicePipe {
	c := p.c
	if c.raw == nil || p.rc.raw == nil || c.bufs.r < c.bufs.w || p.length-p.total < spliceThreshold {
		return nil
	}
	return c.proxy.pipes.get()
}

// splice moves the rest of a body of known length with splice(2).
func (p *bodyPump) splice(pipe *splicePipe) error {
	for !p.consumed.Load() {
		p.awaitClient()
		n, err := p.receive(func() (int, error) { return pipe.fillFrom(p.c.raw, p.length-p.total) })
		if err != nil {
			return truncatedIfEOF(err)
		}
		if err := p.count(n, false); err != nil && err != io.EOF {
			return err
		}

		p.awaitRow()
		if err := pipe.drainTo(p.rc.raw); err != nil {
			return err
		}
	}
	return nil
}
