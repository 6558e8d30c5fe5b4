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
	// restInterval is between two sweeps while there is no client: what is left to do is done
	// once a second.
	restInterval = time.Second
)

// overdue stands in due when the time is over.
const overdue = -1

// clock is the time limit of what a client's connection is at.
type clock struct {
	phase phase        // its goroutine's
	due   atomic.Int64 // ms on the registry's clock; 0: no limit
	look  atomic.Int64 // ms at which the connection reads once more; 0: never
	quiet atomic.Int64 // ms since which its row is silent and the client is asked for; 0: it is not; or taking
	asked int64        // the quiet of which next is; the sweep's, as next is
	next  int64        // ms at which the client is asked for next
	seen  int64        // the due before which acked was read; the sweep's too
	acked int64        // bytes that the client's machine had acknowledged then
	left  atomic.Bool  // the client was found to have gone
	away  atomic.Bool  // net/http has it
	mu    sync.Mutex   // held while deadlines are set from outside
	dead  bool         // the node ends: no limit is lifted any more; guarded by mu
	row   *rowConn     // that is waited for too; guarded by mu
}

type phase uint8

const (
	phaseIdle phase = iota
	phaseHead
	phaseRow
)

// limit gives what begins now d to end; 0 is for ever. It is for the goroutine of the
// connection, or that of its request's body. It returns false where the time is over.
func (c *client) limit(d time.Duration) bool {
	due := int64(0)
	if d > 0 {
		due = c.proxy.clients.now.Load() + d.Milliseconds() + 1
	}
	for {
		old := c.due.Load()
		if old == overdue {
			return false // what is over stays over
		}
		if c.due.CompareAndSwap(old, due) {
			return true
		}
	}
}

// over says whether the time is over.
func (c *client) over() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.due.Load() == overdue
}

// lookSoon makes a connection that reads within the poller's wait read once more if
// nothing comes: an end of the stream that came together with the last bytes raised no
// event of its own. So does every connection while the node ends.
func (c *client) lookSoon() {
	if c.raw != nil || c.draining() {
		c.look.Store(c.proxy.clients.now.Load() + sweepInterval.Milliseconds())
	}
}

// untimed lifts the limit, also when it is over: the last answer is still to be written.
// When the node ends it is not lifted.
func (c *client) untimed() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.dead {
		return
	}
	c.due.Store(0)
	c.look.Store(0)
	c.quiet.Store(0)
	c.conn.SetDeadline(time.Time{}) // fails on a closed connection, as what follows will
}

// lookAgain goes on after an interruption that was not the end of the time.
func (c *client) lookAgain() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.due.Load() != overdue {
		c.conn.SetDeadline(time.Time{}) // as in untimed
	}
}

// waitFor makes the row's connection end with the client's time; nil lets it go, and
// says whether it is untouched.
func (c *client) waitFor(rc *rowConn) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.row = rc
	over := c.due.Load() == overdue
	if over && rc != nil {
		rc.SetDeadline(longAgo) // fails on a closed connection only
	}
	return !over && !c.left.Load()
}

var longAgo = time.Unix(1, 0)

// expire ends whatever the connection waits for if its time is over.
func (c *client) expire(now int64) {
	due := c.due.Load()
	if due > 0 && c.quiet.Load() == taking && c.takes(due, now) {
		return
	}
	if due > 0 && due <= now {
		c.mu.Lock()
		if c.due.CompareAndSwap(due, overdue) {
			c.conn.SetDeadline(longAgo) // fails on a closed connection only
			if c.row != nil {
				c.row.SetDeadline(longAgo)
			}
		}
		c.mu.Unlock()
		return
	}
	if look := c.look.Load(); look > 0 && look <= now {
		c.mu.Lock()
		if c.look.CompareAndSwap(look, 0) {
			c.conn.SetReadDeadline(longAgo) // fails on a closed connection only
		}
		c.mu.Unlock()
	}
	if quiet := c.quiet.Load(); quiet > 0 {
		c.askFor(quiet, now)
	}
}

// taking stands in quiet while the client is to take what has come.
const taking = -1

// takes gives a client more time that goes on taking an answer. The kernel lets more be written
// only when a third of its buffer is free, and a slow client may need minutes for that.
func (c *client) takes(due, now int64) bool {
	half := c.proxy.cfg.BodyTimeout.Milliseconds() / 2
	switch {
	case due-now > half:
		return false
	case c.seen != due:
		c.seen, c.acked = due, c.acknowledged()
		return false
	case now < due:
		return false
	}
	acked := c.acknowledged()
	if acked <= c.acked+half*int64(c.proxy.cfg.MinBodyRate)/1000 {
		return false
	}
	if c.due.CompareAndSwap(due, now+half) {
		c.seen, c.acked = now+half, acked
	}
	return true
}

// acknowledged is how many bytes the client's machine has.
func (c *client) acknowledged() int64 {
	info, _ := tcpInfo(c.sock)
	return int64(info.Bytes_acked)
}

// A client is asked for soon after its row has fallen silent, and then after each eighth of
// the time that it has waited, at least once in askAgain.
const (
	askFirst = 2 * sweepInterval
	askAgain = time.Second
)

