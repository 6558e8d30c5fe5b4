package turns

import (
	"context"
	"time"
)

// takeExact waits for a turn that is allocated for this request. Requests that arrive while a
// command is in flight share the next command. If too many are waiting, it falls back to a leased
// turn, as the returned Source shows.
func (a *Allocator) takeExact(ctx context.Context) (uint64, Source) {
	if a.localSince.Load() != 0 {
		a.requestLease()
		return a.local.Add(1) - 1, Local
	}

	result := make(chan uint64, 1)
	a.mu.Lock()
	if len(a.waiting) >= maxWaiting {
		a.mu.Unlock()
		return a.Take(ctx, LeasedMode)
	}
	a.waiting = append(a.waiting, result)
	a.mu.Unlock()
	a.wakeRefiller()

	timeout := time.NewTimer(exactWaitTimeout)
	defer timeout.Stop()

	select {
	case turn, ok := <-result:
		if ok {
			a.exactCount.Add(1)
			return turn, Exact
		}
	case <-timeout.C:
		a.fallBackToLocal()
	case <-ctx.Done():
	}

	return a.local.Add(1) - 1, Local
}

// takeWaiters removes and returns all requests that are waiting for exact turns.
func (a *Allocator) takeWaiters() []chan uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	w := a.waiting
	a.waiting = nil
	return w
}
