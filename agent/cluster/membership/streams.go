package membership

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/hashicorp/memberlist"
)

const (
	// maxStreams limits the concurrent inbound streams. Each peer has one or two, which last a few
	// round trips, so only unauthorized clients hold many.
	maxStreams = 32
	// maxStreamBytes limits how much is read from one stream, inbound or outbound. The longest
	// message is the state of all nodes. One node typically takes 160 bytes and at most 660 (512
	// for metadata and 63 for the ID), so at least 390 nodes fit. The whole message is held in a
	// doubling buffer before it can be authenticated.
	maxStreamBytes = 256 << 10
)

// StreamCh implements memberlist.Transport.
func (t *transport) StreamCh() <-chan net.Conn { return t.streams }

// DialTimeout implements memberlist.Transport. Responses are also read before they are
// authenticated, so the same limits apply.
func (t *transport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	raw, err := t.network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return newLimitedConn(raw, t.streamTimeout), nil
}

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (t *transport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return t.DialTimeout(a.Addr, timeout)
}

// acceptStreams passes inbound streams to memberlist.
func (t *transport) acceptStreams() {
	for {
		raw, err := t.tcp.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			t.backOff("accept stream", err)
			continue
		}
		s := t.trackStream(raw)
		select {
		case t.streams <- s:
		case <-t.stop:
			s.Close()
		}
	}
}

// trackStream registers an inbound stream, and evicts another one if there are too many.
func (t *transport) trackStream(raw net.Conn) *limitedConn {
	s := newLimitedConn(raw, t.streamTimeout)
	s.source, s.onClose = sourceNetwork(raw.RemoteAddr()), t.untrackStream

	t.mu.Lock()
	t.inbound = append(t.inbound, s)

	var evicted *limitedConn
	if len(t.inbound) > maxStreams {
		i := evictionIndex(t.inbound)
		evicted = t.inbound[i]
		t.inbound = slices.Delete(t.inbound, i, i+1)
	}
	t.mu.Unlock()

	if evicted != nil {
		// Close waits for the stream's reader, which must not delay the next Accept.
		t.closing <- struct{}{}
		t.wg.Go(func() { evicted.Conn.Close(); <-t.closing })
		t.log.Printf("[WARN] memberlist: more than %d concurrent streams: closing the oldest from %s; restrict the gossip port to the cluster's nodes in the network's firewall",
			maxStreams, evicted.source.Addr())
	}

	return s
}

func (t *transport) untrackStream(s *limitedConn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.inbound = slices.DeleteFunc(t.inbound, func(o *limitedConn) bool { return o == s })
}

// evictionIndex returns the index of the stream to close: the oldest one from the source network
// with the most streams. open is sorted oldest first. A flood from one network thus evicts only
// that network's streams, and a peer in that network is still served while its stream is among the
// newest.
func evictionIndex(open []*limitedConn) int {
	count, most := map[netip.Prefix]int{}, 0
	for _, s := range open {
		count[s.source]++
		most = max(most, count[s.source])
	}
	return slices.IndexFunc(open, func(s *limitedConn) bool { return count[s.source] == most })
}

// sourceNetwork returns the prefix by which streams are grouped: the IPv4 address, or the IPv6 /64,
// because one host can use a whole /64.
func sourceNetwork(a net.Addr) netip.Prefix {
	addr, err := netip.ParseAddrPort(a.String())
	if err != nil {
		return netip.Prefix{}
	}
	ip := addr.Addr().Unmap()
	bits := ip.BitLen()
	if ip.Is6() {
		bits = 64
	}
	return netip.PrefixFrom(ip, bits).Masked()
}

// limitedConn is a connection with a fixed deadline and read limit that its user cannot extend.
type limitedConn struct {
	net.Conn
	deadline  time.Time
	remaining int                // bytes that may still be read; only one goroutine reads at a time
	source    netip.Prefix       // set for inbound streams
	onClose   func(*limitedConn) // nil for outbound streams
}

func newLimitedConn(raw net.Conn, limit time.Duration) *limitedConn {
	s := &limitedConn{Conn: raw, deadline: time.Now().Add(limit), remaining: maxStreamBytes}
	raw.SetDeadline(s.deadline)
	return s
}

func (c *limitedConn) Read(p []byte) (int, error) {
	if c.remaining == 0 {
		return 0, fmt.Errorf("received more than %d KiB in one stream, which no node of this cluster sends; check what is running at that address",
			maxStreamBytes>>10)
	}
	n, err := c.Conn.Read(p[:min(len(p), c.remaining)])
	c.remaining -= n
	return n, err
}

// Close unregisters the stream and closes it.
func (c *limitedConn) Close() error {
	if c.onClose != nil {
		c.onClose(c)
	}
	return c.Conn.Close()
}

// The deadline can be shortened but not extended.

func (c *limitedConn) SetDeadline(t time.Time) error { return c.Conn.SetDeadline(c.clampDeadline(t)) }
func (c *limitedConn) SetReadDeadline(t time.Time) error {
	return c.Conn.SetReadDeadline(c.clampDeadline(t))
}
func (c *limitedConn) SetWriteDeadline(t time.Time) error {
	return c.Conn.SetWriteDeadline(c.clampDeadline(t))
}

func (c *limitedConn) clampDeadline(t time.Time) time.Time {
	if t.IsZero() || t.After(c.deadline) {
		return c.deadline
	}
	return t
}
