package membership

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/hashicorp/memberlist"
)

const (
	// maxStreams is how many streams from others may be open at once. A peer's takes
	// some round trips, and each peer has one or two, so that only strangers hold many.
	maxStreams = 32
	// maxStreamBytes is what is read from one stream, either way. The longest message is
	// the state of all nodes, of which each takes 660 bytes at most, 512 of them metadata
	// and 63 its ID, and 160 as a rule: room for 390 nodes at least. Until a key has been
	// tried all of it is in memory, in a buffer that grows by doubling as bytes come.
	maxStreamBytes = 256 << 10
)

// StreamCh implements memberlist.Transport.
func (t *transport) StreamCh() <-chan net.Conn { return t.streams }

// DialTimeout implements memberlist.Transport. An answer too is read before a key is tried,
// so it has the same bounds.
func (t *transport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	raw, err := net.DialTimeout("tcp", addr, timeout)
	if err != nil {
		return nil, err
	}
	return newLimitedConn(raw, t.streamTimeout), nil
}

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (t *transport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return t.DialTimeout(a.Addr, timeout)
}

// acceptStreams hands on the streams that others open.
func (t *transport) acceptStreams() {
	for {
		raw, err := t.tcp.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			t.backOff("accept a stream", err)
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

// trackStream puts a stream on the list, and closes another where there are too many.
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
		// Close waits for who reads from it, which the next stream need not.
		t.closing <- struct{}{}
		t.wg.Go(func() { evicted.Conn.Close(); <-t.closing })
		t.log.Printf("[WARN] memberlist: more than %d streams at once: the oldest from %s is closed; shut the gossip port to all but the nodes in the network's firewall",
			maxStreams, evicted.source.Addr())
	}
	return s
}

func (t *transport) untrackStream(s *limitedConn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.inbound = slices.DeleteFunc(t.inbound, func(o *limitedConn) bool { return o == s })
}

// evictionIndex is which of the streams, oldest first, is to go: the oldest of the network that
// has the most. So a flood from one network closes streams of that network alone; and a
// peer that is in it is served all the same, as the newest, for a while.
func evictionIndex(open []*limitedConn) int {
	count, most := map[netip.Prefix]int{}, 0
	for _, s := range open {
		count[s.source]++
		most = max(most, count[s.source])
	}
	return slices.IndexFunc(open, func(s *limitedConn) bool { return count[s.source] == most })
}

// sourceNetwork is whose streams count together: an address, and of IPv6 all that one machine
// can give itself.
func sourceNetwork(a net.Addr) netip.Prefix {
	at, err := netip.ParseAddrPort(a.String())
	if err != nil {
		return netip.Prefix{}
	}
	ip := at.Addr().Unmap()
	bits := ip.BitLen()
	if ip.Is6() {
		bits = 64
	}
	return netip.PrefixFrom(ip, bits).Masked()
}

// limitedConn is a connection that ends after a time and a number of bytes, whatever its user
// asks for.
type limitedConn struct {
	net.Conn
	deadline  time.Time
	remaining int                // bytes that may still be read, by one goroutine at a time
	source    netip.Prefix       // of one from others
	onClose   func(*limitedConn) // nil for one to others
}

func newLimitedConn(raw net.Conn, limit time.Duration) *limitedConn {
	s := &limitedConn{Conn: raw, deadline: time.Now().Add(limit), remaining: maxStreamBytes}
	raw.SetDeadline(s.deadline)
	return s
}

func (s *limitedConn) Read(p []byte) (int, error) {
	if s.remaining == 0 {
		return 0, fmt.Errorf("more than %d KiB in one stream, which no node of this cluster sends; look what is at that address", maxStreamBytes>>10)
	}
	n, err := s.Conn.Read(p[:min(len(p), s.remaining)])
	s.remaining -= n
	return n, err
}

// Close takes the stream off the list.
func (s *limitedConn) Close() error {
	if s.onClose != nil {
		s.onClose(s)
	}
	return s.Conn.Close()
}

// The deadlines may come sooner than the end, and not later.

func (s *limitedConn) SetDeadline(t time.Time) error { return s.Conn.SetDeadline(s.clampDeadline(t)) }
func (s *limitedConn) SetReadDeadline(t time.Time) error {
	return s.Conn.SetReadDeadline(s.clampDeadline(t))
}
func (s *limitedConn) SetWriteDeadline(t time.Time) error {
	return s.Conn.SetWriteDeadline(s.clampDeadline(t))
}

func (s *limitedConn) clampDeadline(t time.Time) time.Time {
	if t.IsZero() || t.After(s.deadline) {
		return s.deadline
	}
	return t
}
