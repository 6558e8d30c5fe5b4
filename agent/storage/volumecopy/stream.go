package volumecopy

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode"
)

const (
	// idleLimit is how long the peer may be silent while we wait for it. A busy peer sends pings.
	idleLimit    = time.Minute
	pingInterval = 5 * time.Second
	// stallLimit is how long a round may consist of nothing but pings, as when a disk hangs.
	stallLimit = 30 * time.Minute
	// closeLimit is how long the peer gets to read our last frame and close the stream.
	closeLimit     = 2 * time.Second
	maxQueuedBytes = 256 << 10
	maxErrorBytes  = 2000
)

var (
	errIdle    = fmt.Errorf("the peer sent nothing for %v", idleLimit)
	errStalled = fmt.Errorf("the copy made no progress for %v; check the disks of both nodes", stallLimit)
	errClosed  = errors.New("the round has ended")
)

// remoteError is an error that another process reported as text.
type remoteError struct {
	text    string
	noSpace bool
}

func (e *remoteError) Error() string { return e.text }

func (e *remoteError) Is(target error) bool { return e.noSpace && target == ErrNoSpace }

// stream carries the frames of one round. Any goroutine may send; one at a time may receive.
// The first failure of the round cancels ctx and is its cause.
type stream struct {
	ctx    context.Context
	fail   context.CancelCauseFunc
	conn   io.ReadWriteCloser
	peer   string // "source" or "target"
	reader *bufio.Reader

	mu      sync.Mutex
	changed *sync.Cond // signals a change of queued, closing or ctx
	queued  []byte
	closing bool

	bytesRead, bytesWritten atomic.Int64
	frames                  atomic.Int64 // without pings
	reading, writing        atomic.Bool

	stopWatching func() bool
	closed       chan struct{}
	workers      sync.WaitGroup
}

// openStream starts the goroutines writeQueued and watchPeer, which close ends.
func openStream(ctx context.Context, conn io.ReadWriteCloser, peer string) *stream {
	s := &stream{conn: conn, peer: peer, closed: make(chan struct{})}
	s.ctx, s.fail = context.WithCancelCause(ctx)
	s.changed = sync.NewCond(&s.mu)
	s.reader = bufio.NewReaderSize(readerFunc(s.read), 32<<10)
	s.stopWatching = context.AfterFunc(ctx, func() { conn.Close() })
	context.AfterFunc(s.ctx, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.changed.Broadcast()
	})
	s.workers.Go(s.writeQueued)
	s.workers.Go(s.watchPeer)
	return s
}

// refuseRound tells the peer why a round cannot begin, and returns that error.
func refuseRound(ctx context.Context, conn io.ReadWriteCloser, err error) error {
	s := openStream(ctx, conn, "other node")
	return s.close(markNoSpace(err), s.discardInput)
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func (s *stream) read(p []byte) (int, error) {
	s.reading.Store(true)
	n, err := s.conn.Read(p)
	s.reading.Store(false)
	s.bytesRead.Add(int64(n))
	return n, err
}

func (s *stream) transferred() int64 { return s.bytesRead.Load() + s.bytesWritten.Load() }

// receive returns the next frame that is not a ping. The peer's error becomes ours.
func (s *stream) receive(buf []byte, limit uint32) (frame, error) {
	for {
		f, err := readFrame(s.reader, buf, limit)
		switch {
		case errors.Is(err, errProtocol):
			return f, err
		case err != nil:
			return f, fmt.Errorf("the connection to the %s ended before the copy did: %w", s.peer, err)
		case f.kind == frameError:
			noSpace := f.flag()
			return f, &remoteError{"on the " + s.peer + ": " + printable(f.text()), noSpace}
		case f.kind != framePing:
			s.frames.Add(1)
			return f, nil
		case s.ctx.Err() != nil: // another goroutine has failed, and the peer waits for it
			return f, context.Cause(s.ctx)
		}
	}
}

func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, text[:min(len(text), maxErrorBytes)])
}

