package proxy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// upstreamConn is a connection to a row.
type upstreamConn struct {
	*net.TCPConn
	raw         syscall.RawConn
	row         *upstream   // the row that it leads to
	idleSince   int64       // in registry milliseconds
	expiresAt   int64       // when the row may close it, in registry milliseconds; 0 if unknown
	fresh       bool        // it has not carried a response yet
	singleUse   bool        // the row has sent something malformed, or has asked to close it
	unreachable atomic.Bool // sent data did not reach the row's host

	// State of the current round trip.
	out, in     []byte
	wrote, n    int
	err         error
	requestSent bool
	onReadable  func(fd uintptr) bool
}

// errStaleConn means that an idle connection was closed or received unsolicited data.
var errStaleConn = errors.New("the idle connection is stale")

// connect opens a connection to a row. A local shortage of file descriptors or ports is not blamed
// on the row.
func (p *Proxy) connect(ctx context.Context, network, addr string) (net.Conn, error) {
	c, err := p.openSocket(ctx, network, addr)
	if err == nil {
		return c, nil
	}
	for _, shortage := range [...]error{syscall.EMFILE, syscall.ENFILE, syscall.ENOBUFS, syscall.EADDRNOTAVAIL} {
		if errors.Is(err, shortage) {
			return nil, errNodeResources
		}
	}
	var timeout net.Error
	if errors.As(err, &timeout) && timeout.Timeout() && ctx.Err() == nil {
		p.metrics.countLimit(limitDial)
		err = &net.OpError{Op: "dial", Net: network, Err: errDialTimeout} // distinguishes this from a response timeout
	}
	return nil, err
}

var errDialTimeout = errors.New("connection attempt timed out")

func (p *Proxy) dial(ctx context.Context, addr string) (*upstreamConn, error) {
	c, err := p.connect(ctx, "tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("connect to container: %w", err)
	}
	tcp := c.(*net.TCPConn)
	raw, err := tcp.SyscallConn()
	if err != nil {
		tcp.Close()
		return nil, fmt.Errorf("connect to container: %w", err)
	}
	rc := &upstreamConn{TCPConn: tcp, raw: raw, fresh: true}
	rc.onReadable = rc.pollRoundTrip
	return rc, nil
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

	err = c.raw.Read(c.onReadable)
	if err == nil {
		err = c.err
	}
	n = c.n
	c.out = nil
	c.in = nil
	c.err = nil

	if err == syscall.EAGAIN { // the send buffer is full, so fall back to blocking calls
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
		if _, err := recv(fd, c.in[:1], syscall.MSG_PEEK); err != syscall.EAGAIN {
			c.err = errStaleConn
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

// isClean reports whether nothing is waiting to be read, so that the connection can be reused.
func (c *upstreamConn) isClean() bool { return nothingToRead(c.raw) }

// nothingToRead reports whether a socket has no pending data, EOF or error.
func nothingToRead(raw syscall.RawConn) bool {
	var b [1]byte
	ok := false
	err := raw.Control(func(fd uintptr) {
		_, err := recv(fd, b[:], syscall.MSG_PEEK)
		ok = err == syscall.EAGAIN
	})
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

func (p *Proxy) openSocket(ctx context.Context, network, addr string) (net.Conn, error) {
	if p.cfg.Dial != nil {
		return p.cfg.Dial(ctx, p.dialer, network, addr)
	}
	return p.dialer.DialContext(ctx, network, addr)
}
