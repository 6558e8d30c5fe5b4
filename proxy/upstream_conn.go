package proxy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// upstreamConn is the back end of an attempt: a connection to a row, or a stream if the row uses HTTP/2.
type upstreamConn struct {
	net.Conn
	raw         syscall.RawConn // nil unless Conn is a socket
	stream      *http2Upstream  // nil unless Conn is a stream
	row         *upstream       // the row that it leads to
	idleSince   int64           // in registry milliseconds
	expiresAt   int64           // when the row may close it, in registry milliseconds; 0 if unknown
	fresh       bool            // it has not carried a response yet
	singleUse   bool            // it carries no further request
	unreachable atomic.Bool     // sent data did not reach the row's host

	reading sync.Mutex // held while a response body is read; guards spool
	spool   *spool     // nil unless the client has kept the response waiting

	// State of the current round trip.
	out, in     []byte
	wrote, n    int
	err         error
	requestSent bool
	onReadable  func(fd uintptr) bool
}

// errStaleConn means that an idle connection was closed or received unsolicited data.
var errStaleConn = errors.New("the idle connection is stale")

var errStrayBytes = fmt.Errorf("%w: the container has sent data that belongs to no response", errStaleConn)

// checkIdle returns an errStaleConn if a socket has pending data, EOF or an error.
func checkIdle(fd uintptr) error {
	var b [1]byte
	n, err := recv(fd, b[:], syscall.MSG_PEEK)
	switch {
	case err == syscall.EAGAIN:
		return nil
	case n > 0:
		return errStrayBytes
	}
	return errStaleConn
}

// dial opens a connection to u.
func (p *Proxy) dial(ctx context.Context, u *upstream) (*upstreamConn, error) {
	c, err := p.connect(ctx, "tcp", u.Addr)
	if err != nil {
		return nil, fmt.Errorf("connect to container: %w", err)
	}

	rc := &upstreamConn{Conn: c, raw: rawSocket(c), row: u, fresh: true}
	rc.onReadable = rc.pollRoundTrip
	return rc, nil
}

// openUpstream returns a new back end for a request to u.
func (p *Proxy) openUpstream(ctx context.Context, u *upstream) (*upstreamConn, error) {
	if u.HTTP2 {
		return p.newHTTP2Upstream(u), nil
	}
	return p.dial(ctx, u)
}

// CloseWrite half-closes a socket.
func (c *upstreamConn) CloseWrite() error {
	if tcp, ok := c.Conn.(*net.TCPConn); ok {
		return tcp.CloseWrite()
	}
	return errors.ErrUnsupported
}

// SetLinger is that of net.TCPConn.
func (c *upstreamConn) SetLinger(seconds int) error {
	if tcp, ok := c.Conn.(*net.TCPConn); ok {
		return tcp.SetLinger(seconds)
	}
	return errors.ErrUnsupported
}

// roundTrip sends out and reads the first bytes of the response into in. It first checks that
// nothing is waiting to be read, because unsolicited data would be mistaken for the response. The
// check, the write and the read share one netpoller wait, which saves a read that would return
// EAGAIN.
func (c *upstreamConn) roundTrip(out, in []byte) (n int, err error) {
	c.out = out
	c.in = in
	c.wrote = 0
	c.n = 0
	c.err = nil
	c.requestSent = false

	err = syscall.EAGAIN
	if c.raw != nil {
		err = c.raw.Read(c.onReadable)
	}
	if err == nil {
		err = c.err
	}
	n = c.n
	c.out = nil
	c.in = nil
	c.err = nil

	if err == syscall.EAGAIN { // there is no socket, or its send buffer is full, so fall back to blocking calls
		m, werr := c.Write(out[c.wrote:])
		c.wrote += m
		if werr != nil {
			return 0, werr
		}
		n, err = c.Read(in)
	}
	if n == 0 && err == nil {
		err = io.EOF
	}

	return n, err
}

// pollRoundTrip is called by the netpoller until it returns true.
func (c *upstreamConn) pollRoundTrip(fd uintptr) bool {
	if !c.requestSent {
		c.requestSent = true
		c.err = checkIdle(fd)
		if c.err != nil {
			return true
		}

		n, err := send(fd, c.out, 0)
		c.wrote = n
		if err == 0 && n == len(c.out) {
			return false
		}

		c.err = syscall.EAGAIN
		if err != 0 && err != syscall.EAGAIN {
			c.err = err
		}
		return true
	}

	n, err := recv(fd, c.in, 0)
	if err == syscall.EAGAIN {
		return false
	}

	c.n = n
	if err != 0 {
		c.err = err
	}

	return true
}

// ackTimeout is how long a request may go unacknowledged before it is considered lost. By then it
// has been retransmitted three times, and a host sends ACKs however busy its containers are.
const ackTimeout = 2 * time.Second

// errAckTimeout distinguishes a lost request from one that a row received but has not responded to.
var errAckTimeout = fmt.Errorf("the container's host does not acknowledge sent data: %w", syscall.ETIMEDOUT)

