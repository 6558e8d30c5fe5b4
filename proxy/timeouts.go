package proxy

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// The time limits of connections are kept by one loop that looks at all of them now and
// then: a limit set is one store, where a timer for each phase of each request would
// cost more than the rest of the proxy.

const (
	// sweepInterval is how exact the limits are.
	sweepInterval = 50 * time.Millisecond
	// idleSweepInterval is between two sweeps while there is no client: what is left to do is done
	// once a second.
	idleSweepInterval = time.Second
)

// overdue stands in due when the time is over.
const overdue = -1

// connTimer is the time limit of what a client's connection is at.
type connTimer struct {
	phase         connPhase     // its goroutine's
	deadline      atomic.Int64  // ms on the registry's clock; 0: no limit
	recheckAt     atomic.Int64  // ms at which the connection reads once more; 0: never
	silentSince   atomic.Int64  // ms since which its row is silent and the client is asked for; 0: it is not; or taking
	probedSince   int64         // the quiet of which next is; the sweep's, as next is
	nextProbe     int64         // ms at which the client is asked for next
	ackedDeadline int64         // the due before which acked was read; the sweep's too
	acked         int64         // bytes that the client's machine had acknowledged then
	clientGone    atomic.Bool   // the client was found to have gone
	detached      atomic.Bool   // net/http has it
	mu            sync.Mutex    // held while deadlines are set from outside
	aborted       bool          // the node ends: no limit is lifted any more; guarded by mu
	upstreamConn  *upstreamConn // that is waited for too; guarded by mu
}

type connPhase uint8

const (
	phaseIdle connPhase = iota
	phaseHeader
	phaseForwarding
)

// setTimeout gives what begins now d to end; 0 is for ever. It is for the goroutine of the
// connection, or that of its request's body. It returns false where the time is over.
func (c *clientConn) setTimeout(d time.Duration) bool {
	due := int64(0)
	if d > 0 {
		due = c.proxy.clients.now.Load() + d.Milliseconds() + 1
	}
	for {
		old := c.deadline.Load()
		if old == overdue {
			return false // what is over stays over
		}
		if c.deadline.CompareAndSwap(old, due) {
			return true
		}
	}
}

// timedOut says whether the time is over.
func (c *clientConn) timedOut() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.deadline.Load() == overdue
}

// scheduleRecheck makes a connection that reads within the poller's wait read once more if
// nothing comes: an end of the stream that came together with the last bytes raised no
// event of its own. So does every connection while the node ends.
func (c *clientConn) scheduleRecheck() {
	if c.raw != nil || c.draining() {
		c.recheckAt.Store(c.proxy.clients.now.Load() + sweepInterval.Milliseconds())
	}
}

// clearTimeout lifts the limit, also when it is over: the last answer is still to be written.
// When the node ends it is not lifted.
func (c *clientConn) clearTimeout() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.aborted {
		return
	}
	c.deadline.Store(0)
	c.recheckAt.Store(0)
	c.silentSince.Store(0)
	c.conn.SetDeadline(time.Time{}) // fails on a closed connection, as what follows will
}

// clearInterrupt goes on after an interruption that was not the end of the time.
func (c *clientConn) clearInterrupt() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.deadline.Load() != overdue {
		c.conn.SetDeadline(time.Time{}) // as in untimed
	}
}

// attachUpstream makes the row's connection end with the client's time; nil lets it go, and
// says whether it is untouched.
func (c *clientConn) attachUpstream(rc *upstreamConn) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.upstreamConn = rc
	timedOut := c.deadline.Load() == overdue
	if timedOut && rc != nil {
		rc.SetDeadline(longAgo) // fails on a closed connection only
	}
	return !timedOut && !c.clientGone.Load()
}

var longAgo = time.Unix(1, 0)

