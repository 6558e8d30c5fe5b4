package health

import (
	"testing"
	"time"
)

func TestRestartDelay(t *testing.T) {
	for failures, want := range map[int]time.Duration{-1: 0, 0: 0, 1: time.Second, 2: 2 * time.Second,
		6: 32 * time.Second, 7: time.Minute, 1000: time.Minute} {
		if got := RestartDelay(failures, 0); got != want {
			t.Errorf("%d failures: %s, want %s", failures, got, want)
		}
		if got := RestartDelay(failures, 1); got != want*3/4 {
			t.Errorf("%d failures, full jitter: %s", failures, got)
		}
	}
}
