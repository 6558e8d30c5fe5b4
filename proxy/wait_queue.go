package proxy

import (
	"context"
	"sync/atomic"
	"time"
)

// waitQueue holds a service's requests while all of its rows are full.
type waitQueue struct {
	capacity int64 // maximum number of waiters
	waiting  atomic.Int64
	planned  atomic.Int64 // waiters for an Expected service, which has no rows
	wakeups  chan int     // each value signals free capacity, and is the number of waiters that may pass the signal on

	throttledAt atomic.Pointer[time.Time]
}

func newWaitQueue(capacity int) *waitQueue {
	return &waitQueue{capacity: int64(capacity), wakeups: make(chan int, capacity)}
}

// Waiters also poll every queuePollInterval, which limits the cost of a lost wakeup. The interval
// grows by that amount for every waitersPerPollStep waiters, because one of them is enough to find
// free capacity.
const (
	queuePollInterval  = 20 * time.Millisecond
	waitersPerPollStep = 64
)

// notifyRelease is called after a request has released a row.
func (q *waitQueue) notifyRelease() {
	if n := q.waiting.Load(); n > 0 {
		q.signal(int(n))
	}
}

func (q *waitQueue) signal(n int) {
	select {
	case q.wakeups <- n:
	default: // there is already a wakeup for every possible waiter
	}
}

// wait blocks until tryClaim succeeds. It calls tryClaim immediately, after each finished request,
// and on each table change. It fails if the queue is full or the timeout expires. If this request
// cannot use the free capacity because it has already tried that row, the wakeup is passed on.
func (q *waitQueue) wait(ctx context.Context, timeout time.Duration, changed func() <-chan struct{}, tryClaim func() bool) error {
	return q.waitAmong(ctx, q.capacity, timeout, changed, tryClaim)
}

// waitAmong is wait with another limit for the number of waiters.
func (q *waitQueue) waitAmong(ctx context.Context, limit int64, timeout time.Duration, changed func() <-chan struct{}, tryClaim func() bool) error {
	defer q.waiting.Add(-1)
	waiting := q.waiting.Add(1)
	if waiting > limit {
		return errQueueFull
	}

	t := time.NewTimer(timeout)
	defer t.Stop()
	tick := time.NewTicker(queuePollInterval * time.Duration(1+waiting/waitersPerPollStep))
	defer tick.Stop()

	for {
		tableChanged := changed()
		if tryClaim() {
			return nil
		}

		select {
		case n := <-q.wakeups:
			if tryClaim() {
				return nil
			}
			if n > 1 { // the capacity is unusable or already taken, so wake the next waiter
				q.signal(n - 1)
			}
		case <-tableChanged:
		case <-tick.C:
		case <-t.C:
			return errBusy
		case <-ctx.Done():
			return errBusy
		}
	}
}
