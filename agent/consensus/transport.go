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

// transport is Raft's network transport without its fast path for heartbeats.
// On that path a heartbeat changes term and state beside the main loop, and a
// leader that was paused or cut off under load can end with another log than
// its peers (hashicorp/raft#695). Without it a heartbeat waits its turn behind
// writes to disk, so the time-outs of a profile exceed the slowest write.
type transport struct {
	*raft.NetworkTransport
	commits     *commitNotifier
	commitIndex func(term uint64) uint64
}

// SetHeartbeatHandler does nothing, on purpose.
func (transport) SetHeartbeatHandler(func(raft.RPC)) {}

// Close does nothing: Raft calls it when it shuts down, and the transport
// outlives a Raft that is started anew. Node.Close closes the real one.
func (transport) Close() error { return nil }

// The methods below send to a member by its name too. An address alone may be another
// node's by now, whose answers would count for the member that was there.

// AppendEntries implements raft.Transport.
func (t transport) AppendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	if slices.ContainsFunc(req.Entries, func(l *raft.Log) bool { return l.Type == placeholderEntry }) {
		return errPlaceholderEntry
	}
	if isPlainHeartbeat(req) {
		return t.sendHeartbeat(id, addr, req, r)
	}
	err := t.NetworkTransport.AppendEntries(id, addressWithID(id, addr), req, r)
	if err == nil && r.Success {
		t.commits.recordAck(id, req)
	}
	return err
}

// sendHeartbeat sends a heartbeat, with the commit index where that is news. A follower that has lost
// what it had gets a bare one: it is alive.
func (t transport) sendHeartbeat(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	if withCommit := t.commits.withCommitIndex(id, req, t.commitIndex(req.Term)); withCommit != nil {
		err := t.NetworkTransport.AppendEntries(id, addressWithID(id, addr), withCommit, r)
		if err == nil && r.Success {
			t.commits.recordAck(id, withCommit)
		}
		if err != nil || r.Success || r.Term > req.Term {
			return err
		}
		t.commits.forget(id)
		*r = raft.AppendEntriesResponse{}
	}
	return t.NetworkTransport.AppendEntries(id, addressWithID(id, addr), req, r)
}

// errPlaceholderEntry: a leader read its log in the moment in which it ceased to be one.
var errPlaceholderEntry = errors.New("an entry that a snapshot has replaced is not sent")

// RequestVote implements raft.Transport.
func (t transport) RequestVote(id raft.ServerID, addr raft.ServerAddress, req *raft.RequestVoteRequest, r *raft.RequestVoteResponse) error {
	return t.NetworkTransport.RequestVote(id, addressWithID(id, addr), req, r)
}

// RequestPreVote implements raft.WithPreVote.
func (t transport) RequestPreVote(id raft.ServerID, addr raft.ServerAddress, req *raft.RequestPreVoteRequest, r *raft.RequestPreVoteResponse) error {
	return t.NetworkTransport.RequestPreVote(id, addressWithID(id, addr), req, r)
}

// InstallSnapshot implements raft.Transport.
func (t transport) InstallSnapshot(id raft.ServerID, addr raft.ServerAddress, req *raft.InstallSnapshotRequest, r *raft.InstallSnapshotResponse, data io.Reader) error {
	return t.NetworkTransport.InstallSnapshot(id, addressWithID(id, addr), req, r, data)
}

// TimeoutNow implements raft.Transport.
func (t transport) TimeoutNow(id raft.ServerID, addr raft.ServerAddress, req *raft.TimeoutNowRequest, r *raft.TimeoutNowResponse) error {
	return t.NetworkTransport.TimeoutNow(id, addressWithID(id, addr), req, r)
}

// idSeparator ends the name in front of an address; no name and no address has it.
const idSeparator = "@"

func addressWithID(id raft.ServerID, addr raft.ServerAddress) raft.ServerAddress {
	return raft.ServerAddress(id) + idSeparator + addr
}

// Layer makes and takes the connections between nodes, and knows who is at the other
// end: Dial fails where another node than id answers.
type Layer interface {
	net.Listener
	Dial(ctx context.Context, id, addr string) (net.Conn, error)
}

// maxInbound bounds connections from peers: each has one for heartbeats and one
// for entries, and leaves some behind when it reconnects.
const maxInbound = 256

// poolSize is how many idle connections are kept to each peer.
const poolSize = 3

var errGateClosed = errors.New("this node is fenced or closing: its Raft connections are shut")

// connGate is a Layer as Raft wants it, which can be shut: every connection is cut, and none is
// made or taken until all who hold it have released it.
type connGate struct {
	Layer
	peerClosed chan struct{} // 1-buffered: a connection of a peer has ended

	mu       sync.Mutex
	blockers int
	conns    map[*gatedConn]struct{}
	inbound  int
	// dialCtx ends when the gate is shut, and with it every dial: Raft does not shut down before these,
	// and a lost machine keeps one waiting.
	dialCtx     context.Context
	cancelDials context.CancelFunc
}

func newConnGate(l Layer) *connGate {
	g := &connGate{Layer: l, peerClosed: make(chan struct{}, 1), conns: map[*gatedConn]struct{}{}}
	g.dialCtx, g.cancelDials = context.WithCancel(context.Background())
	return g
}

// Accept waits for the next connection that may pass.
func (g *connGate) Accept() (net.Conn, error) {
	for {
		c, err := g.Layer.Accept()
		if err != nil {
			return nil, err
		}
		if gc, ok := g.track(c, true); ok {
			return gc, nil
		}
		c.Close()
	}
}

// Dial makes a connection, unless the gate is shut.
func (g *connGate) Dial(addr raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	id, at, ok := strings.Cut(string(addr), idSeparator)
	if !ok {
		return nil, fmt.Errorf("raft connection to %s: nobody is named", addr)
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
	gc, ok := g.track(c, false)
	if !ok {
		c.Close()
		return nil, errGateClosed
	}
	return gc, nil
}

func (g *connGate) track(c net.Conn, inbound bool) (*gatedConn, bool) {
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

// block shuts the gate and cuts what is open.
func (g *connGate) block() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.blockers++
	g.cancelDials()
	for c := range g.conns {
		closeImmediately(c.Conn)
	}
}

// closeImmediately closes a connection at once. TLS would first say good-bye, and wait for a
// peer that does not read.
func closeImmediately(c net.Conn) {
	if t, ok := c.(interface{ NetConn() net.Conn }); ok {
		c = t.NetConn()
	}
	c.Close()
}

// unblock opens the gate when the last one who held it lets go.
func (g *connGate) unblock() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.blockers--; g.blockers == 0 {
		g.dialCtx, g.cancelDials = context.WithCancel(context.Background())
	}
}

// Close ends the listener and every connection.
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

// plainTCP carries Raft in the clear. Raft decodes what anyone sends, so it is for
// loopback alone.
type plainTCP struct{ net.Listener }

func listenPlain(addr string) (Layer, error) {
	a, err := net.ResolveTCPAddr("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("raft address %q: %w; write it as IP:PORT", addr, err)
	}
	if a.IP == nil || a.IP.IsUnspecified() {
		return nil, fmt.Errorf("raft address %q: peers cannot dial it; name one IP address of this machine", addr)
	}
	if !a.IP.IsLoopback() {
		return nil, fmt.Errorf("raft address %q: peers are not authenticated without a Layer that does; use a loopback address", addr)
	}
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("listen for raft: %w; stop what uses the address, or choose another", err)
	}
	return plainTCP{l}, nil
}

// Dial implements Layer. It can not tell who answers.
func (plainTCP) Dial(ctx context.Context, _, addr string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", addr)
}
