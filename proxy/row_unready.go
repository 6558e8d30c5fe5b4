package proxy

import (
	"slices"
	"time"
)

// Connections to a container that stops being ready are closed after the service's drain time, and
// at once if its node is lost. They are found by a scan of all clients, so that no connection has
// to be registered in advance. For a container that is gone, see row_gone.go.

// containerKey identifies one generation of a row.
type containerKey struct {
	service    string
	number     int
	generation uint64
}

// pendingClose is a container whose connections will be closed unless it becomes ready again.
type pendingClose struct {
	node  string
	timer *time.Timer
	scans int
}

// A connection that was still being set up is missed by the first scan, so more follow.
const (
	closeScans        = 10
	closeScanInterval = time.Second
)

// servingContainers returns the node of each container that may keep its connections.
func (s *Service) servingContainers() map[containerKey]string {
	out := map[containerKey]string{}
	for _, r := range s.Rows {
		if !r.Draining || !slices.Contains(s.LostNodes, r.Node) {
			out[containerKey{s.Name, r.Number, r.Generation}] = r.Node
		}
	}
	for _, t := range s.Targets {
		if !t.Unready {
			out[containerKey{s.Name, t.Number, t.Generation}] = t.Node
		}
	}
	return out
}

// scheduleCloses starts and cancels the closing of connections after a change of tables. p.mu must
// be held.
func (p *Proxy) scheduleCloses(old, next *routingTable) {
	for name, s := range next.services {
		was := old.services[name]
		if was == nil {
			continue
		}
		if !s.Readiness && !was.Readiness {
			continue // only a readiness check closes connections, so there is nothing to start or cancel
		}

		serving := s.servingContainers()
		for k, node := range was.servingContainers() {
			if _, ok := serving[k]; !ok && s.Readiness {
				pending := &pendingClose{node: node}
				pending.timer = time.AfterFunc(s.Drain, func() { p.closeUnready(k, pending) })
				p.pendingCloses[k] = pending
			}
		}

		for k, pending := range p.pendingCloses {
			if _, ok := serving[k]; ok {
				pending.timer.Stop()
				delete(p.pendingCloses, k)
			} else if k.service == name && pending.scans == 0 && slices.Contains(s.LostNodes, pending.node) {
				pending.timer.Reset(0)
			}
		}
	}
}

// closeUnready closes the connections to a container, unless that has been canceled.
func (p *Proxy) closeUnready(k containerKey, pending *pendingClose) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.pendingCloses[k] != pending {
		return
	}

	pending.scans++
	if pending.scans < closeScans {
		pending.timer.Reset(closeScanInterval)
	} else {
		delete(p.pendingCloses, k)
	}

	p.clients.each(func(c *clientConn) { c.disconnectFrom(k) })
}

// attachTarget records the container that the client reaches by the name or a port of its service.
func (c *clientConn) attachTarget(tc *targetConn) {
	if tc.lost != nil { // it uses the name of a replica, which ignores readiness
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.target = tc
}

// disconnectFrom closes the client's connection to a container, if it has one. The goroutine that
// serves the client then fails as if the container had closed it.
func (c *clientConn) disconnectFrom(k containerKey) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if rc := c.upstreamConn; rc != nil && rc.row.is(k) {
		abortUpstream(rc)
	}
	if tc := c.target; tc != nil && tc.slots.is(k) {
		c.target = nil
		abortUpstream(tc.stream)
	}
}

func (u *upstream) is(k containerKey) bool {
	return u != nil && containerKey{u.service, u.Number, u.Generation} == k
}
