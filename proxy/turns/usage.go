package turns

import (
	"slices"
	"time"
)

// AddServed adds requests that count for autoscaling to the next report.
func (a *Allocator) AddServed(requests uint64) { a.served.Add(requests) }

// AddLoad adds to the next report how long requests were in flight, and how much CPU time the containers used.
// Both are in milliseconds.
func (a *Allocator) AddLoad(busy, worked uint64) {
	a.busy.Add(busy)
	a.worked.Add(worked)
}

// takeSample returns and resets the usage since the previous sample.
func (a *Allocator) takeSample() usageSample {
	return usageSample{time.Now(), a.served.Swap(0), a.busy.Swap(0), a.worked.Swap(0)}
}

func (a *Allocator) hasUnreported() bool {
	return a.served.Load() > 0 || a.busy.Load() > 0 || a.worked.Load() > 0
}

// usageSample is a service's usage around one point in time.
type usageSample struct {
	at                   time.Time
	served, busy, worked uint64
}

func (s *usageSample) add(more usageSample) {
	s.served += more.served
	s.busy += more.busy
	s.worked += more.worked
}

// usageBacklog holds the usage that could not be reported to a leader, one sample per second,
// oldest first. Reported as a single sum, it would look like a burst and trigger autoscaling.
type usageBacklog []usageSample

// maxBacklog is the most samples kept, each of which costs one command. It covers five scaling
// windows of the default length. Older usage is merged into the first sample.
const maxBacklog = 600

func (b *usageBacklog) push(sample usageSample) {
	samples := *b
	switch n := len(samples); {
	case sample == usageSample{at: sample.at}:
	case n > 0 && sample.at.Sub(samples[n-1].at) < reportInterval:
		samples[n-1].add(sample)
	case n == maxBacklog:
		samples[0].add(samples[1])
		*b = append(slices.Delete(samples, 1, 2), sample)
	default:
		*b = append(samples, sample)
	}
}

// pop removes and returns the newest sample, which autoscaling needs first.
func (b *usageBacklog) pop() (sample usageSample) {
	last := len(*b) - 1
	sample, *b = (*b)[last], (*b)[:last]
	return sample
}
