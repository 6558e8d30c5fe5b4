package memnet

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"
)

type listener struct {
	network *Network
	addr    netip.AddrPort
	changed *sync.Cond
	backlog []*conn
	closed  bool
}

// Listen listens for connections on addr, which is the host's IP address and a port.
func (h Host) Listen(addr string) (net.Listener, error) {
	n := h.network
	n.mu.Lock()
	defer n.mu.Unlock()
	local, err := h.bindAddr(addr)
	if err == nil && n.listeners[local] != nil {
		err = syscall.EADDRINUSE
	}
	if err != nil {
		return nil, opError("listen", net.TCPAddrFromAddrPort(local), err)
	}
	l := &listener{network: n, addr: local, changed: sync.NewCond(&n.mu)}
	n.listeners[local] = l
	return l, nil
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.addr) }

func (l *listener) Accept() (net.Conn, error) {
	l.network.mu.Lock()
	defer l.network.mu.Unlock()
	for len(l.backlog) == 0 {
		if l.closed {
			return nil, opError("accept", l.Addr(), net.ErrClosed)
		}
		l.changed.Wait()
	}
	c := l.backlog[0]
	l.backlog = l.backlog[1:]
	return c, nil
}

func (l *listener) Close() error {
	l.network.mu.Lock()
	defer l.network.mu.Unlock()
	if l.closed {
		return opError("close", l.Addr(), net.ErrClosed)
	}
	delete(l.network.listeners, l.addr)
	for _, c := range l.backlog {
		c.closeLocked()
	}
	l.closed, l.backlog = true, nil
	l.changed.Broadcast()
	return nil
}

// Dial connects to addr, which takes one round trip. During a partition it waits until ctx is done.
func (h Host) Dial(ctx context.Context, addr string) (net.Conn, error) {
	remote, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, err
	}
	h.network.mu.Lock()
	delay := 2 * h.network.latency
	h.network.mu.Unlock()
	for ; ; delay = retransmitInterval {
		select {
		case <-ctx.Done():
			return nil, opError("dial", net.TCPAddrFromAddrPort(remote), ctx.Err())
		case <-time.After(delay):
		}
		if c, err := h.connect(remote); !errors.Is(err, syscall.EHOSTUNREACH) {
			return c, err
		}
	}
}

func (h Host) connect(remote netip.AddrPort) (net.Conn, error) {
	n := h.network
	n.mu.Lock()
	defer n.mu.Unlock()
	local, l := h.ephemeralAddr(), n.listeners[remote]
	if !n.reachable(local, remote) {
		return nil, syscall.EHOSTUNREACH
	}
	if l == nil {
		return nil, opError("dial", net.TCPAddrFromAddrPort(remote), syscall.ECONNREFUSED)
	}
	client := &conn{network: n, local: local, remote: remote, in: n.newQueue(), out: n.newQueue()}
	l.backlog = append(l.backlog, &conn{network: n, local: remote, remote: local, in: client.out, out: client.in})
	l.changed.Broadcast()
	return client, nil
}

// conn is one end of a connection.
type conn struct {
	network       *Network
	local, remote netip.AddrPort
	in, out       *queue
	writeDeadline time.Time
}

func (c *conn) Read(p []byte) (int, error) {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	for {
		switch arrival := c.in.nextArrival(); {
		case c.in.closed:
			return 0, opError("read", c.RemoteAddr(), net.ErrClosed)
		case hasPassed(c.in.deadline):
			return 0, opError("read", c.RemoteAddr(), os.ErrDeadlineExceeded)
		case !hasPassed(arrival):
			c.in.wait(c.in.deadline, arrival)
		case !c.network.reachable(c.remote, c.local):
			c.in.segments[0].arrival = time.Now().Add(retransmitInterval)
		case len(c.in.segments[0].data) == 0:
			return 0, io.EOF
		default:
			n := copy(p, c.in.segments[0].data)
			c.in.consume(n)
			return n, nil
		}
	}
}

// Write blocks while the peer's buffer is full.
func (c *conn) Write(p []byte) (written int, err error) {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	for {
		switch {
		case c.in.closed:
			return written, opError("write", c.RemoteAddr(), net.ErrClosed)
		case hasPassed(c.writeDeadline):
			return written, opError("write", c.RemoteAddr(), os.ErrDeadlineExceeded)
		case written == len(p):
			return written, nil
		case c.out.closed && c.network.reachable(c.local, c.remote):
			return written, opError("write", c.RemoteAddr(), syscall.ECONNRESET)
		case c.out.size == bufferSize:
			c.out.wait(c.writeDeadline, time.Now().Add(retransmitInterval))
		default:
			n := min(len(p)-written, bufferSize-c.out.size)
			c.send(bytes.Clone(p[written : written+n]))
			written += n
		}
	}
}

func (c *conn) send(data []byte) {
	c.out.push(segment{data: data, arrival: time.Now().Add(c.network.latency)})
}

// Close discards unread data. The peer reads what has been written, and then io.EOF.
func (c *conn) Close() error {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	if c.in.closed {
		return opError("close", c.RemoteAddr(), net.ErrClosed)
	}
	c.closeLocked()
	return nil
}

func (c *conn) closeLocked() {
	c.in.close()
	c.send(nil)
}

func (c *conn) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.local) }
func (c *conn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.remote) }

func (c *conn) SetReadDeadline(t time.Time) error  { return c.in.setDeadline(&c.in.deadline, t) }
func (c *conn) SetWriteDeadline(t time.Time) error { return c.out.setDeadline(&c.writeDeadline, t) }

func (c *conn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}
