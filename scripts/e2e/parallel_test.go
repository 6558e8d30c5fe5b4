package e2e

import (
	"testing"
	"time"
)

// More clusters at work than these starve each other on two cores. Tests that mostly wait have a
// place of their own: with -parallel alone, which knows no order, they idle in the others' places
// or are left for last.
var (
	busySlots = make(chan struct{}, 3)
	idleSlots = make(chan struct{}, 1)
)

// runParallel has a test run beside others.
func runParallel(t *testing.T) {
	t.Helper()
	acquireSlot(t, busySlots)
}

// runParallelIdle is works for a test that spends its time waiting for a timer of the product.
func runParallelIdle(t *testing.T) {
	t.Helper()
	acquireSlot(t, idleSlots)
}

func acquireSlot(t *testing.T, slots chan struct{}) {
	t.Helper()
	t.Parallel()
	slots <- struct{}{}
	began := time.Now()
	t.Cleanup(func() {
		t.Logf("took %.1f s once it had its place", time.Since(began).Seconds())
		<-slots
	})
}
