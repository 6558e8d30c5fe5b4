package proxy

import (
	"math"
	"time"
)

// The end of a node waits a moment for clients that have no request in flight. That moment is the
// client's: the time for which the node itself is held up does not count.

// defaultLastCall is the default of Config.LastCall.
const defaultLastCall = 10 * sweepInterval

// handoverLastCall is the same where another process serves already, and nobody waits for the end: a
// client that is held up for longer than its way takes would lose its request.
const handoverLastCall = 3 * time.Second

func (p *Proxy) shutdownGrace() time.Duration {
	if p.clients.takenOver.Load() {
		return max(handoverLastCall, p.cfg.LastCall)
	}
	return p.cfg.LastCall
}

// mayCloseIdle says whether a connection that waits for a request may end because the node does.
// Who was answered, or accepted, just now has a request on its way perhaps, and is looked
// at again.
func (c *clientConn) mayCloseIdle() bool {
	if !c.draining() || c.phase != phaseIdle {
		return false
	}
	since := c.deadline.Load() - c.proxy.cfg.IdleTimeout.Milliseconds()
	now := c.proxy.clients.now.Load()
	// The sweep's clock stands still while the node is held up, and then leaps; the kernel's does not.
	left := c.proxy.shutdownGrace().Milliseconds() - min(now-since, c.millisSinceLastSend())
	if left <= 0 {
		return true
	}
	c.recheckAt.Store(now + left)
	return false
}

// handshakeRetryFunc returns what says whether a handshake goes on whose read was interrupted. At the end of
// the node a client has two last calls for each of its steps: who does its part gets a connection,
// who sends nothing does not keep the node.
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

// millisSinceLastSend is for how many ms nothing has been sent to the client, at most since it connected.
func (c *clientConn) millisSinceLastSend() int64 {
	info, ok := tcpInfo(c.sock)
	if !ok {
		return math.MaxInt64
	}
	return int64(info.Last_data_sent)
}
