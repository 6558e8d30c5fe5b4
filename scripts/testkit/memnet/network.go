// Package memnet is an in-memory network for tests that run in a testing/synctest bubble. It has
// TCP-like streams, UDP-like packets, latency and partitions.
//
// Real sockets cannot be used in a bubble, because a goroutine that waits on one keeps virtual
// time from advancing. Every wait in this package lets it advance. net.Pipe and gRPC's bufconn
// do so too, but they have no IP addresses, latency or partitions.
//
// The package imports no other package of this project, so all tests may use it.
package memnet

import (
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"
)

const (
	// defaultLatency is not zero, because two nodes that exchange messages in a tight loop would
	// then never block, and virtual time would stand still.
	defaultLatency = time.Millisecond
	// retransmitInterval is how often a dial or undelivered stream data is retried during a partition.
	retransmitInterval = 200 * time.Millisecond
	// bufferSize is how many unread bytes a connection or a packet socket holds.
	bufferSize = 256 << 10
	// firstEphemeralPort is where the search for a free port starts.
	firstEphemeralPort = 32768
)

// Network connects hosts. Create it inside the bubble that uses it.
type Network struct {
	mu        sync.Mutex // also guards the network's listeners, connections and sockets
	latency   time.Duration
	isolated  map[netip.Addr]bool
	listeners map[netip.AddrPort]*listener
	sockets   map[netip.AddrPort]*packetConn
	onPacket  func(from, to netip.AddrPort, payload []byte)
	lastPort  uint16
}

// New returns an empty network with a one-way latency of a millisecond.
func New() *Network {
	return &Network{
		latency:   defaultLatency,
		isolated:  map[netip.Addr]bool{},
		listeners: map[netip.AddrPort]*listener{},
		sockets:   map[netip.AddrPort]*packetConn{},
	}
}

// SetLatency sets the one-way latency of everything that is sent from now on.
func (n *Network) SetLatency(d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.latency = d
}

// OnPacket calls f with a copy of every packet that is sent from now on. f must not call the network.
func (n *Network) OnPacket(f func(from, to netip.AddrPort, payload []byte)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.onPacket = f
}

// Host is one IP address on a Network.
type Host struct {
	network *Network
	ip      netip.Addr
}

// Host returns the host with the given IP address. It panics if the address is invalid.
func (n *Network) Host(ip string) Host { return Host{n, netip.MustParseAddr(ip)} }

// Isolate partitions the host from all others, like an unplugged cable. Packets are lost and
// dials hang. Connections stay open, and their data is delivered after Reconnect.
func (h Host) Isolate() { h.setIsolated(true) }

// Reconnect undoes Isolate.
func (h Host) Reconnect() { h.setIsolated(false) }

func (h Host) setIsolated(isolated bool) {
	h.network.mu.Lock()
	defer h.network.mu.Unlock()
	h.network.isolated[h.ip] = isolated
}

func (n *Network) reachable(from, to netip.AddrPort) bool {
	return from.Addr() == to.Addr() || !n.isolated[from.Addr()] && !n.isolated[to.Addr()]
}

// bindAddr checks that addr belongs to the host, and replaces port 0 with a free port.
func (h Host) bindAddr(addr string) (netip.AddrPort, error) {
	local, err := netip.ParseAddrPort(addr)
	switch {
	case err != nil:
		return local, err
	case local.Addr() != h.ip:
		return local, syscall.EADDRNOTAVAIL
	case local.Port() == 0:
		return h.ephemeralAddr(), nil
	}
	return local, nil
}

func (h Host) ephemeralAddr() netip.AddrPort {
	n := h.network
	for {
		n.lastPort = max(n.lastPort+1, firstEphemeralPort)
		if addr := netip.AddrPortFrom(h.ip, n.lastPort); n.listeners[addr] == nil && n.sockets[addr] == nil {
			return addr
		}
	}
}

func opError(op string, addr net.Addr, err error) error {
	return &net.OpError{Op: op, Net: addr.Network(), Addr: addr, Err: err}
}
