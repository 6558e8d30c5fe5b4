package agent

import (
	"sync"
	"time"
)

// Clock makes the stamps of commands: the newest stamp applied plus the time
// since, measured by the monotonic clock. A jump of the machine's clock or a
// change of leader neither stretches nor shortens the window of requests.
//
// Only before the first entry of this life of the cluster (nobody else kept the
// time while all were down) does the machine's clock move it, and only forward.
type Clock struct {
	mu        sync.Mutex
	timestamp int64 // ms since the Unix epoch
	since     time.Time
	live      bool
}

func newClock(now time.Time) *Clock { return &Clock{timestamp: now.UnixMilli(), since: now} }

// observe takes the stamp of an applied entry, or the time that the leader tells; live is false
// while the entries of an earlier life are replayed.
func (c *Clock) observe(stamp int64, live bool, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !live && !c.live {
		if at := c.timestampAt(now); stamp > at {
			c.timestamp, c.since = stamp, now
		}
		return
	}
	// The first live entry sets the time. After it a stamp only ever moves the clock
	// forward: it is as old as its commit took, and to go back by that much with each
	// entry would slow the cluster's time down.
	if !c.live || stamp > c.timestampAt(now) {
		c.timestamp, c.since, c.live = stamp, now, true
	}
}

// Now returns the stamp for a command proposed at this moment.
func (c *Clock) Now() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.timestampAt(time.Now())
}

func (c *Clock) timestampAt(now time.Time) int64 {
	return c.timestamp + now.Sub(c.since).Milliseconds()
}
