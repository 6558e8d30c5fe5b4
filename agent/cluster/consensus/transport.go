package consensus

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// transport is Raft's network transport without the heartbeat fast path. On that path, a heartbeat
// changes the term and state concurrently with the main loop, so a leader that was paused or
// partitioned under load can end up with a different log than its peers (hashicorp/raft#695).
// Without the fast path, heartbeats queue behind disk writes, so the timeouts of a profile must
// exceed the slowest write.
type transport struct {
	*raft.NetworkTransport
	commits     *commitNotifier
	commitIndex func(term uint64) uint64
	overrides   *addressOverrides
	requests    chan raft.RPC // from Node.forwardRequests

	mayRequestVotes func() bool
}

// Consumer implements raft.Transport.
func (t transport) Consumer() <-chan raft.RPC { return t.requests }

// SetHeartbeatHandler does nothing, which disables the fast path.
func (transport) SetHeartbeatHandler(func(raft.RPC)) {}

// Close does nothing. Raft calls it on shutdown, but the transport must survive a restart of Raft.
// Node.Close closes the underlying transport.
func (transport) Close() error { return nil }

// The methods below identify a member by its ID as well as its address. The address may belong to
// another node by now, whose responses would be counted for the old member.

// AppendEntries implements raft.Transport.
func (t transport) AppendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	if slices.ContainsFunc(req.Entries, func(l *raft.Log) bool { return l.Type == placeholderEntry }) {
		return errPlaceholderEntry
	}
	if isPlainHeartbeat(req) {
		return t.sendHeartbeat(id, addr, req, r)
	}
	err := t.NetworkTransport.AppendEntries(id, t.target(id, addr), req, r)
	if err == nil && r.Success {
		t.commits.recordAck(id, req)
	}
	return err
}

// sendHeartbeat sends a heartbeat, with the commit index if the follower does not know it yet. A
// follower that rejects it because it has lost its log is still alive, so it gets a plain
// heartbeat.
func (t transport) sendHeartbeat(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	if withCommit := t.commits.withCommitIndex(id, req, t.commitIndex(req.Term)); withCommit != nil {
		err := t.NetworkTransport.AppendEntries(id, t.target(id, addr), withCommit, r)
		if err == nil && r.Success {
			t.commits.recordAck(id, withCommit)
		}
		if err != nil || r.Success || r.Term > req.Term {
			return err
		}
		t.commits.forget(id)
		*r = raft.AppendEntriesResponse{}
	}
	return t.NetworkTransport.AppendEntries(id, t.target(id, addr), req, r)
}

// errPlaceholderEntry occurs if a leader read its log just as it lost leadership.
var errPlaceholderEntry = errors.New("cannot send an entry that a snapshot has replaced")

// RequestVote implements raft.Transport.
func (t transport) RequestVote(id raft.ServerID, addr raft.ServerAddress, req *raft.RequestVoteRequest, r *raft.RequestVoteResponse) error {
	if !t.mayRequestVotes() {
		return errMovedCandidate
	}
	return t.NetworkTransport.RequestVote(id, t.target(id, addr), req, r)
}

// RequestPreVote implements raft.WithPreVote.
func (t transport) RequestPreVote(id raft.ServerID, addr raft.ServerAddress, req *raft.RequestPreVoteRequest, r *raft.RequestPreVoteResponse) error {
	if !t.mayRequestVotes() {
		return errMovedCandidate
	}
	return t.NetworkTransport.RequestPreVote(id, t.target(id, addr), req, r)
}

// InstallSnapshot implements raft.Transport.
func (t transport) InstallSnapshot(id raft.ServerID, addr raft.ServerAddress, req *raft.InstallSnapshotRequest, r *raft.InstallSnapshotResponse, data io.Reader) error {
	return t.NetworkTransport.InstallSnapshot(id, t.target(id, addr), req, r, data)
}

// TimeoutNow implements raft.Transport.
func (t transport) TimeoutNow(id raft.ServerID, addr raft.ServerAddress, req *raft.TimeoutNowRequest, r *raft.TimeoutNowResponse) error {
	return t.NetworkTransport.TimeoutNow(id, t.target(id, addr), req, r)
}

// idSeparator separates the node ID from the address. It occurs in neither.
const idSeparator = "@"

func addressWithID(id raft.ServerID, addr raft.ServerAddress) raft.ServerAddress {
	return raft.ServerAddress(id) + idSeparator + addr
}

// Layer dials and accepts the connections between nodes and authenticates the peer. Dial must fail
// if the node at addr does not have the given ID.
type Layer interface {
	net.Listener
	Dial(ctx context.Context, id, addr string) (net.Conn, error)
}

// maxInbound limits the inbound connections. Each peer has one for heartbeats and one for entries,
// and leaves a few behind when it reconnects.
const maxInbound = 256

// poolSize is how many idle connections are kept to each peer.
const poolSize = 3

