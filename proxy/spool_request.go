package proxy

import (
	"bytes"
	"io"
	"strings"
	"time"

	"orch/proxy/http1"
)

// With Service.Buffer, a request body is read before a row is chosen. A slow client then occupies no worker, a
// server that knows no chunks gets a length, and the body can be sent again after a failure.

const (
	// A body of unknown length may be a live stream. It is sent on once it pauses, or has lasted long.
	maxReadAheadPause = time.Second
	maxReadAheadTime  = 30 * time.Second
	// maxInlineBody is the size up to which a body that has been read is sent together with its header.
	maxInlineBody = 16 << 10
)

// buffers reports whether the request's service keeps slow clients from its rows. A call by name is direct
// under Compose, so it is never buffered.
func (rs *requestState) buffers() bool { return rs.service.Buffer && !rs.inside }

// mayReadAhead leaves out what a row that uses HTTP/2 may expect as a stream. Such a row needs no protection.
func (c *clientConn) mayReadAhead() bool {
	r, state := &c.bufs.req, &c.bufs.state
	if !state.buffers() || r.Length > maxSpooled {
		return false
	}
	if isGRPCType(r.Get("Content-Type")) || r.isResumableUpload() {
		return false
	}

	usesHTTP2 := len(state.service.rows) > 0 && state.service.rows[0].HTTP2
	return !usesHTTP2 || (!r.Chunked && r.Length <= maxInlineBody)
}

// isResumableUpload reports whether the client uses tus, or its successor at the IETF. If its connection breaks,
// it continues after the last byte that the row has received.
func (r *request) isResumableUpload() bool {
	return r.Get("Tus-Resumable") != "" || r.Get("Upload-Complete") != ""
}

// isForm reports whether the request submits a form, which is no live stream however slowly it arrives.
func (r *request) isForm() bool {
	mediaType, _, _ := strings.Cut(r.Get("Content-Type"), ";")
	isFormType := http1.EqualFold(mediaType, "multipart/form-data") ||
		http1.EqualFold(mediaType, "application/x-www-form-urlencoded")
	return isFormType && r.Method == "POST"
}

// readAhead reads as much of the body as it may. If that is all of it, the request gets a length.
func (p *bodyPump) readAhead() error {
	c := p.c
	p.held = c.proxy.newSpool()
	if p.held == nil {
		return nil
	}

	if r := &c.bufs.req; r.Expect { // the row is not asked, because it would have to wait for the body
		r.Expect = false
		r.Del("Expect")
		p.awaitClient()
		c.write([]byte("HTTP/1.1 100 Continue\r\n\r\n")) // fails as the read will
		c.setTimeout(0)
	}

	var end error
	if p.length >= 0 || c.bufs.req.isForm() {
		end = p.held.fill(timedBody{p})
	} else {
		end = p.fillUntilPause()
	}
	if end != nil && end != io.EOF && end != errSpoolEnded {
		return end
	}

	c.removeTimeout()
	c.bufs.state.refreshRows()
	c.bufs.state.restartResponseDeadline()
	if end == io.EOF {
		p.useWholeBody()
	} else {
		p.held.dropAfterRead()
	}
	return nil
}

// refreshRows is like refresh, but a request stays with the service that has admitted it, even if its route has moved.
func (rs *requestState) refreshRows() {
	routing := rs.proxy.routing.Load()
	if s := routing.services[rs.service.Name]; s != nil {
		rs.routing, rs.service = routing, s
		return
	}
	rs.refresh()
}

// timedBody reads a body with the timeout for a client that stalls.
type timedBody struct{ *bodyPump }

func (b timedBody) Read(buf []byte) (int, error) {
	b.awaitClient()
	return b.bodyPump.Read(buf)
}

// fillUntilPause returns nil if it has left a read in progress, because that of a stream cannot be resumed.
func (p *bodyPump) fillUntilPause() (end error) {
	p.excuseWait(maxReadAheadTime)
	defer func() { p.excuseWait(p.clock.waited()) }()

	filled := make(chan error, 1)
	go func() {
		defer p.c.recoverRequest(p.c.conn)
		filled <- p.held.fill(&p.requestBody)
	}()

	deadline := time.Now().Add(maxReadAheadTime)
	for {
		wait := min(maxReadAheadPause-p.clock.silentFor(), time.Until(deadline))
		if wait <= 0 {
			return p.held.stop()
		}

		select {
		case end := <-filled:
			return end
		case <-time.After(wait):
		}
	}
}

// useWholeBody is called when p.held has the whole body.
func (p *bodyPump) useWholeBody() {
	bufs := p.c.bufs
	p.holdsAll = true
	if len(p.trailers) > 0 { // only chunks can carry them
		return
	}

	bufs.req.Chunked, bufs.req.Length = false, p.total
	if p.total <= maxInlineBody {
		bufs.body, bufs.pump = bytes.Clone(p.held.last), nil
		p.releaseHeld()
	}
}

// sendHeld sends what readAhead has read, and the end of the body if that is part of it.
func (p *bodyPump) sendHeld(buf []byte) (ended bool, err error) {
	if p.holdsAll && p.c.bufs.req.Chunked {
		p.held.rewind()
	} else if p.holdsAll {
		start := p.held.takeStart()
		p.awaitRow()
		if _, err := start.WriteTo(p.rc.Conn); err != nil {
			return false, err
		}
	}

	for {
		p.awaitClient()
		n, err := p.held.Read(buf)
		if err == errSpoolEnded {
			return false, nil
		}
		if err != nil && err != io.EOF {
			return false, err
		}

		ended := err == io.EOF
		if err := p.send(buf[:n], ended); err != nil || ended {
			return ended, err
		}
	}
}

// releaseHeld ends a read that is still in progress, and frees what readAhead has read. The pump must not be running.
func (p *bodyPump) releaseHeld() {
	if p == nil || p.held == nil {
		return
	}

	if p.held.stop() == nil {
		p.stopping.Store(true)
		p.c.interrupt()
	}
	p.held.close()
	p.held = nil
}