// checkTimeouts ends whatever the connection waits for if its time is over.
func (c *clientConn) checkTimeouts(now int64) {
	due := c.deadline.Load()
	if due > 0 && c.silentSince.Load() == writingToClient && c.extendIfReading(due, now) {
		return
	}
	if due > 0 && due <= now {
		c.mu.Lock()
		if c.deadline.CompareAndSwap(due, overdue) {
			c.conn.SetDeadline(longAgo) // fails on a closed connection only
			if c.upstreamConn != nil {
				c.upstreamConn.SetDeadline(longAgo)
			}
		}
		c.mu.Unlock()
		return
	}
	if recheckAt := c.recheckAt.Load(); recheckAt > 0 && recheckAt <= now {
		c.mu.Lock()
		if c.recheckAt.CompareAndSwap(recheckAt, 0) {
			c.conn.SetReadDeadline(longAgo) // fails on a closed connection only
		}
		c.mu.Unlock()
	}
	if silentSince := c.silentSince.Load(); silentSince > 0 {
		c.probeSockets(silentSince, now)
	}
}

// writingToClient stands in quiet while the client is to take what has come.
const writingToClient = -1

// extendIfReading gives a client more time that goes on taking an answer. The kernel lets more be written
// only when a third of its buffer is free, and a slow client may need minutes for that.
func (c *clientConn) extendIfReading(due, now int64) bool {
	half := c.proxy.cfg.BodyTimeout.Milliseconds() / 2
	switch {
	case due-now > half:
		return false
	case c.ackedDeadline != due:
		c.ackedDeadline, c.acked = due, c.ackedBytes()
		return false
	case now < due:
		return false
	}
	acked := c.ackedBytes()
	if acked <= c.acked+half*int64(c.proxy.cfg.MinBodyRate)/1000 {
		return false
	}
	if c.deadline.CompareAndSwap(due, now+half) {
		c.ackedDeadline, c.acked = now+half, acked
	}
	return true
}

// ackedBytes is how many bytes the client's machine has.
func (c *clientConn) ackedBytes() int64 {
	info, _ := tcpInfo(c.sock)
	return int64(info.Bytes_acked)
}

// A client is asked for soon after its row has fallen silent, and then after each eighth of
// the time that it has waited, at least once in maxProbeInterval.
const (
	minProbeInterval = 2 * sweepInterval
	maxProbeInterval = time.Second
)

// probeSockets ends the wait for a silent row if the client has gone: it would hold the row
// until its next word. One that has reset its connection has gone at once, one that has
// closed its side may still hear for a while. It also ends where the row's machine does not
// even acknowledge the request: another one may have it then.
func (c *clientConn) probeSockets(silentSince, now int64) {
	if c.probedSince != silentSince {
		c.probedSince, c.nextProbe = silentSince, silentSince+minProbeInterval.Milliseconds()
	}
	if now < c.nextProbe {
		return
	}
	waited := now - silentSince
	c.nextProbe = now + min(max(waited/8, minProbeInterval.Milliseconds()), maxProbeInterval.Milliseconds())
	closed, reset := c.peerState()
	gone := reset || closed && waited >= c.proxy.cfg.GoneAfter.Milliseconds()
	if !gone && waited < ackTimeout.Milliseconds() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.upstreamConn == nil || !gone && !c.upstreamConn.ackTimedOut() {
		return
	}
	if c.silentSince.CompareAndSwap(silentSince, 0) {
		c.clientGone.Store(gone)
		c.upstreamConn.unreachable.Store(!gone)
		c.upstreamConn.SetDeadline(longAgo) // fails on a closed connection only
	}
}

// startProbing has the client asked for while the row stays silent.
func (c *clientConn) startProbing() { c.silentSince.Store(max(1, c.proxy.clients.now.Load())) }

// peerState says whether the client has closed its side of the connection, or has reset it.
func (c *clientConn) peerState() (closed, reset bool) {
	info, _ := tcpInfo(c.sock)
	return info.State == unix.BPF_TCP_CLOSE_WAIT, info.State == unix.BPF_TCP_CLOSE
}

// interrupt makes the connection's goroutine look up from a wait for the client.
func (c *clientConn) interrupt() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.conn.SetReadDeadline(longAgo) // fails on a closed connection only
}

// connRegistry is the open connections of clients.
type connRegistry struct {
	start     time.Time
	now       atomic.Int64 // ms since began, at the last sweep
	stopping  atomic.Bool
	takenOver atomic.Bool   // set before stopping: there is no hurry
	idle      atomic.Bool   // no client was there at the last sweep, and now stands still
	wakeup    chan struct{} // 1-buffered: a client has come since
	shards    [16]registryShard
	next      atomic.Uint32
}