// ackTimedOut reports whether sent data is failing to reach the row's host.
func (c *upstreamConn) ackTimedOut() bool {
	info, ok := tcpInfo(c.raw)
	return ok && sendStalled(&info)
}

// sendStalled reports whether no ACK has arrived for ackTimeout while data is unacknowledged, or is
// unsent although it fits the peer's window. A row that merely reads slowly closes its window.
func sendStalled(i *unix.TCPInfo) bool {
	if time.Duration(i.Last_ack_recv)*time.Millisecond < ackTimeout {
		return false
	}
	unsentFitsWindow := i.Notsent_bytes > 0 && i.Notsent_bytes <= i.Snd_wnd
	return i.Unacked > 0 || unsentFitsWindow
}

// nothingToRead reports whether a socket has no pending data, EOF or error.
func nothingToRead(raw syscall.RawConn) bool {
	ok := false
	err := raw.Control(func(fd uintptr) { ok = checkIdle(fd) == nil })
	return err == nil && ok
}

// recv and send never block, so they use raw system calls that bypass the scheduler.

func recv(fd uintptr, b []byte, flags uintptr) (int, syscall.Errno) {
	for {
		n, _, err := syscall.RawSyscall6(syscall.SYS_RECVFROM, fd, uintptr(unsafe.Pointer(unsafe.SliceData(b))),
			uintptr(len(b)), flags|syscall.MSG_DONTWAIT, 0, 0)
		if err == syscall.EINTR {
			continue
		}
		if err != 0 {
			return 0, err
		}
		return int(n), 0
	}
}

func send(fd uintptr, b []byte, flags uintptr) (int, syscall.Errno) {
	for {
		n, _, err := syscall.RawSyscall6(syscall.SYS_SENDTO, fd, uintptr(unsafe.Pointer(unsafe.SliceData(b))),
			uintptr(len(b)), flags|syscall.MSG_DONTWAIT|syscall.MSG_NOSIGNAL, 0, 0)
		if err == syscall.EINTR {
			continue
		}
		if err != 0 {
			return 0, err
		}
		return int(n), 0
	}
}

// idlePool is a stack of idle connections to a row. The most recently used one is reused first, so
// the others expire.
type idlePool struct {
	mu     sync.Mutex
	conns  []*upstreamConn
	closed bool
}

// maxIdlePerUpstream limits the idle connections per row. It matches the in-flight requests of a
// busy row.
const maxIdlePerUpstream = 512

// safeIdleMillis is how long an idle connection is assumed to be open. No server closes a
// connection that soon after a response.
const safeIdleMillis = 500

// markIdle records that the connection became idle at now (in registry milliseconds), and that the
// row will keep it open for the given number of seconds, or 0 if unknown.
func (c *upstreamConn) markIdle(now, seconds int64) {
	c.fresh = false
	c.idleSince = now
	c.expiresAt = 0
	if seconds > 0 {
		c.expiresAt = now + seconds*1000 - safeIdleMillis
	}
}

// get returns the most recently used connection, or nil. It skips connections that the row is about
// to close. If recentOnly is true, it only returns one that is assumed to be open.
func (p *idlePool) get(now int64, recentOnly bool) *upstreamConn {
	for {
		c := p.pop(now, recentOnly)
		if c == nil || c.expiresAt == 0 || now < c.expiresAt {
			return c
		}
		c.Close()
	}
}

func (p *idlePool) pop(now int64, recentOnly bool) *upstreamConn {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := len(p.conns) - 1
	if n < 0 || (recentOnly && now-p.conns[n].idleSince > safeIdleMillis) {
		return nil
	}
	c := p.conns[n]
	p.conns[n] = nil
	p.conns = p.conns[:n]
	return c
}

// put adds a connection to the pool. It returns false if the pool is full or closed.
func (p *idlePool) put(c *upstreamConn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || len(p.conns) >= maxIdlePerUpstream {
		return false
	}
	p.conns = append(p.conns, c)
	return true
}

// close closes all pooled connections. The pool rejects new ones until open is called.
func (p *idlePool) close() {
	p.mu.Lock()
	conns := p.conns
	p.conns, p.closed = nil, true
	p.mu.Unlock()
	for _, c := range conns {
		c.Close()
	}
}

func (p *idlePool) open() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = false
}

// expire closes the connections that became idle before cutoff, in registry milliseconds.
func (p *idlePool) expire(cutoff int64) {
	p.mu.Lock()
	n := 0
	for n < len(p.conns) && p.conns[n].idleSince < cutoff {
		n++
	}
	old := append([]*upstreamConn(nil), p.conns[:n]...)
	p.conns = append(p.conns[:0], p.conns[n:]...)
	clear(p.conns[len(p.conns):cap(p.conns)])
	p.mu.Unlock()
	for _, c := range old {
		c.Close()
	}
}
