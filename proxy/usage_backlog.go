package proxy

import (
	"slices"
	"time"
)

// usageSample is what was served around a moment.
type usageSample struct {
	at                   time.Time
	served, busy, worked uint64
}

func (t *usageSample) add(more usageSample) {
	t.served += more.served
	t.busy += more.busy
	t.worked += more.worked
}

// usageBacklog is what was served while no leader could be told, second by second, the oldest first.
// Told as one sum it would be a burst that never was, and containers would be started for it.
type usageBacklog []usageSample

// maxBacklog seconds are kept apart, and are a command each: five windows of the default length.
// What is older counts as of the first second.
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

// pop takes the newest, which scaling needs first.
func (b *usageBacklog) pop() (t usageSample) {
	last := len(*b) - 1
	t, *b = (*b)[last], (*b)[:last]
	return t
}
