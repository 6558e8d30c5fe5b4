// Package merge combines sequences that are each in order of time, such as the logs of several
// containers or nodes. It holds one item of each sequence in memory.
package merge

import (
	"cmp"
	"iter"
	"slices"
	"time"
)

// Source is one sequence.
type Source[T any] struct {
	// Start is not after its first item. The source is opened only when the merge has come that far, so
	// that thousands of consecutive files need few descriptors.
	Start time.Time
	Items iter.Seq[T]
}

type cursor[T any] struct {
	item  T
	at    time.Time
	order int
	next  func() (T, bool)
	stop  func()
}

// ByTime returns the items of all sources, oldest first. Items of one source keep their order.
func ByTime[T any](sources []Source[T], timeOf func(T) time.Time) iter.Seq[T] {
	return func(yield func(T) bool) {
		if len(sources) == 1 {
			sources[0].Items(yield)
			return
		}

		waiting := slices.Clone(sources)
		slices.SortStableFunc(waiting, func(a, b Source[T]) int { return a.Start.Compare(b.Start) })

		var open []*cursor[T] // newest first
		defer func() {
			for _, c := range open {
				c.stop()
			}
		}()

		advance := func(c *cursor[T]) {
			var ok bool
			if c.item, ok = c.next(); !ok {
				return
			}
			c.at = timeOf(c.item)
			i, _ := slices.BinarySearchFunc(open, c, func(a, b *cursor[T]) int { return cmp.Or(b.at.Compare(a.at), b.order-a.order) })
			open = slices.Insert(open, i, c)
		}

		for len(open)+len(waiting) > 0 {
			last := len(open) - 1
			if len(waiting) > 0 && (last < 0 || !waiting[0].Start.After(open[last].at)) {
				c := &cursor[T]{order: -len(waiting)}
				c.next, c.stop = iter.Pull(waiting[0].Items)
				waiting = waiting[1:]
				advance(c)
				continue
			}

			c := open[last]
			if !yield(c.item) {
				return
			}

			open = open[:last]
			advance(c)
		}
	}
}
