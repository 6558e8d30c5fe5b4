package proxy

import (
	"context"
	"sync/atomic"
	"time"
)

// waitQueue is where the requests of a service wait while all its rows are full.
type waitQueue struct {
	capacity    int64 // that may wait
	waiting atomic.Int64
	wakeups    chan int // a token: some row has room, and how many may pass the token on

	throttledAt atomic.Pointer[time.Time]
}

func newWaitQueue(capacity int) *waitQueue { return &waitQueue{capacity: int64(capacity), wakeups: make(chan int, capacity)} }

// queuePollInterval is how often who waits looks again without being told: a token that was
// lost costs this and no more. It is that much longer for each waitersPerPollStep who wait, since one
// of them is enough to find the room.
const (
	queuePollInterval = 20 * time.Millisecond
	waitersPerPollStep    = 64
)

// notifyRelease is called after a request has left a row.
func (l *waitQueue) notifyRelease() {
	if n := l.waiting.Load(); n > 0 {
		l.signal(int(n))
	}
}

func (l *waitQueue) signal(n int) {
	select {
	case l.wakeups <- n:
	default: // as many as may wait are there
	}
}

// wait waits until look succeeds: it is called at once, after every request that ends,
// and with every change of the table. It fails when the queue is full, or after timeout.
// Room that is of no use here, since the request has tried that row, is passed on.
func (l *waitQueue) wait(ctx context.Context, timeout time.Duration, changed func() <-chan struct{}, tryClaim func() bool) error {
	defer l.waiting.Add(-1)
	waiting := l.waiting.Add(1)
	if waiting > l.capacity {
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
		case n := <-l.wakeups:
			if tryClaim() {
				return nil
			}
			if n > 1 { // it is not for this one, or was gone: the next is told
				l.signal(n - 1)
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
