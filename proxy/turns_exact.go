package proxy

import (
	"context"
	"time"
)

// takeExact waits for a turn that is allocated for this request. Requests that arrive while a
// command is in flight share the next command. If too many are waiting, it falls back to a leased
// turn, as the returned Source shows.
func (t *turnAllocator) takeExact(ctx context.Context) (uint64, Source) {
	if t.localSince.Load() != 0 {
		t.requestLease()
		return t.local.Add(1) - 1, Local
	}

	result := make(chan uint64, 1)
	t.mu.Lock()
	if len(t.waiting) >= maxWaiting {
		t.mu.Unlock()
		return t.take(ctx, leasedTurns)
	}
	t.waiting = append(t.waiting, result)
	t.mu.Unlock()
	t.wakeRefiller()

	timeout := time.NewTimer(exactWaitTimeout)
	defer timeout.Stop()

	select {
	case turn, ok := <-result:
		if ok {
			t.exactCount.Add(1)
			return turn, Exact
		}
	case <-timeout.C:
		t.fallBackToLocal()
	case <-ctx.Done():
	}

	return t.local.Add(1) - 1, Local
}

// takeWaiters removes and returns all requests that are waiting for exact turns.
func (t *turnAllocator) takeWaiters() []chan uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	w := t.waiting
	t.waiting = nil
	return w
}
