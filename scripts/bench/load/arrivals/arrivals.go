// Package arrivals generates the times at which an open-loop client sends. The same seed gives the same times.
package arrivals

import (
	"context"
	"math/rand/v2"
	"time"
)

// Config describes a Process.
type Config struct {
	Seed          uint64
	Rate          float64       // mean visits per second between bursts
	Burst         float64       // multiplies the rate during a burst; zero means no bursts
	BurstLength   time.Duration // mean
	BurstInterval time.Duration // mean
}

// Process generates visit times: a Poisson process whose rate is multiplied during a burst.
// Bursts start and end at random times with the configured means.
type Process struct {
	c        Config
	rand     *rand.Rand
	at       time.Duration // time of the last visit
	bursting bool
	until    time.Duration // end of the current burst or pause
}

// New returns a process at time zero.
func New(c Config) *Process {
	p := &Process{c: c, rand: rand.New(rand.NewPCG(c.Seed, 1))}
	p.until = p.exp(c.BurstInterval)
	return p
}

func (p *Process) exp(mean time.Duration) time.Duration {
	return time.Duration(p.rand.ExpFloat64() * float64(mean))
}

// Next returns the time of the next visit, relative to the start. The exponential distribution is
// memoryless, so a time that crosses the start or end of a burst is redrawn from that point.
func (p *Process) Next() time.Duration {
	for {
		rate := p.c.Rate
		if p.bursting {
			rate *= p.c.Burst
		}
		at := p.at + p.exp(time.Duration(float64(time.Second)/rate))
		if p.c.Burst == 0 || at <= p.until {
			p.at = at
			return at
		}
		p.at = p.until
		p.bursting = !p.bursting
		mean := p.c.BurstInterval
		if p.bursting {
			mean = p.c.BurstLength
		}
		p.until += p.exp(mean)
	}
}

// SleepUntil waits until start+at. It returns false if ctx is done first.
func SleepUntil(ctx context.Context, start time.Time, at time.Duration) bool {
	d := time.Until(start.Add(at))
	if d <= 0 {
		return ctx.Err() == nil
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-t.C:
		return true
	}
}
