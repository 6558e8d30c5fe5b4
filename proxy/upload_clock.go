package proxy

import (
	"sync"
	"time"
)

// uploadClock measures how long a request waits for its client's body, which is not the service's
// time. A nil clock stands for a request that arrived whole.
type uploadClock struct {
	mu          sync.Mutex
	total       time.Duration
	readStarted time.Time // zero between reads
	ended       time.Time // zero until the body is complete
}

func (c *uploadClock) beginRead() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.readStarted = time.Now()
}

func (c *uploadClock) endRead() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.readStarted.IsZero() {
		c.total += time.Since(c.readStarted)
		c.readStarted = time.Time{}
	}
}

func (c *uploadClock) endBody() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ended = time.Now()
}

// waited includes the current read, because a row may respond before the body has ended.
func (c *uploadClock) waited() time.Duration {
	if c == nil {
		return 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.readStarted.IsZero() {
		return c.total
	}
	return c.total + time.Since(c.readStarted)
}

// bodyEndedAt returns when the client had sent its whole request, and false if it has not.
func (rs *requestState) bodyEndedAt() (time.Time, bool) {
	c := rs.upload
	if c == nil {
		return rs.start, true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ended, !c.ended.IsZero()
}

// minUploadStall is below the time after which servers close the connection of a slow client.
const minUploadStall = 500 * time.Millisecond

// isUploadStalled reports whether the request has spent most of its time waiting for a body that is
// still incomplete. A row that closes the connection then is not at fault.
func (rs *requestState) isUploadStalled() bool {
	if _, complete := rs.bodyEndedAt(); complete {
		return false
	}
	return rs.upload.waited() >= max(minUploadStall, time.Since(rs.start)/2)
}
