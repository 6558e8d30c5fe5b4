package proxy

import "sync"

// idlePool is the connections to a row that wait for the next request, the one used
// last on top: the others grow old and are closed.
type idlePool struct {
	mu     sync.Mutex
	conns  []*upstreamConn
	closed bool
}

// maxIdlePerUpstream bounds the connections kept to one row: as many as requests are in
// flight on it at a busy moment.
const maxIdlePerUpstream = 512

// safeIdleMillis (ms) is how long an idle connection is taken to be open: no server closes one
// so soon after an answer.
const safeIdleMillis = 500

// markIdle notes that a connection is idle from now (ticks) on, and that its row keeps it for so
// many seconds more; 0 is unknown.
func (c *upstreamConn) markIdle(now, seconds int64) {
	c.fresh, c.idleSince, c.expiresAt = false, now, 0
	if seconds > 0 {
		c.expiresAt = now + seconds*1000 - safeIdleMillis
	}
}

// get returns the connection used last, or nil; surely asks for one that is open still. One
// that its row is about to close is none.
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
	if n < 0 || recentOnly && now-p.conns[n].idleSince > safeIdleMillis {
		return nil
	}
	c := p.conns[n]
	p.conns[n] = nil
	p.conns = p.conns[:n]
	return c
}

// put keeps a connection, or returns false.
func (p *idlePool) put(c *upstreamConn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || len(p.conns) >= maxIdlePerUpstream {
		return false
	}
	p.conns = append(p.conns, c)
	return true
}

// close closes what is kept, and keeps nothing more until open.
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

// expire closes the connections that were last used before tick.
func (p *idlePool) expire(tick int64) {
	p.mu.Lock()
	n := 0
	for n < len(p.conns) && p.conns[n].idleSince < tick {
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
