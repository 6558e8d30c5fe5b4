package turns

import "testing"

// TestExactQueueIsBounded checks that a request falls back to a leased turn if the queue is full.
func TestExactQueueIsBounded(t *testing.T) {
	turns := newTestAllocator(blockedCounter{})
	turns.spare.Store(&lease{end: 10, half: 5})
	turns.waiting = make([]chan uint64, maxWaiting)
	for want := range uint64(3) {
		if turn, source := turns.Take(t.Context(), ExactMode); turn != want || source != Leased {
			t.Errorf("request %d: take = %d, %s, want the next leased turn", want, turn, source)
		}
	}
	if n := len(turns.takeWaiters()); n != maxWaiting {
		t.Errorf("%d waiters, want maxWaiting", n)
	}
}
