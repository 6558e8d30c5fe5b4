package e2e

import (
	"testing"
	"time"
)

// More busy clusters than this starve each other on two cores. Tests that mostly wait have their
// own slot, because with -parallel alone they would either occupy the busy tests' slots or run
// last.
var (
	busySlots = make(chan struct{}, 3)
	idleSlots = make(chan struct{}, 1)
)

// runParallel runs a test in parallel with a limited number of others.
func runParallel(t *testing.T) {
	t.Helper()
	acquireSlot(t, busySlots)
}

// runParallelIdle is like runParallel, for a test that mostly waits for one of orch's timers.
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
		t.Logf("took %.1f s after getting a slot", time.Since(began).Seconds())
		<-slots
	})
}
