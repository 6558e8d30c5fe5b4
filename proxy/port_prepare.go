package proxy

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"time"
)

// Scripts wait for a service by connecting until that succeeds, as with nc -z. A listener would
// complete every handshake, so the node holds the client's SYN until a container has accepted.

// preparedTimeout is how long a connection to a container waits for its client's handshake. That
// never arrives if the client has given up, or if another process accepts it during a handover.
const preparedTimeout = 3 * time.Second

// maxHeldSYNs limits the connection attempts that wait for a planned pause. All services share the
// kernel's queue of 1,024, and nothing tells when a client has given up.
const maxHeldSYNs = 256

// flow identifies a client's connection.
type flow struct{ from, to netip.AddrPort }

// preparedConns holds the connections to containers whose clients have not been accepted yet. Each
// holds a slot, so MaxInFlight limits them.
type preparedConns struct {
	mu    sync.Mutex
	conns map[flow]*preparedConn
}

type preparedConn struct {
	*targetConn
	expiry *time.Timer
}

// Prepare reports whether a client's attempt to connect to a service's address should succeed. If
// that depends on a container, it connects to it, and keeps the connection for the client.
func (p *Proxy) Prepare(ctx context.Context, from, to netip.AddrPort) bool {
	r := p.routing.Load()
	d, ok := r.insideDestination(to)
	if !ok {
		return false
	}

	if r.mayWaitAsPlanned(d) {
		defer p.heldSYNs.Add(-1)
		if p.heldSYNs.Add(1) > maxHeldSYNs {
			return true // it waits as an accepted connection instead
		}
	}

	state := requestState{proxy: p}
	tc, err := state.connectTarget(ctx, d)
	if tc != nil && !state.plannedSince.IsZero() {
		tc.close() // many clients may have given up by now, and must not use up the container's connections
		return true
	}
	if tc != nil {
		p.prepared.put(flow{from, d.inside}, tc)
		return true
	}
	if err == nil && p.waitForRotation(ctx, d.service) {
		return true
	}

	return ctx.Err() != nil // when interrupted, the listener decides
}

func (r *routingTable) mayWaitAsPlanned(d destination) bool {
	if replica := r.replica(d.service, d.replica); replica != nil && replica.Expected {
		return true
	}
	s := r.services[d.service]
	return s != nil && (s.Expected || s.mayBeStarting())
}

// waitForRotation reports whether a service has a row in rotation, waiting up to Hold for one. An
// Expected HTTP service counts too: its requests can wait longer than most clients' connect timeout.
func (p *Proxy) waitForRotation(ctx context.Context, name string) bool {
	state := requestState{proxy: p}
	for {
		r := p.routing.Load()
		if s := r.services[name]; s != nil && (len(s.rows) > 0 || s.Expected) {
			return true
		}
		if !state.waitForNewTable(ctx, r) {
			return false
		}
	}
}

func (pc *preparedConns) put(f flow, tc *targetConn) {
	if !pc.add(f, tc) { // the client has repeated its SYN
		tc.close()
	}
}

func (pc *preparedConns) add(f flow, tc *targetConn) bool {
	pc.mu.Lock()
	defer pc.mu.Unlock()
	if pc.conns[f] != nil {
		return false
	}
	if pc.conns == nil {
		pc.conns = map[flow]*preparedConn{}
	}
	pc.conns[f] = &preparedConn{tc, time.AfterFunc(preparedTimeout, func() {
		if unused := pc.take(f); unused != nil {
			unused.close()
		}
	})}
	return true
}

// takeFor returns the connection that was prepared for a client, or nil. Only plain TCP connections to
// a service discovery address have one.
func (pc *preparedConns) takeFor(client *net.TCPAddr, d destination, s *service) *targetConn {
	if !d.inside.IsValid() || d.isHTTP(s) {
		return nil
	}
	return pc.take(flow{unmapped(client.AddrPort()), d.inside})
}

func (pc *preparedConns) take(f flow) *targetConn {
	pc.mu.Lock()
	defer pc.mu.Unlock()
	c := pc.conns[f]
	if c == nil {
		return nil
	}
	delete(pc.conns, f)
	c.expiry.Stop()
	return c.targetConn
}
