package pki

import (
	"context"
	"crypto/tls"
	"maps"
	"net"
	"slices"
	"sync"
	"time"
)

// Connection limits.
const (
	// MaxHandshakes limits the concurrent handshakes on one listener. Beyond it the oldest is
	// dropped, since legitimate peers finish in milliseconds.
	MaxHandshakes = 64
	// handshakeTimeout allows for a round trip in the wan profile and some packet loss.
	handshakeTimeout = 5 * time.Second
	// maxAnonymousConns limits the connections without an identity across all listeners. Such peers
	// can only join.
	maxAnonymousConns = 512
)

// Conns tracks all open connections and their peers' identities.
type Conns struct {
	mu        sync.Mutex
	open      map[*Conn]struct{}
	anonymous []*Conn // oldest first
}

// NewConns returns an empty Conns.
func NewConns() *Conns { return &Conns{open: map[*Conn]struct{}{}} }

// Conn is the raw connection below TLS.
type Conn struct {
	net.Conn
	conns    *Conns
	peer     Identity
	reverify func() error // repeats the verification that admitted the peer
}

// Close closes the connection and stops tracking it.
func (c *Conn) Close() error {
	c.conns.remove(c)
	return c.Conn.Close()
}

func (c *Conns) remove(conn *Conn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.open, conn)
	c.anonymous = slices.DeleteFunc(c.anonymous, func(s *Conn) bool { return s == conn })
}

// add starts tracking a connection after its handshake.
func (c *Conns) add(conn *Conn, t *tls.Conn, config *tls.Config) {
	cs := t.ConnectionState()
	peer, _ := PeerOf(&cs)

	c.mu.Lock()
	conn.peer, conn.reverify = peer, func() error { return nil }
	if config.VerifyConnection != nil {
		conn.reverify = func() error { return config.VerifyConnection(cs) }
	}

	c.open[conn] = struct{}{}
	var evicted *Conn
	if peer.Anonymous() {
		c.anonymous = append(c.anonymous, conn)
		if len(c.anonymous) > maxAnonymousConns {
			evicted = c.anonymous[0]
		}
	}
	c.mu.Unlock()

	if evicted != nil {
		evicted.Close()
	}
}

// Recheck closes every connection whose peer would now be rejected, because its certificate has
// expired, its CA is no longer trusted, or check fails. It returns the identities of those peers.
func (c *Conns) Recheck(check Check) []Identity {
	c.mu.Lock()
	conns := slices.Collect(maps.Keys(c.open))
	c.mu.Unlock()
	var closed []Identity
	for _, conn := range conns {
		stillAccepted := conn.peer.Anonymous() || (conn.reverify() == nil && check(conn.peer) == nil)
		if stillAccepted {
			continue
		}
		conn.Close() // close the raw connection, because a TLS close would block on a peer that does not read
		if !slices.Contains(closed, conn.peer) {
			closed = append(closed, conn.peer)
		}
	}
	return closed
}

// Connected reports whether a peer has an open connection.
func (c *Conns) Connected(identity Identity) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for conn := range c.open {
		if conn.peer == identity {
			return true
		}
	}
	return false
}

// Dial connects to a node and completes the handshake before ctx is done. Nothing has been sent if
// it fails, so the error is a net.OpError with Op "dial".
func (c *Conns) Dial(ctx context.Context, addr string, config *tls.Config) (*tls.Conn, error) {
	raw, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	conn := &Conn{Conn: raw, conns: c}
	t := tls.Client(conn, config)
	if err := t.HandshakeContext(ctx); err != nil {
		conn.Close()
		return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: raw.RemoteAddr(), Err: err}
	}
	c.add(conn, t, config)
	if err := conn.reverify(); err != nil { // the cluster state may have changed between the handshake and add
		conn.Close()
		return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: raw.RemoteAddr(), Err: err}
	}
	return t, nil
}