// send queues a frame whose payload is the parts, and waits while the queue is full.
func (s *stream) send(kind frameType, parts ...[]byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.queued) >= maxQueuedBytes && s.ctx.Err() == nil {
		s.changed.Wait()
	}
	if s.ctx.Err() != nil {
		return context.Cause(s.ctx)
	}
	s.frames.Add(1)
	s.enqueueLocked(kind, parts...)
	return nil
}

func (s *stream) enqueueLocked(kind frameType, parts ...[]byte) {
	length := 0
	for _, part := range parts {
		length += len(part)
	}
	s.queued = binary.BigEndian.AppendUint32(append(s.queued, byte(kind)), uint32(length))
	for _, part := range parts {
		s.queued = append(s.queued, part...)
	}
	s.changed.Broadcast()
}

// writeQueued writes whatever was queued during its previous write, so small frames share a write.
func (s *stream) writeQueued() {
	var batch []byte
	for {
		s.mu.Lock()
		for len(s.queued) == 0 && !s.closing {
			s.changed.Wait()
		}

		batch, s.queued = s.queued, batch[:0]
		s.changed.Broadcast()
		s.mu.Unlock()

		if len(batch) == 0 {
			return
		}

		s.writing.Store(true)
		n, err := s.conn.Write(batch)
		s.writing.Store(false)
		s.bytesWritten.Add(int64(n))
		if err != nil {
			s.failAfterWrite(err)
			return
		}
	}
}

// failAfterWrite first gives the reader time to find the reason that the peer may have sent.
func (s *stream) failAfterWrite(err error) {
	select {
	case <-s.ctx.Done():
	case <-time.After(closeLimit):
		s.fail(fmt.Errorf("send to the %s: %w", s.peer, err))
		s.conn.Close()
	}
}

// watchPeer sends pings and enforces idleLimit and stallLimit.
func (s *stream) watchPeer() {
	ticker := time.NewTicker(pingInterval)
	defer ticker.Stop()

	var idle, stalled time.Duration
	var lastRead, lastFrames int64
	for {
		select {
		case <-s.closed:
			return
		case <-ticker.C:
		}

		idle, stalled = idle+pingInterval, stalled+pingInterval
		read := s.bytesRead.Load()
		waitsForPeer := s.reading.Load() || s.writing.Load()
		if read != lastRead || !waitsForPeer {
			idle, lastRead = 0, read
		}
		if frames := s.frames.Load(); frames != lastFrames {
			stalled, lastFrames = 0, frames
		}

		switch {
		case idle >= idleLimit:
			s.fail(errIdle)
			s.conn.Close()
		case stalled >= stallLimit:
			s.fail(errStalled)
			s.conn.Close()
		}

		s.mu.Lock()
		if len(s.queued) == 0 && !s.closing {
			s.enqueueLocked(framePing)
		}
		s.mu.Unlock()
	}
}

// discardInput reads until the peer has closed the stream or has failed too. Closing a socket with
// unread data would reset it, and the peer could miss our last frame.
func (s *stream) discardInput() {
	var buf []byte
	for {
		f, err := s.receive(buf, maxFrameBytes)
		if err != nil {
			return
		}
		buf = f.payload
	}
}

// close ends the round with err, which may be nil, and returns the round's first failure. The peer
// is notified of a failure. awaitPeer, if set, returns when the peer has closed the stream.
func (s *stream) close(err error, awaitPeer func()) error {
	if err != nil {
		s.fail(err)
		err = context.Cause(s.ctx)
	}

	s.fail(errClosed)
	_, fromPeer := errors.AsType[*remoteError](err)

	s.mu.Lock()
	if err != nil && !fromPeer {
		s.enqueueLocked(frameError, payload{}.flag(errors.Is(err, ErrNoSpace)).text(printable(err.Error())))
	}

	s.closing = true
	s.changed.Broadcast()
	s.mu.Unlock()

	if awaitPeer != nil && !fromPeer {
		timer := time.AfterFunc(closeLimit, func() { s.conn.Close() })
		awaitPeer()
		timer.Stop()
	}

	s.conn.Close()
	s.stopWatching()
	close(s.closed)
	s.workers.Wait()

	return err
}
