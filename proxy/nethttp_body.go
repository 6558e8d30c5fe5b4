package proxy

import (
	"errors"
	"io"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// responseRecorder records the status of a response and applies write timeouts.
type responseRecorder struct {
	http.ResponseWriter
	status       int
	writeTimeout time.Duration // 0 means that only the connection's timeouts apply
	headerOnly   bool          // the response has no body, like a gRPC error, so its header must not be flushed separately
	onContinue   func()        // called after 100 Continue has been sent; may be nil
	stalled      atomic.Bool   // a write has reached writeTimeout
	encoder      *encoder      // nil unless the body is compressed
}

// compressWith makes e, which may be nil, compress the body.
func (rr *responseRecorder) compressWith(e *encoder) {
	rr.encoder = e
	if e != nil {
		e.Reset(rr.ResponseWriter)
	}
}

// extendDeadline sets the deadline for the next write. Only HTTP/2 has per-stream deadlines.
func (rr *responseRecorder) extendDeadline() {
	if rr.writeTimeout > 0 {
		rr.setDeadline(time.Now().Add(rr.writeTimeout))
	}
}

// endWrite removes the deadline of a write that began at start.
func (rr *responseRecorder) endWrite(start time.Time) {
	if time.Since(start) >= rr.writeTimeout {
		rr.stalled.Store(true)
	}
	rr.setDeadline(time.Time{})
}

func (rr *responseRecorder) setDeadline(t time.Time) {
	http.NewResponseController(rr.ResponseWriter).SetWriteDeadline(t) // fails only on a closed stream
}

// Write implements http.ResponseWriter.
func (rr *responseRecorder) Write(b []byte) (int, error) {
	if rr.writeTimeout > 0 {
		defer rr.endWrite(time.Now())
		rr.extendDeadline()
	}
	if rr.encoder != nil {
		return rr.encoder.Write(b)
	}
	return rr.ResponseWriter.Write(b)
}

// FlushError is called by http.ResponseController to flush.
func (rr *responseRecorder) FlushError() error {
	if rr.headerOnly {
		return nil
	}
	if rr.writeTimeout > 0 {
		defer rr.endWrite(time.Now())
		rr.extendDeadline()
	}
	if rr.encoder != nil {
		if err := rr.encoder.Flush(); err != nil {
			return err
		}
	}
	return http.NewResponseController(rr.ResponseWriter).Flush()
}

func (rr *responseRecorder) WriteHeader(status int) {
	if status >= 200 || status == http.StatusSwitchingProtocols {
		rr.status = status
	}
	if h := rr.Header(); len(h["Content-Type"]) == 0 {
		h["Content-Type"] = nil // net/http would guess it, which can turn a user's file into a page
	}
	rr.ResponseWriter.WriteHeader(status)
	if status == http.StatusContinue && rr.onContinue != nil {
		rr.onContinue()
	}
}

// Unwrap lets http.ResponseController reach the connection.
func (rr *responseRecorder) Unwrap() http.ResponseWriter { return rr.ResponseWriter }

// requestBody wraps a request body. It records whether it has been read, and a failed attempt does
// not close it.
type requestBody struct {
	io.ReadCloser
	cfg             *Config
	total           int64
	setDeadline     func(time.Time) error // sets the read deadline; nil means that only the connection's timeouts apply
	timer           *responseTimer        // timer of the current attempt
	rowTimeout      time.Duration         // the row's time to accept more of the body
	responseTimeout time.Duration         // the row's time to respond after the end of the body
	remaining       int64                 // negative if the length is unknown
	expectContinue  bool                  // the client is waiting for 100 Continue
	sentAt          time.Time             // when the current attempt started
	responded       atomic.Bool           // the row has responded
	continueSent    chan struct{}         // closed once 100 Continue has been sent to the client
	done            chan struct{}         // closed once the request has been served
	clientTrailers  http.Header           // filled in once the body has been read
	trailers        http.Header           // trailers to forward
	read            atomic.Bool
	complete        atomic.Bool           // the whole body has been read
	clientErr       atomic.Pointer[error] // first error from reading the client's body
	clock           uploadClock

	mu          sync.Mutex
	closed      bool // the request has been served, so its stream may have been reused
	attemptDone bool // the attempt that was reading the body has ended
}

// attemptBody is the request body for one HTTP/2 attempt. net/http ends an attempt only once its
// read of the body returns. That read blocks while the client waits for the response, so Close has
// to abort it.
type attemptBody struct{ *requestBody }

// Close aborts the current read and all later ones.
func (b attemptBody) Close() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.attemptDone = true
	if b.read.Load() && !b.closed && b.setDeadline != nil {
		b.setDeadline(longAgo) // permanent, since a partly read body is never sent to another row
	}
	return nil
}

// forAttempt returns the body for the next attempt, whatever protocol the previous one used.
func (b *requestBody) forAttempt(http2 bool) io.ReadCloser {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.attemptDone = false
	if http2 {
		return attemptBody{b}
	}
	return b
}

