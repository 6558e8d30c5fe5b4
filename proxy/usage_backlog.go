package proxy

import (
	"slices"
	"time"
)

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

func (b *usageBacklog) push(t usageSample) {
	all := *b
	switch n := len(all); {
	case t == usageSample{at: t.at}:
	case n > 0 && t.at.Sub(all[n-1].at) < reportInterval:
		all[n-1].add(t)
	case n == maxBacklog:
		all[0].add(all[1])
		*b = append(slices.Delete(all, 1, 2), t)
	default:
		*b = append(all, t)
	}
}

// pop removes and returns the newest sample, which autoscaling needs first.
func (b *usageBacklog) pop() (t usageSample) {
	last := len(*b) - 1
	t, *b = (*b)[last], (*b)[:last]
	return t
}