type registryShard struct {
	mu      sync.Mutex
	clients map[*clientConn]struct{}
}

type registryEntry struct{ shard *registryShard }

func (r *connRegistry) add(c *clientConn) {
	c.shard = &r.shards[r.next.Add(1)%uint32(len(r.shards))]
	c.shard.add(c)
	if !r.idle.Load() {
		return
	}
	r.now.Store(r.elapsedMillis()) // before the others see that it goes again
	if r.idle.CompareAndSwap(true, false) {
		select {
		case r.wakeup <- struct{}{}:
		default:
		}
	}
}

func (s *registryShard) add(c *clientConn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.clients == nil {
		s.clients = map[*clientConn]struct{}{}
	}
	s.clients[c] = struct{}{}
}

func (r *connRegistry) remove(c *clientConn) {
	c.shard.mu.Lock()
	defer c.shard.mu.Unlock()
	delete(c.shard.clients, c)
}

func (r *connRegistry) each(f func(*clientConn)) {
	for i := range r.shards {
		s := &r.shards[i]
		s.mu.Lock()
		for c := range s.clients {
			f(c)
		}
		s.mu.Unlock()
	}
}

func (r *connRegistry) elapsedMillis() int64 { return time.Since(r.start).Milliseconds() }

// nextSweepInterval is the time until the next sweep. It says that the clock rests before it looks for
// clients, and add looks for that after it has added one: so one of both sees the other.
func (r *connRegistry) nextSweepInterval() time.Duration {
	r.idle.Store(true)
	hasClients := false
	r.each(func(*clientConn) { hasClients = true })
	if !hasClients {
		return idleSweepInterval
	}
	r.idle.Store(false)
	return sweepInterval
}

func (c *clientConn) draining() bool { return c.proxy.clients.stopping.Load() }

// sweep keeps the clock and the limits until ctx ends.
func (r *connRegistry) sweep(ctx context.Context, p *Proxy) {
	tick := time.NewTicker(sweepInterval)
	defer tick.Stop()
	var probes sync.WaitGroup
	defer probes.Wait()
	interval, next, nextThrottleCheck, responses := sweepInterval, int64(0), int64(0), p.upstreamResponseCount()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-r.wakeup:
		}
		now := r.elapsedMillis()
		r.now.Store(now)
		if now >= next {
			next = now + 1000
			all := p.upstreamResponseCount()
			p.retryBudget.refill(all - responses)
			responses = all
			p.pipes.trim(now)
			p.expireIdle(now - upstreamIdleTimeout.Milliseconds())
		}
		if now >= nextThrottleCheck {
			nextThrottleCheck = now + throttleCheckInterval.Milliseconds()
			p.checkThrottles(ctx, &probes)
		}
		r.each(func(c *clientConn) { c.checkTimeouts(now) })
		if d := r.nextSweepInterval(); d != interval {
			interval = d
			tick.Reset(d)
		}
	}
}

// expireIdle closes connections to rows that were idle since before tick.
func (p *Proxy) expireIdle(tick int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, u := range p.pool {
		u.idle.expire(tick)
	}
}

// drain ends the connections that wait for a request and waits for the others until
// ctx ends; it says whether all have ended. open counts those too that are not in the
// registry yet; nothing is accepted any more.
func (r *connRegistry) drain(ctx context.Context, open *atomic.Int64) bool {
	r.stopping.Store(true)
	r.each(func(c *clientConn) {
		if !c.detached.Load() { // net/http lets its requests end by itself
			c.interrupt()
		}
	})
	tick := time.NewTicker(sweepInterval / 5)
	defer tick.Stop()
	for open.Load() > 0 {
		select {
		case <-ctx.Done():
			return false
		case <-tick.C:
		}
	}
	return true
}

// abortAll ends every connection: whatever its goroutine waits for fails at once. It closes
// none itself: a close waits for who reads within the poller's wait, and that may be
// waiting for a row.
func (r *connRegistry) abortAll() {
	r.each(func(c *clientConn) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.aborted = true
		c.deadline.Store(overdue)
		c.conn.SetDeadline(longAgo) // fails on a closed connection only, as do the others
		if c.upstreamConn != nil {
			c.upstreamConn.SetDeadline(longAgo)
		}
	})
}
