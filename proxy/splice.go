package proxy

import (
	"io"
	"slices"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// spliceThreshold is the rest of a body, in bytes, from which it is moved by splice(2): less
// is copied as fast.
const spliceThreshold = 32 << 10

// pipeSize is what one system call may move; a pipe has 64 KiB unless asked.
const pipeSize = 256 << 10

// maxPipes bounds the pipes that are kept: each holds two descriptors.
const maxPipes = 128

// pipeIdleMillis (ms) is how long one is kept at least.
const pipeIdleMillis = 10_000

// splicePipe moves bytes between two sockets through a pipe.
type splicePipe struct {
	r, w       int
	buffered   int // bytes in the pipe
	want       int
	n          int
	err        error
	faulty     bool // an error came in the middle: what is in the pipe is not known
	fill       func(fd uintptr) bool
	drain      func(fd uintptr) bool
	onProgress func() // is told of each part that was taken; may be nil
}

func newSplicePipe() *splicePipe {
	var fds [2]int
	if unix.Pipe2(fds[:], unix.O_NONBLOCK|unix.O_CLOEXEC) != nil {
		return nil // out of descriptors: the body is copied
	}
	unix.FcntlInt(uintptr(fds[1]), unix.F_SETPIPE_SZ, pipeSize) // refused above a limit of the user: 64 KiB do too
	s := &splicePipe{r: fds[0], w: fds[1]}
	s.fill = func(fd uintptr) bool { return s.move(int(fd), s.w, s.want) }
	s.drain = func(fd uintptr) bool {
		for s.buffered > 0 {
			if !s.move(s.r, int(fd), s.buffered) {
				return false
			}
			if s.err != nil || s.n == 0 {
				return true
			}
			if s.buffered -= s.n; s.onProgress != nil {
				s.onProgress()
			}
		}
		return true
	}
	return s
}

func (s *splicePipe) move(from, to, n int) bool {
	for {
		m, err := unix.Splice(from, nil, to, nil, n, unix.SPLICE_F_MOVE|unix.SPLICE_F_NONBLOCK)
		switch err {
		case unix.EINTR:
			continue
		case unix.EAGAIN:
			return false
		}
		if s.n, s.err = int(m), err; err != nil {
			s.n, s.faulty = 0, true // m is -1
		}
		return true
	}
}

// fillFrom waits for bytes from a socket, and takes at most left of them into the pipe; 0 is
// the end of the stream.
func (s *splicePipe) fillFrom(from syscall.RawConn, left int64) (int, error) {
	s.want, s.n, s.err = int(min(left, pipeSize)), 0, nil
	if err := from.Read(s.fill); err != nil {
		return 0, err
	}
	s.buffered += s.n
	return s.n, s.err
}

// drainTo writes all that is in the pipe to a socket.
func (s *splicePipe) drainTo(to syscall.RawConn) error {
	s.err = nil
	if err := to.Write(s.drain); err != nil {
		return err
	}
	if s.err == nil && s.buffered > 0 {
		return io.ErrShortWrite
	}
	return s.err
}

func (s *splicePipe) close() {
	unix.Close(s.r)
	unix.Close(s.w)
}

// pipePool keeps pipes that are empty.
type pipePool struct {
	mu      sync.Mutex
	free    []*splicePipe
	unused  int   // so many of the first have not been taken since the last trim
	trimmed int64 // tick of that
}

func (p *pipePool) get() *splicePipe {
	p.mu.Lock()
	defer p.mu.Unlock()
	if n := len(p.free) - 1; n >= 0 {
		s := p.free[n]
		p.free, p.unused = p.free[:n], min(p.unused, n)
		return s
	}
	return newSplicePipe()
}

func (p *pipePool) put(s *splicePipe) {
	p.mu.Lock()
	defer p.mu.Unlock()
	s.onProgress = nil
	if s.buffered != 0 || s.faulty || len(p.free) >= maxPipes {
		s.close()
		return
	}
	p.free = append(p.free, s)
}

// trim closes the pipes that nobody has needed for pipeIdleMillis.
func (p *pipePool) trim(now int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now-p.trimmed < pipeIdleMillis {
		return
	}
	for _, s := range p.free[:p.unused] {
		s.close()
	}
	p.free = slices.Delete(p.free, 0, p.unused)
	p.unused, p.trimmed = len(p.free), now
}

func (p *pipePool) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, s := range p.free {
		s.close()
	}
	p.free, p.unused = nil, 0
}