// askFor ends the wait for a silent row if the client has gone: it would hold the row
// until its next word. One that has reset its connection has gone at once, one that has
// closed its side may still hear for a while. It also ends where the row's machine does not
// even acknowledge the request: another one may have it then.
func (c *client) askFor(quiet, now int64) {
	if c.asked != quiet {
		c.asked, c.next = quiet, quiet+askFirst.Milliseconds()
	}
	if now < c.next {
		return
	}
	waited := now - quiet
	c.next = now + min(max(waited/8, askFirst.Milliseconds()), askAgain.Milliseconds())
	closed, reset := c.gone()
	left := reset || closed && waited >= c.proxy.cfg.GoneAfter.Milliseconds()
	if !left && waited < unheardAfter.Milliseconds() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.row == nil || !left && !c.row.unheard() {
		return
	}
	if c.quiet.CompareAndSwap(quiet, 0) {
		c.left.Store(left)
		c.row.lost.Store(!left)
		c.row.SetDeadline(longAgo) // fails on a closed connection only
	}
}

// askSoon has the client asked for while the row stays silent.
func (c *client) askSoon() { c.quiet.Store(max(1, c.proxy.clients.now.Load())) }

// gone says whether the client has closed its side of the connection, or has reset it.
func (c *client) gone() (closed, reset bool) {
	info, _ := tcpInfo(c.sock)
	return info.State == unix.BPF_TCP_CLOSE_WAIT, info.State == unix.BPF_TCP_CLOSE
}

// interrupt makes the connection's goroutine look up from a wait for the client.
func (c *client) interrupt() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.conn.SetReadDeadline(longAgo) // fails on a closed connection only
}

// registry is the open connections of clients.
type registry struct {
	began    time.Time
	now      atomic.Int64 // ms since began, at the last sweep
	stopping atomic.Bool
	calm     atomic.Bool   // set before stopping: there is no hurry
	resting  atomic.Bool   // no client was there at the last sweep, and now stands still
	woken    chan struct{} // 1-buffered: a client has come since
	shards   [16]shard
	next     atomic.Uint32
}

type shard struct {
	mu      sync.Mutex
	clients map[*client]struct{}
}

type place struct{ shard *shard }

func (r *registry) add(c *client) {
	c.shard = &r.shards[r.next.Add(1)%uint32(len(r.shards))]
	c.shard.add(c)
	if !r.resting.Load() {
		return
	}
	r.now.Store(r.clock()) // before the others see that it goes again
	if r.resting.CompareAndSwap(true, false) {
		select {
		case r.woken <- struct{}{}:
		default:
		}
	}
}

func (s *shard) add(c *client) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.clients == nil {
		s.clients = map[*client]struct{}{}
	}
	s.clients[c] = struct{}{}
}

func (r *registry) remove(c *client) {
	c.shard.mu.Lock()
	defer c.shard.mu.Unlock()
	delete(c.shard.clients, c)
}

func (r *registry) each(f func(*client)) {
	for i := range r.shards {
		s := &r.shards[i]
		s.mu.Lock()
		for c := range s.clients {
			f(c)
		}
		s.mu.Unlock()
	}
}

func (r *registry) clock() int64 { return time.Since(r.began).Milliseconds() }

// pause is the time until the next sweep. It says that the clock rests before it looks for
// clients, and add looks for that after it has added one: so one of both sees the other.
func (r *registry) pause() time.Duration {
	r.resting.Store(true)
	some := false
	r.each(func(*client) { some = true })
	if !some {
		return restInterval
	}
	r.resting.Store(false)
	return sweepInterval
}

func (c *client) draining() bool { return c.proxy.clients.stopping.Load() }

// sweep keeps the clock and the limits until ctx ends.
func (r *registry) sweep(ctx context.Context, p *Proxy) {
	tick := time.NewTicker(sweepInterval)
	defer tick.Stop()
	var asking sync.WaitGroup
	defer asking.Wait()
	pause, next, look, answered := sweepInterval, int64(0), int64(0), p.answered()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-r.woken:
		}
		now := r.clock()
		r.now.Store(now)
		if now >= next {
			next = now + 1000
			all := p.answered()
			p.budget.fill(all - answered)
			answered = all
			p.pipes.trim(now)
			p.expireIdle(now - idleRowTimeout.Milliseconds())
		}
		if now >= look {
			look = now + pileInterval.Milliseconds()
			p.lookAtRows(ctx, &asking)
		}
		r.each(func(c *client) { c.expire(now) })
		if d := r.pause(); d != pause {
			pause = d
			tick.Reset(d)
		}
	}
}

// expireIdle closes connections to rows that were idle since before tick.
func (p *Proxy) expireIdle(tick int64) {
	p.setting.Lock()
	defer p.setting.Unlock()
	for _, u := range p.pool {
		u.idle.expire(tick)
	}
}

// drain ends the connections that wait for a request and waits for the others until
// ctx ends; it says whether all have ended. open counts those too that are not in the
// registry yet; nothing is accepted any more.
func (r *registry) drain(ctx context.Context, open *atomic.Int64) bool {
	r.stopping.Store(true)
	r.each(func(c *client) {
		if !c.away.Load() { // net/http lets its requests end by itself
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

// cut ends every connection: whatever its goroutine waits for fails at once. It closes
// none itself: a close waits for who reads within the poller's wait, and that may be
// waiting for a row.
func (r *registry) cut() {
	r.each(func(c *client) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.dead = true
		c.due.Store(overdue)
		c.conn.SetDeadline(longAgo) // fails on a closed connection only, as do the others
		if c.row != nil {
			c.row.SetDeadline(longAgo)
		}
	})
}