func (b *requestBody) Read(p []byte) (int, error) {
	b.read.Store(true)
	if b.expectContinue {
		// net/http sends 100 Continue on the first read, and reads even if the row responded
		// without one. So wait for the row's own 100 Continue.
		select {
		case <-b.continueSent:
		case <-b.done:
			return 0, errStopped
		case <-time.After(time.Until(b.sentAt.Add(continueTimeout))):
			if b.responded.Load() {
				<-b.done
				return 0, errStopped
			}
		}
	}

	b.clock.beginRead()
	n, err := b.readWithTimeout(p)
	b.clock.endRead(int64(n))
	b.timer.reset(b.rowTimeout)

	b.remaining -= int64(n)
	if (b.remaining == 0 && n > 0) || err == io.EOF {
		b.complete.Store(true)
		b.clock.endBody()
		b.timer.reset(b.responseTimeout)
	}

	if err == io.EOF {
		for name := range b.trailers { // net/http only fills in the trailers of the incoming request
			b.trailers[name] = b.clientTrailers[name]
		}
	}
	if err != nil && err != io.EOF && err != errStopped {
		b.clientErr.CompareAndSwap(nil, &err)
	}

	return n, err
}

// readWithTimeout reads with the same timeouts as the native path.
func (b *requestBody) readWithTimeout(p []byte) (int, error) {
	b.timer.reset(b.cfg.BodyTimeout)
	if b.setDeadline == nil {
		return b.ReadCloser.Read(p)
	}
	if !b.setReadDeadline(time.Now().Add(b.cfg.BodyTimeout)) {
		return 0, errStopped
	}

	n, err := b.ReadCloser.Read(p)
	if !b.setReadDeadline(time.Time{}) { // a slow row must not count against the client
		return 0, errStopped
	}

	b.total += int64(n)
	if err == nil && !b.responded.Load() && b.cfg.isTooSlow(b.total, b.clock.waited()) {
		err = errBodyTooSlow
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = errBodyTimeout
	}

	return n, err
}

// setReadDeadline sets the read deadline. It returns false if the request has been served or the
// attempt has ended, in which case the caller must stop reading.
func (b *requestBody) setReadDeadline(t time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.attemptDone {
		return false
	}
	if b.responded.Load() {
		t = time.Time{} // the response's timeouts apply from now on
	}
	if !b.closed && b.setDeadline != nil {
		b.setDeadline(t) // fails on a closed stream, as the read will
	}
	return !b.closed
}

// markResponded is called when the row has started to respond.
func (b *requestBody) markResponded() {
	b.responded.Store(true)
	b.setReadDeadline(time.Time{})
}

// finish must be called before the handler returns.
func (b *requestBody) finish() {
	close(b.done)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
}

// responseTimer limits how long a row may take to start its response. A nil timer never fires.
type responseTimer struct {
	mu      sync.Mutex
	timer   *time.Timer
	stopped bool
}

func newResponseTimer(d time.Duration, onExpire func()) *responseTimer {
	if d <= 0 {
		return nil
	}
	return &responseTimer{timer: time.AfterFunc(d, onExpire)}
}

// reset restarts the timer with duration d.
func (t *responseTimer) reset(d time.Duration) {
	if t == nil || d <= 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.stopped {
		t.timer.Reset(d)
	}
}

// stop is called when the response has started or the attempt has failed.
func (t *responseTimer) stop() {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stopped = true
	t.timer.Stop()
}

func (b *requestBody) Close() error { return nil } // the server closes it

// idleTimeoutBody is a response body whose reads time out if the row sends nothing.
type idleTimeoutBody struct {
	io.ReadCloser
	timeout time.Duration
	timer   *time.Timer
	onError func(error) // called if the body ends early
}

func newIdleTimeoutBody(b io.ReadCloser, timeout time.Duration, onExpire func(), onError func(error)) *idleTimeoutBody {
	q := &idleTimeoutBody{b, timeout, time.AfterFunc(timeout, onExpire), onError}
	q.timer.Stop()
	return q
}

func (b *idleTimeoutBody) Read(p []byte) (int, error) {
	b.timer.Reset(b.timeout)
	defer b.timer.Stop()

	n, err := b.ReadCloser.Read(p)
	if err != nil && err != io.EOF {
		b.onError(err)
	}
	return n, err
}

// withOnClose wraps b so that done is called once when it is closed. An upgraded connection stays
// writable.
func withOnClose(b io.ReadCloser, done func()) io.ReadCloser {
	once := sync.OnceFunc(done)
	if rw, ok := b.(io.ReadWriteCloser); ok {
		return &closingConn{rw, once}
	}
	return &closingBody{b, once}
}

type closingBody struct {
	io.ReadCloser
	done func()
}

func (b *closingBody) Close() error {
	defer b.done()
	return b.ReadCloser.Close()
}

type closingConn struct {
	io.ReadWriteCloser
	done func()
}

func (c *closingConn) Close() error {
	defer c.done()
	return c.ReadWriteCloser.Close()
}
