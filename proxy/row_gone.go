package proxy

import (
	"io"
	"slices"
	"sync"
	"syscall"
	"time"
)

// A container that is lost with its machine or its network never closes its connections. Their clients cannot
// notice, because this node acknowledges their packets. So the proxy closes a relayed connection once the table
// says that its container is gone. HTTP requests have timeouts instead, and are not watched.

const (
	goneCheckInterval = time.Second
	// goneChecks is how many checks in a row must find the container gone and nothing left to send to the
	// client. The table may overtake the last bytes of a container that has stopped.
	goneChecks = 2
)

// placedContainer identifies a container. The node is needed because a row that is removed and placed
// again starts with its first generation.
type placedContainer struct {
	containerKey
	node string
}

func (u *upstream) container() placedContainer {
	return placedContainer{containerKey{u.service, u.Number, u.Generation}, u.Node}
}

func (t Target) container(service string) placedContainer {
	return placedContainer{containerKey{service, t.Number, t.Generation}, t.Node}
}

// watchedRelay is a TCP connection or an upgraded HTTP connection.
type watchedRelay struct {
	container placedContainer
	upstream  io.Closer       // the connection to the container
	client    syscall.RawConn // nil if unknown

	index      uint64    // of the table when the watch began
	goneSince  time.Time // zero while the container is there
	idleChecks int       // see goneChecks
}

// relayWatcher holds the relayed connections of a proxy.
type relayWatcher struct {
	mu        sync.Mutex
	relays    map[*watchedRelay]struct{}
	scheduled bool // a check is due
}

// closeWhenGone closes upstream once its container is gone, unless stop is called first. The relay then ends as
// if the container had closed the connection.
func (p *Proxy) closeWhenGone(container placedContainer, upstream io.Closer, client syscall.RawConn) (stop func()) {
	relay := &watchedRelay{container: container, upstream: upstream, client: client, index: p.TableIndex()}

	w := &p.relays
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.relays == nil {
		w.relays = map[*watchedRelay]struct{}{}
	}
	w.relays[relay] = struct{}{}
	if !w.scheduled {
		w.scheduled = true
		time.AfterFunc(goneCheckInterval, p.checkRelays)
	}

	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.relays, relay)
	}
}

// checkRelays schedules itself again for as long as there are relays.
func (p *Proxy) checkRelays() {
	for c, count := range p.closeGoneRelays() {
		p.cfg.Logger.Info("closed the connections to a container that is gone", "service", c.service,
			"number", c.number, "generation", c.generation, "peer", c.node, "connections", count)
	}

	w := &p.relays
	w.mu.Lock()
	defer w.mu.Unlock()

	w.scheduled = len(w.relays) > 0
	if w.scheduled {
		time.AfterFunc(goneCheckInterval, p.checkRelays)
	}
}

// closeGoneRelays checks every relay once, and returns how many it has closed for each container.
func (p *Proxy) closeGoneRelays() map[placedContainer]int {
	w := &p.relays
	w.mu.Lock()
	defer w.mu.Unlock()

	routing := p.routing.Load()
	index := routing.index.Load()
	gone := map[placedContainer]bool{}
	closed := map[placedContainer]int{}
	for relay := range w.relays {
		if index < relay.index { // a new orchd is replaying its log, and may not know the container yet
			continue
		}

		if _, known := gone[relay.container]; !known {
			gone[relay.container] = routing.isGone(relay.container, p.cfg.Node)
		}
		if !gone[relay.container] {
			relay.goneSince, relay.idleChecks = time.Time{}, 0
			continue
		}

		if relay.noteGone(p.cfg.ResponseIdleTimeout) {
			abortUpstream(relay.upstream)
			delete(w.relays, relay)
			closed[relay.container]++
		}
	}

	return closed
}

// noteGone records a check that has found the container gone, and reports whether to close the relay. A slow
// client has up to limit to read what the container has sent.
func (r *watchedRelay) noteGone(limit time.Duration) bool {
	if r.goneSince.IsZero() {
		r.goneSince = time.Now()
	}

	r.idleChecks++
	if info, _ := tcpInfo(r.client); info.Notsent_bytes > 0 {
		r.idleChecks = 0
	}

	return r.idleChecks >= goneChecks || time.Since(r.goneSince) >= limit
}

// abortUpstream closes the connection to a container that must get no more data.
func abortUpstream(upstream io.Closer) {
	if tcp, ok := upstream.(interface{ SetLinger(int) error }); ok {
		tcp.SetLinger(0) // unsent data must not arrive when a partition heals
	}
	go upstream.Close() // it waits for reads in progress, and may wait for a lost node
}

// isGone reports whether a container has exited, has been replaced or removed, or is out of rotation on a lost
// node. Node self is never lost, whatever the others believe.
func (r *routingTable) isGone(c placedContainer, self string) bool {
	s := r.services[c.service]
	if s == nil {
		hasNoState := r.table.Unavailable && len(r.services) == 0
		return !hasNoState
	}

	nodeLost := c.node != self && slices.Contains(s.LostNodes, c.node)
	for _, row := range s.Rows {
		if row.Number == c.number && row.Generation == c.generation && row.Node == c.node {
			return row.Draining && nodeLost
		}
	}
	if nodeLost {
		return true
	}

	if replica := s.replica(c.number); replica != nil && replica.container(s.Name) == c {
		return false
	}
	return !slices.ContainsFunc(s.Targets, func(t Target) bool { return t.container(s.Name) == c })
}
