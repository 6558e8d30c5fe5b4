package testutil

import (
	"testing"
	"time"
)

// waitTimeout is generous, so that tests pass on a heavily loaded machine.
const waitTimeout = time.Minute

// WaitFor polls until condition returns true, and fails the test after waitTimeout.
func WaitFor(t testing.TB, what string, condition func() bool) {
	t.Helper()
	deadline := time.After(waitTimeout)
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for !condition() {
		select {
		case <-deadline:
			t.Fatalf("timed out after %v waiting for: %s", waitTimeout, what)
		case <-tick.C:
		}
	}
}
