package proxy

import (
	"math"
	"time"
)

// The end of a node waits a moment for clients that have no request in flight. That moment is the
// client's: the time for which the node itself is held up does not count.

// lastCall is the default of Config.LastCall.
const lastCall = 10 * sweepInterval

// calmCall is the same where another process serves already, and nobody waits for the end: a
// client that is held up for longer than its way takes would lose its request.
const calmCall = 3 * time.Second

func (p *Proxy) lastCall() time.Duration {
	if p.clients.calm.Load() {
		return max(calmCall, p.cfg.LastCall)
	}
	return p.cfg.LastCall
}

// mayGo says whether a connection that waits for a request may end because the node does.
// Who was answered, or accepted, just now has a request on its way perhaps, and is looked
// at again.
func (c *client) mayGo() bool {
	if !c.draining() || c.phase != phaseIdle {
		return false
	}
	since := c.due.Load() - c.proxy.cfg.IdleTimeout.Milliseconds()
	now := c.proxy.clients.now.Load()
	// The sweep's clock stands still while the node is held up, and then leaps; the kernel's does not.
	left := c.proxy.lastCall().Milliseconds() - min(now-since, c.unanswered())
	if left <= 0 {
		return true
	}
	c.look.Store(now + left)
	return false
}

// shakesOn returns what says whether a handshake goes on whose read was interrupted. At the end of
// the node a client has two last calls for each of its steps: who does its part gets a connection,
// who sends nothing does not keep the node.
func (c *client) shakesOn() func() bool {
	var first time.Time
	return func() bool {
		if c.over() {
			return false
		}
		if first.IsZero() {
			first = time.Now()
		}
		c.lookAgain()
		c.lookSoon()
		silent := min(time.Since(first).Milliseconds(), c.unanswered())
		return silent < 2*c.proxy.lastCall().Milliseconds() || c.came()
	}
}

// unanswered is for how many ms nothing has been sent to the client, at most since it connected.
func (c *client) unanswered() int64 {
	info, ok := tcpInfo(c.sock)
	if !ok {
		return math.MaxInt64
	}
	return int64(info.Last_data_sent)
}
