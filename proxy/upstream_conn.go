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
	idleSince   int64       // tick at which it became idle
	expiresAt   int64       // tick from which on its row may close it; 0: it has not said
	fresh       bool        // it has had no answer yet
	unreachable atomic.Bool // what was sent has not reached its machine

	// Of the round trip that is under way.
	out, in     []byte
	wrote, n    int
	err         error
	requestSent bool
	onReadable  func(fd uintptr) bool
}

// errStaleConn says that an idle connection may not be used: it was closed, or something
// came that nobody had asked for.
var errStaleConn = errors.New("the idle connection is of no use")

// connect opens a connection to a row. What only this machine lacks, descriptors or ports,
// is no fault of the row.
func (p *Proxy) connect(ctx context.Context, network, addr string) (net.Conn, error) {
	c, err := p.dialer.DialContext(ctx, network, addr)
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
		err = &net.OpError{Op: "dial", Net: network, Err: errDialTimeout} // to be told from an answer that is late
	}
	return nil, err
}

var errDialTimeout = errors.New("its address is silent")

func (p *Proxy) dial(ctx context.Context, addr string) (*upstreamConn, error) {
	c, err := p.connect(ctx, "tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("connect to a row: %w", err)
	}
	tcp := c.(*net.TCPConn)
	raw, err := tcp.SyscallConn()
	if err != nil {
		tcp.Close()
		return nil, fmt.Errorf("connect to a row: %w", err)
	}
	rc := &upstreamConn{TCPConn: tcp, raw: raw, fresh: true}
	rc.onReadable = rc.pollRoundTrip
	return rc, nil
}

// roundTrip sends out and reads the first bytes of the answer into in. Before it sends,
// it sees that nothing waits to be read: what came unasked would be taken for the
// answer. That look, the request and the answer are one wait of the runtime's poller,
// which spares the read that would find nothing yet.
func (c *upstreamConn) roundTrip(out, in []byte) (n int, err error) {
	c.out, c.in, c.wrote, c.n, c.err, c.requestSent = out, in, 0, 0, nil, false
	err = c.raw.Read(c.onReadable)
	if err == nil {
		err = c.err
	}
	n = c.n
	c.out, c.in, c.err = nil, nil, nil
	if err == syscall.EAGAIN { // the socket is full: the poller's way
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

// pollRoundTrip is called by the poller until it returns true.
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
		if c.err = syscall.EAGAIN; err != 0 && err != syscall.EAGAIN {
			c.err = err
		}
		return true
	}
	n, err := recv(fd, c.in, 0)
	if err == syscall.EAGAIN {
		return false
	}
	if c.n = n; err != 0 {
		c.err = err
	}
	return true
}

// ackTimeout is when a request that nobody has acknowledged has not arrived: by then it has been
// sent again three times, and a machine acknowledges however busy its containers are.
const ackTimeout = 2 * time.Second

// errAckTimeout is told from a row that has a request and is silent.
var errAckTimeout = fmt.Errorf("its machine does not acknowledge what is sent: %w", syscall.ETIMEDOUT)

// ackTimedOut says whether nothing that is sent gets to the row's machine.
func (c *upstreamConn) ackTimedOut() bool {
	info, ok := tcpInfo(c.raw)
	return ok && sendStalled(&info)
}

// sendStalled: what was sent has not been acknowledged for so long, or has not even left this machine
// though there is room for it at the other end. A row that reads slowly leaves none.
func sendStalled(i *unix.TCPInfo) bool {
	return time.Duration(i.Last_ack_recv)*time.Millisecond >= ackTimeout &&
		(i.Unacked > 0 || i.Notsent_bytes > 0 && i.Notsent_bytes <= i.Snd_wnd)
}

// isClean says whether nothing waits to be read, so that the connection may be used.
func (c *upstreamConn) isClean() bool { return nothingToRead(c.raw) }

// nothingToRead says whether a socket has nothing to be read, no end and no error either.
func nothingToRead(raw syscall.RawConn) bool {
	var b [1]byte
	ok := false
	err := raw.Control(func(fd uintptr) {
		_, err := recv(fd, b[:], syscall.MSG_PEEK)
		ok = err == syscall.EAGAIN
	})
	return err == nil && ok
}

// recv and send never block: they are too short to tell the scheduler of.

func recv(fd uintptr, b []byte, flags uintptr) (int, syscall.Errno) {
	for {
		n, _, err := syscall.RawSyscall6(syscall.SYS_RECVFROM, fd, uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)), flags|syscall.MSG_DONTWAIT, 0, 0)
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
		n, _, err := syscall.RawSyscall6(syscall.SYS_SENDTO, fd, uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)), flags|syscall.MSG_DONTWAIT|syscall.MSG_NOSIGNAL, 0, 0)
		if err == syscall.EINTR {
			continue
		}
		if err != 0 {
			return 0, err
		}
		return int(n), 0
	}
}
