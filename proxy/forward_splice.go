package proxy

import (
	"io"
	"slices"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// spliceThreshold is the remaining body size in bytes from which splice(2) is used. Below it,
// copying is just as fast.
const spliceThreshold = 32 << 10

// pipeSize is the most that one system call can move. The default pipe size is 64 KiB.
const pipeSize = 256 << 10

// maxPipes limits the pooled pipes. Each holds two file descriptors.
const maxPipes = 128

// pipeIdleMillis is the minimum time that an unused pipe stays in the pool.
const pipeIdleMillis = 10_000

// splicePipe moves bytes between two sockets through a pipe.
type splicePipe struct {
	r, w       int
	buffered   int // bytes in the pipe
	want       int
	n          int
	err        error
	faulty     bool // a transfer failed, so the pipe's contents are unknown
	fill       func(fd uintptr) bool
	drain      func(fd uintptr) bool
	onProgress func() // called after each successful write; may be nil
}

func newSplicePipe() *splicePipe {
	var fds [2]int
	if unix.Pipe2(fds[:], unix.O_NONBLOCK|unix.O_CLOEXEC) != nil {
		return nil // out of file descriptors; the caller copies instead
	}

	unix.FcntlInt(uintptr(fds[1]), unix.F_SETPIPE_SZ, pipeSize) // may fail above the per-user limit; 64 KiB also works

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

			s.buffered -= s.n
			if s.onProgress != nil {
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

// fillFrom waits for data on a socket and moves at most left bytes into the pipe. It returns 0 at
// EOF.
func (s *splicePipe) fillFrom(from syscall.RawConn, left int64) (int, error) {
	s.want = int(min(left, pipeSize))
	s.n = 0
	s.err = nil
	if err := from.Read(s.fill); err != nil {
		return 0, err
	}
	s.buffered += s.n
	return s.n, s.err
}

// drainTo writes the pipe's contents to a socket.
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

// pipePool is a pool of empty pipes.
type pipePool struct {
	mu      sync.Mutex
	free    []*splicePipe
	unused  int   // number of leading entries in free that have not been used since the last trim
	trimmed int64 // time of the last trim, in registry milliseconds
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

// trim closes the pipes that have been unused for pipeIdleMillis.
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
