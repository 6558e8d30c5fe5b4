package cluster

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestQuickChangesOfALargeClusterShareSignals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const large = 200
		var pacer signalPacer
		var signals atomic.Int64
		change := func(services, times int) {
			for range times {
				pacer.pace(services, func() { signals.Add(1) })
			}
		}
		want := func(what string, want int64) {
			t.Helper()
			synctest.Wait()
			if got := signals.Swap(0); got != want {
				t.Errorf("%s: got %d signals, want %d", what, got, want)
			}
		}

		change(pauseFrom-1, 100)
		want("a small cluster", 100)

		change(large, 100)
		want("a long series", signalBurst+1)
		time.Sleep(large * pausePerService)
		want("the end of the pause", 1)
		time.Sleep(time.Minute)
		want("a pause without changes", 0)

		change(large, signalBurst)
		want("a repair after a quiet time", signalBurst)
	})
}
