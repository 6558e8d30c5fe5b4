package memnet

import (
	"bytes"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"
)

type packetConn struct {
	network *Network
	addr    netip.AddrPort
	in      *queue
}

// ListenPacket opens a packet socket on addr, which is the host's IP address and a port.
func (h Host) ListenPacket(addr string) (net.PacketConn, error) {
	n := h.network
	n.mu.Lock()
	defer n.mu.Unlock()
	local, err := h.bindAddr(addr)
	if err == nil && n.sockets[local] != nil {
		err = syscall.EADDRINUSE
	}
	if err != nil {
		return nil, opError("listen", net.UDPAddrFromAddrPort(local), err)
	}
	c := &packetConn{network: n, addr: local, in: n.newQueue()}
	n.sockets[local] = c
	return c, nil
}

// ReadFrom truncates a packet that is longer than p.
func (c *packetConn) ReadFrom(p []byte) (int, net.Addr, error) {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	for {
		switch arrival := c.in.nextArrival(); {
		case c.in.closed:
			return 0, nil, opError("read", c.LocalAddr(), net.ErrClosed)
		case hasPassed(c.in.deadline):
			return 0, nil, opError("read", c.LocalAddr(), os.ErrDeadlineExceeded)
		case !hasPassed(arrival):
			c.in.wait(c.in.deadline, arrival)
		default:
			packet := c.in.segments[0]
			c.in.consume(len(packet.data))
			return copy(p, packet.data), net.UDPAddrFromAddrPort(packet.from), nil
		}
	}
}

// WriteTo never blocks. It silently drops a packet that cannot be delivered.
func (c *packetConn) WriteTo(p []byte, addr net.Addr) (int, error) {
	to, err := netip.ParseAddrPort(addr.String())
	if err != nil {
		return 0, opError("write", addr, err)
	}
	n := c.network
	n.mu.Lock()
	defer n.mu.Unlock()
	if c.in.closed {
		return 0, opError("write", addr, net.ErrClosed)
	}
	if n.onPacket != nil {
		n.onPacket(c.addr, to, bytes.Clone(p))
	}
	if peer := n.sockets[to]; peer != nil && n.reachable(c.addr, to) && peer.in.size+len(p) <= bufferSize {
		peer.in.push(segment{data: bytes.Clone(p), from: c.addr, arrival: time.Now().Add(n.latency)})
	}
	return len(p), nil
}

func (c *packetConn) Close() error {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	if c.in.closed {
		return opError("close", c.LocalAddr(), net.ErrClosed)
	}
	delete(c.network.sockets, c.addr)
	c.in.close()
	return nil
}

func (c *packetConn) LocalAddr() net.Addr { return net.UDPAddrFromAddrPort(c.addr) }

func (c *packetConn) SetDeadline(t time.Time) error     { return c.SetReadDeadline(t) }
func (c *packetConn) SetReadDeadline(t time.Time) error { return c.in.setDeadline(&c.in.deadline, t) }
func (c *packetConn) SetWriteDeadline(time.Time) error  { return nil }
