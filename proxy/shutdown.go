package proxy

import (
	"context"
	"math"
	"time"
)

// During shutdown, the node waits briefly for requests on idle connections. The grace period is the
// client's, so time in which the node itself is stalled does not count.

// defaultLastCall is the default of Config.DrainIdleTimeout.
const defaultLastCall = 10 * sweepInterval

// handoverLastCall is the grace period when another process is already serving, so there is no
// hurry. With a shorter one, a client that stalls for longer than a round trip would lose its
// request.
const handoverLastCall = 3 * time.Second

func (p *Proxy) shutdownGrace() time.Duration {
	if p.clients.takenOver.Load() {
		return max(handoverLastCall, p.cfg.DrainIdleTimeout)
	}
	return p.cfg.DrainIdleTimeout
}

// mayCloseIdle reports whether an idle connection may be closed for shutdown. A client that just
// connected or got a response may have a request in transit, so it is checked again later.
func (c *clientConn) mayCloseIdle() bool {
	if !c.draining() || c.phase != phaseIdle {
		return false
	}
	since := c.deadline.Load() - c.proxy.cfg.IdleTimeout.Milliseconds()
	now := c.proxy.clients.now.Load()
	// The sweep's clock stops while the process is stalled and then jumps. The kernel's does not.
	left := c.proxy.shutdownGrace().Milliseconds() - min(now-since, c.millisSinceLastSend())
	if left <= 0 {
		return true
	}
	c.recheckAt.Store(now + left)
	return false
}

// handshakeRetryFunc returns a function that reports whether to continue a TLS handshake after an
// interrupted read. During shutdown, a client gets two grace periods for each step, so that an
// active client completes the handshake and a silent one does not delay the shutdown.
func (c *clientConn) handshakeRetryFunc() func() bool {
	var first time.Time
	return func() bool {
		if c.timedOut() {
			return false
		}
		if first.IsZero() {
			first = time.Now()
		}
		c.clearInterrupt()
		c.scheduleRecheck()
		silentMillis := min(time.Since(first).Milliseconds(), c.millisSinceLastSend())
		return silentMillis < 2*c.proxy.shutdownGrace().Milliseconds() || c.hasPendingInput()
	}
}

// millisSinceLastSend returns the time since data was last sent to the client, or since it
// connected.
func (c *clientConn) millisSinceLastSend() int64 {
	info, ok := tcpInfo(c.sock)
	if !ok {
		return math.MaxInt64
	}
	return int64(info.Last_data_sent)
}

// TakenOver is the cancellation cause for a shutdown that clients should not notice, because
// another process now serves the same ports. In-flight requests continue until Until is done.
type TakenOver struct{ Until context.Context }

func (TakenOver) Error() string { return "another process has taken over" }

// AddServed adds requests that another process of this node served for a service, so that they are
// included in this proxy's reports.
func (p *Proxy) AddServed(service string, n uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if t := p.turns[service]; t != nil {
		t.AddServed(n)
	}
}

// Follow is like SetTable, for a table from the process that has taken over. That table omits the
// TLS material because it contains private keys, so this proxy keeps its own.
func (p *Proxy) Follow(t Table) {
	if r := p.routing.Load(); r != nil {
		t.TLS = r.table.TLS
	}
	p.SetTable(t)
}
