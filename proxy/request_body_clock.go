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
	silence     time.Duration // the part of total since the last byte
	bytes       int64
	readStarted time.Time // zero between reads
	ended       time.Time // zero until the body is complete
}

func (c *uploadClock) beginRead() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.readStarted = time.Now()
}

func (c *uploadClock) endRead(n int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.readStarted.IsZero() {
		wait := time.Since(c.readStarted)
		c.total += wait
		c.silence += wait
		c.readStarted = time.Time{}
	}
	if n > 0 {
		c.bytes += n
		c.silence = 0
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

// silentFor returns how long the client has been waited for since its last byte.
func (c *uploadClock) silentFor() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.readStarted.IsZero() {
		return c.silence
	}
	return c.silence + time.Since(c.readStarted)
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

const (
	// minUploadStall is below the time after which servers close the connection of a slow client.
	minUploadStall = 500 * time.Millisecond
	// minUploadRate, in bytes per second, is above the rates that servers demand.
	minUploadRate = 1024
)

// isUploadStalled reports whether the client has stopped sending its body, or sends almost nothing.
// A row that closes the connection then is not at fault. A gRPC stream may be idle at any time.
func (rs *requestState) isUploadStalled() bool {
	if _, complete := rs.bodyEndedAt(); complete || rs.isGRPC() {
		return false
	}
	c := rs.upload
	waited := c.waited()
	if waited < max(minUploadStall, time.Since(rs.start)/2) {
		return false
	}
	if c.silentFor() >= minUploadStall {
		return true
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	return float64(c.bytes) < minUploadRate*waited.Seconds()
}
