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

// responseRecorder remembers the status of an answer.
type responseRecorder struct {
	http.ResponseWriter
	status       int
	writeTimeout time.Duration // of a client that takes an answer; 0: the connection's own limits hold
	headerOnly   bool          // the answer ends with its head, as errors of gRPC do: the two go together
	onContinue   func()        // is called when the client has been told to go on; nil where it does not wait
}

// extendDeadline gives the client a pause to take what is written next. Only HTTP/2 has it by stream.
func (r *responseRecorder) extendDeadline() { r.setDeadline(time.Now().Add(r.writeTimeout)) }

func (r *responseRecorder) setDeadline(t time.Time) {
	http.NewResponseController(r.ResponseWriter).SetWriteDeadline(t) // fails on a stream that has ended only
}

// Write implements http.ResponseWriter.
func (r *responseRecorder) Write(b []byte) (int, error) {
	if r.writeTimeout > 0 {
		r.extendDeadline()
		defer r.setDeadline(time.Time{})
	}
	return r.ResponseWriter.Write(b)
}

// FlushError is what http.ResponseController flushes by.
func (r *responseRecorder) FlushError() error {
	if r.headerOnly {
		return nil
	}
	if r.writeTimeout > 0 {
		r.extendDeadline()
		defer r.setDeadline(time.Time{})
	}
	return http.NewResponseController(r.ResponseWriter).Flush()
}

func (r *responseRecorder) WriteHeader(status int) {
	if status >= 200 || status == http.StatusSwitchingProtocols {
		r.status = status
	}
	r.ResponseWriter.WriteHeader(status)
	if status == http.StatusContinue && r.onContinue != nil {
		r.onContinue()
	}
}

// Unwrap lets http.ResponseController reach the connection.
func (r *responseRecorder) Unwrap() http.ResponseWriter { return r.ResponseWriter }

// requestBody is a request's body that knows whether any of it has been read, and that a
// failed try does not close.
type requestBody struct {
	io.ReadCloser
	cfg             *Config
	start           time.Time
	total           int64
	setDeadline     func(time.Time) error // limits the next read; nil: the connection's own limits hold
	timer           *responseTimer        // of the try at hand
	responseTimeout time.Duration         // what the row has from the end of the body on
	remaining       int64                 // below 0: until its end
	expectContinue  bool                  // for the row to want it
	sentAt          time.Time             // when it was asked
	responded       atomic.Bool           // the row has answered
	continueSent    chan struct{}         // closed when the client has been told to go on
	done            chan struct{}         // closed when the request has been served
	clientTrailers  http.Header           // the client's trailers, once its body has been read
	trailers        http.Header           // those that go on
	read            atomic.Bool
	complete        atomic.Bool           // all of it has been read
	clientErr       atomic.Pointer[error] // what the client's side of it broke with

	mu          sync.Mutex
	closed      bool // the request has been served: its stream may be another's
	attemptDone bool // the try that read it has ended
}

// attemptBody is a body in the hands of a try by HTTP/2. net/http ends one only when its read of the body
// has come back, which a client that waits for the answer would keep.
type attemptBody struct{ *requestBody }

// Close ends the read at hand, and those to come.
func (b attemptBody) Close() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.attemptDone = true
	if b.read.Load() && !b.closed && b.setDeadline != nil {
		b.setDeadline(longAgo) // for good: what has been read once goes to no other row
	}
	return nil
}

func (b *requestBody) forAttempt() io.ReadCloser {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.attemptDone = false
	return attemptBody{b}
}

func (b *requestBody) Read(p []byte) (int, error) {
	b.read.Store(true)
	if b.expectContinue {
		// net/http tells the client to go on at the first read, and reads also when the row
		// has answered without: the row's own word is waited for.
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
	n, err := b.readWithTimeout(p)
	if b.remaining -= int64(n); b.remaining == 0 && n > 0 || err == io.EOF {
		b.complete.Store(true)
		b.timer.reset(b.responseTimeout)
	}
	if err == io.EOF {
		for name := range b.trailers { // net/http has them in the request it gave us only
			b.trailers[name] = b.clientTrailers[name]
		}
	}
	if err != nil && err != io.EOF && err != errStopped {
		b.clientErr.CompareAndSwap(nil, &err)
	}
	return n, err
}

// readWithTimeout reads, with the limits that the own path has.
func (b *requestBody) readWithTimeout(p []byte) (int, error) {
	b.timer.reset(b.cfg.BodyTimeout)
	if b.setDeadline == nil {
		return b.ReadCloser.Read(p)
	}
	if !b.setReadDeadline(time.Now().Add(b.cfg.BodyTimeout)) {
		return 0, errStopped
	}
	n, err := b.ReadCloser.Read(p)
	if !b.setReadDeadline(time.Time{}) { // that the row takes its time is not the client's fault
		return 0, errStopped
	}
	b.total += int64(n)
	if d := time.Since(b.start); err == nil && !b.responded.Load() && d > b.cfg.MinBodyAfter && b.total < int64(d/time.Second)*int64(b.cfg.MinBodyRate) {
		err = errBodyTimeout
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = errBodyTimeout
	}
	return n, err
}

// setReadDeadline sets the time limit of reads; false: the request has been served, or its try has ended,
// and whoever still reads for the row is late.
func (b *requestBody) setReadDeadline(t time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.attemptDone {
		return false
	}
	if b.responded.Load() {
		t = time.Time{} // from here on the time is the answer's
	}
	if !b.closed && b.setDeadline != nil {
		b.setDeadline(t) // fails on a stream that has ended, as the read does
	}
	return !b.closed
}

// markResponded is called when the row has begun to answer.
func (b *requestBody) markResponded() {
	b.responded.Store(true)
	b.setReadDeadline(time.Time{})
}

// finish is called before the request has been served.
func (b *requestBody) finish() {
	close(b.done)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
}

// responseTimer is how long a row has, by now, to begin its answer. A nil one is for ever.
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

// reset begins the time anew.
func (a *responseTimer) reset(d time.Duration) {
	if a == nil || d <= 0 {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.stopped {
		a.timer.Reset(d)
	}
}

// stop is called when the answer has begun, or will not.
func (a *responseTimer) stop() {
	if a == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.stopped = true
	a.timer.Stop()
}

func (b *requestBody) Close() error { return nil } // the server closes it

// idleTimeoutBody is an answer's body in which the row may pause for so long.
type idleTimeoutBody struct {
	io.ReadCloser
	timeout time.Duration
	timer   *time.Timer
}

func newIdleTimeoutBody(b io.ReadCloser, timeout time.Duration, onExpire func()) *idleTimeoutBody {
	q := &idleTimeoutBody{b, timeout, time.AfterFunc(timeout, onExpire)}
	q.timer.Stop()
	return q
}

func (q *idleTimeoutBody) Read(p []byte) (int, error) {
	q.timer.Reset(q.timeout)
	defer q.timer.Stop()
	return q.ReadCloser.Read(p)
}

// withOnClose returns b with done called once, at its close. An upgraded connection
// stays one that can be written.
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
