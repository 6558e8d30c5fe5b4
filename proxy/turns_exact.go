package proxy

import (
	"context"
	"time"
)

// takeExact waits for this request's own turn. Requests that come while a command is under
// way share the next one. A queue that is full falls back to leased turns, and says so.
func (t *turnAllocator) takeExact(ctx context.Context) (uint64, Source) {
	if t.localSince.Load() != 0 {
		t.requestLease()
		return t.local.Add(1) - 1, Local
	}
	result := make(chan uint64, 1)
	t.mu.Lock()
	if len(t.waiting) >= maxWaiting {
		t.mu.Unlock()
		return t.take(ctx, false)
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

// takeWaiters takes over all that wait for exact turns.
func (t *turnAllocator) takeWaiters() []chan uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	w := t.waiting
	t.waiting = nil
	return w
}