var errGateClosed = errors.New("this node is fenced or shutting down: its Raft connections are blocked")

// connGate adapts a Layer to raft.StreamLayer and can block it. Blocking closes all connections,
// and no new ones are dialed or accepted until every call to block has been matched by unblock.
type connGate struct {
	Layer
	peerClosed chan struct{} // capacity 1; signals that an inbound connection was closed

	mu       sync.Mutex
	blockers int
	conns    map[*gatedConn]struct{}
	inbound  int
	// dialCtx is canceled when the gate is blocked, which aborts all dials. Raft waits for them
	// before it shuts down, and a dial to a lost host hangs.
	dialCtx     context.Context
	cancelDials context.CancelFunc
}

func newConnGate(l Layer) *connGate {
	g := &connGate{Layer: l, peerClosed: make(chan struct{}, 1), conns: map[*gatedConn]struct{}{}}
	g.dialCtx, g.cancelDials = context.WithCancel(context.Background())
	return g
}

// Accept waits for the next connection that the gate allows.
func (g *connGate) Accept() (net.Conn, error) {
	for {
		c, err := g.Layer.Accept()
		if err != nil {
			return nil, err
		}
		if gc, ok := g.track(c, inboundConn); ok {
			return gc, nil
		}
		c.Close()
	}
}

// Dial opens a connection, unless the gate is blocked.
func (g *connGate) Dial(addr raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	id, at, ok := strings.Cut(string(addr), idSeparator)
	if !ok {
		return nil, fmt.Errorf("raft connection to %s: missing node ID", addr)
	}

	g.mu.Lock()
	ctx, cancel := context.WithTimeout(g.dialCtx, timeout)
	g.mu.Unlock()
	defer cancel()

	if ctx.Err() != nil {
		return nil, errGateClosed
	}

	c, err := g.Layer.Dial(ctx, id, at)
	if err != nil {
		return nil, err
	}

	gc, ok := g.track(c, outboundConn)
	if !ok {
		c.Close()
		return nil, errGateClosed
	}

	return gc, nil
}

// connDirection tells accepted connections from dialed ones.
type connDirection int

const (
	inboundConn connDirection = iota
	outboundConn
)

func (g *connGate) track(c net.Conn, direction connDirection) (*gatedConn, bool) {
	inbound := direction == inboundConn
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.blockers > 0 || (inbound && g.inbound >= maxInbound) {
		return nil, false
	}
	gc := &gatedConn{Conn: c, gate: g, inbound: inbound}
	g.conns[gc] = struct{}{}
	if inbound {
		g.inbound++
	}
	return gc, true
}

func (g *connGate) untrack(c *gatedConn) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if _, ok := g.conns[c]; !ok {
		return
	}
	delete(g.conns, c)
	if c.inbound {
		g.inbound--
		select {
		case g.peerClosed <- struct{}{}:
		default:
		}
	}
}

// block closes all open connections and prevents new ones.
func (g *connGate) block() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.blockers++
	g.cancelDials()
	for c := range g.conns {
		closeImmediately(c.Conn)
	}
}

// closeImmediately closes the underlying connection. Closing a TLS connection would first send a
// close notification, which blocks if the peer is not reading.
func closeImmediately(c net.Conn) {
	if t, ok := c.(interface{ NetConn() net.Conn }); ok {
		c = t.NetConn()
	}
	c.Close()
}

// unblock undoes one call to block. The gate opens when none is left.
func (g *connGate) unblock() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.blockers--
	if g.blockers == 0 {
		g.dialCtx, g.cancelDials = context.WithCancel(context.Background())
	}
}

// Close closes the listener and all connections.
func (g *connGate) Close() error {
	g.block()
	return g.Layer.Close()
}

type gatedConn struct {
	net.Conn
	gate    *connGate
	inbound bool
}

func (c *gatedConn) Close() error {
	c.gate.untrack(c)
	return c.Conn.Close()
}

// plainTCP is a Layer without encryption or authentication. Raft decodes whatever it receives, so
// this is only for loopback.
type plainTCP struct{ net.Listener }

func listenPlain(addr string) (Layer, error) {
	a, err := net.ResolveTCPAddr("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("invalid raft address %q: %w; expected IP:PORT", addr, err)
	}
	if a.IP == nil || a.IP.IsUnspecified() {
		return nil, fmt.Errorf("invalid raft address %q: peers cannot dial it; specify one IP address of this host", addr)
	}
	if !a.IP.IsLoopback() {
		return nil, fmt.Errorf("invalid raft address %q: peers are not authenticated without a Layer; use a loopback address", addr)
	}
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("listen for raft: %w; stop the process that uses the address, or choose another one", err)
	}
	return plainTCP{l}, nil
}

// Dial implements Layer. It cannot verify the peer's ID.
func (plainTCP) Dial(ctx context.Context, _, addr string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", addr)
}
