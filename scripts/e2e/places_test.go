package e2e

import (
	"testing"
	"time"
)

// More clusters at work than these starve each other on two cores. Tests that mostly wait have a
// place of their own: with -parallel alone, which knows no order, they idle in the others' places
// or are left for last.
var (
	working = make(chan struct{}, 3)
	waiting = make(chan struct{}, 1)
)

// works has a test run beside others.
func works(t *testing.T) {
	t.Helper()
	takePlace(t, working)
}

// mostlyWaits is works for a test that spends its time waiting for a timer of the product.
func mostlyWaits(t *testing.T) {
	t.Helper()
	takePlace(t, waiting)
}

func takePlace(t *testing.T, places chan struct{}) {
	t.Helper()
	t.Parallel()
	places <- struct{}{}
	began := time.Now()
	t.Cleanup(func() {
		t.Logf("took %.1f s once it had its place", time.Since(began).Seconds())
		<-places
	})
}
