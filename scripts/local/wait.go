package local

import (
	"testing"
	"time"
)

// waitTimeout is how long a condition may take on a machine with much else to do.
const waitTimeout = time.Minute

// Until waits for a condition; the test ends when it does not come true.
func Until(t testing.TB, what string, condition func() bool) {
	t.Helper()
	deadline := time.After(waitTimeout)
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for !condition() {
		select {
		case <-deadline:
			t.Fatalf("not within %v: %s", waitTimeout, what)
		case <-tick.C:
		}
	}
}
