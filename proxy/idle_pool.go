package proxy

import "sync"

// idlePool is a stack of idle connections to a row. The most recently used one is reused first, so
// the others expire.
type idlePool struct {
	mu     sync.Mutex
	conns  []*upstreamConn
	closed bool
}

// maxIdlePerUpstream limits the idle connections per row. It matches the in-flight requests of a
// busy row.
const maxIdlePerUpstream = 512

// safeIdleMillis is how long an idle connection is assumed to be open. No server closes a
// connection that soon after a response.
const safeIdleMillis = 500

// markIdle records that the connection became idle at now (in registry milliseconds), and that the
// row will keep it open for the given number of seconds, or 0 if unknown.
func (c *upstreamConn) markIdle(now, seconds int64) {
	c.fresh = false
	c.idleSince = now
	c.expiresAt = 0
	if seconds > 0 {
		c.expiresAt = now + seconds*1000 - safeIdleMillis
	}
}

// get returns the most recently used connection, or nil. It skips connections that the row is about
// to close. If recentOnly is true, it only returns one that is assumed to be open.
func (p *idlePool) get(now int64, recentOnly bool) *upstreamConn {
	for {
		c := p.pop(now, recentOnly)
		if c == nil || c.expiresAt == 0 || now < c.expiresAt {
			return c
		}
		c.Close()
	}
}

func (p *idlePool) pop(now int64, recentOnly bool) *upstreamConn {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := len(p.conns) - 1
	if n < 0 || (recentOnly && now-p.conns[n].idleSince > safeIdleMillis) {
		return nil
	}
	c := p.conns[n]
	p.conns[n] = nil
	p.conns = p.conns[:n]
	return c
}

// put adds a connection to the pool. It returns false if the pool is full or closed.
func (p *idlePool) put(c *upstreamConn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || len(p.conns) >= maxIdlePerUpstream {
		return false
	}
	p.conns = append(p.conns, c)
	return true
}

// close closes all pooled connections. The pool rejects new ones until open is called.
func (p *idlePool) close() {
	p.mu.Lock()
	conns := p.conns
	p.conns, p.closed = nil, true
	p.mu.Unlock()
	for _, c := range conns {
		c.Close()
	}
}

func (p *idlePool) open() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = false
}

// expire closes the connections that became idle before cutoff, in registry milliseconds.
func (p *idlePool) expire(cutoff int64) {
	p.mu.Lock()
	n := 0
	for n < len(p.conns) && p.conns[n].idleSince < cutoff {
		n++
	}
	old := append([]*upstreamConn(nil), p.conns[:n]...)
	p.conns = append(p.conns[:0], p.conns[n:]...)
	clear(p.conns[len(p.conns):cap(p.conns)])
	p.mu.Unlock()
	for _, c := range old {
		c.Close()
	}
}
