package proxy

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"sync"
	"time"
)

// net/http buffers an HTTP/2 request body that nobody reads, up to the stream's flow control window. That happens
// while a request waits for a row, and while a row is slow to read. This file charges that memory to the node's budget.

const (
	maxHTTP2Streams   = 250
	http2StreamWindow = 256 << 10
	// http2ConnWindow has room for all streams. Otherwise waiting uploads could block the upload that they wait for.
	http2ConnWindow = maxHTTP2Streams * http2StreamWindow

	// smallUpload is the size up to which a body does not count, because it costs no more than its request.
	smallUpload = 16 << 10
	// uploadWaitsAfter is how long a body must be left unread to count. An upload that flows is never refused.
	uploadWaitsAfter = 100 * time.Millisecond
)

var errUploadMemory = &localResponse{
	status: http.StatusServiceUnavailable, limit: limitQueue,
	message: "too many uploads are waiting on this node; try again in a moment",
	reason:  "the HTTP/2 uploads that wait for a container have filled the node's 192 MiB for buffers",
}

// meteredUpload is a request body that reserves memory while it waits, and ends its request if there is none.
type meteredUpload struct {
	proxy  *Proxy
	in     *http.Request // as net/http made it
	out    http.ResponseWriter
	cancel context.CancelCauseFunc

	mu       sync.Mutex
	source   io.Reader
	timer    *time.Timer // fires when a read, or the time between two, has lasted uploadWaitsAfter
	reserved int64
	reading  bool
	finished bool // net/http buffers nothing more for it
}

// meterUpload returns r with a metered body. The caller must call finish before the handler returns.
func (p *Proxy) meterUpload(w http.ResponseWriter, r *http.Request) (metered *http.Request, finish func()) {
	ctx, cancel := context.WithCancelCause(r.Context())
	u := &meteredUpload{proxy: p, in: r, out: w, cancel: cancel, source: r.Body}
	u.timer = time.AfterFunc(uploadWaitsAfter, u.onDelay)

	metered = r.WithContext(ctx)
	metered.Body = u
	return metered, u.finish
}

func isLargeHTTP2Upload(r *http.Request) bool {
	return r.ContentLength < 0 || r.ContentLength > smallUpload
}

// Read implements io.Reader.
func (u *meteredUpload) Read(b []byte) (int, error) {
	u.mu.Lock()
	u.reading = true
	u.restartTimer()
	source := u.source
	u.mu.Unlock()

	n, err := source.Read(b)

	u.mu.Lock()
	defer u.mu.Unlock()
	u.reading = false
	u.finished = u.finished || err != nil
	if n < len(b) { // the buffer is empty
		u.release()
	}
	u.restartTimer()
	return n, err
}

func (u *meteredUpload) restartTimer() {
	if !u.finished {
		u.timer.Reset(uploadWaitsAfter)
	}
}

// Close implements io.Closer.
func (u *meteredUpload) Close() error { return u.in.Body.Close() }

func (u *meteredUpload) onDelay() {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.reading { // it is the client that is slow
		u.release()
		return
	}
	if u.finished || u.reserved > 0 || u.reserve() {
		return
	}

	u.finished = true
	if rest, ok := u.takeSmallRest(); ok {
		u.source = bytes.NewReader(rest)
		return
	}

	u.cancel(errUploadMemory)
	u.in.Body.Close() // drops the buffer, and never fails
}

func (u *meteredUpload) reserve() bool {
	size := int64(http2StreamWindow)
	if u.in.ContentLength > 0 {
		size = min(size, u.in.ContentLength)
	}

	if !u.proxy.bufferMemory.reserve(size, u.proxy.cfg.bufferMemory) {
		return false
	}
	u.reserved = size
	return true
}

func (u *meteredUpload) release() {
	if u.reserved > 0 {
		u.proxy.bufferMemory.release(u.reserved)
		u.reserved = 0
	}
}

// takeSmallRest stops receiving, and returns the rest of the body if that is small and complete. Most gRPC calls are,
// although they announce no length.
func (u *meteredUpload) takeSmallRest() ([]byte, bool) {
	if len(u.in.Trailer) > 0 { // the end of the body would write to a map that the handler reads
		return nil, false
	}
	if err := http.NewResponseController(u.out).SetReadDeadline(longAgo); err != nil {
		return nil, false
	}

	rest, err := io.ReadAll(io.LimitReader(u.source, smallUpload+1))
	return rest, err == nil && len(rest) <= smallUpload
}

func (u *meteredUpload) finish() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.finished = true
	u.timer.Stop()
	u.release()
	u.cancel(nil)
}
