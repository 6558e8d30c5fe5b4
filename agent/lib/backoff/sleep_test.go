package backoff

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestForEndsWithTheDurationOrTheContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if slept := Sleep(ctx, time.Second); !slept || time.Since(start) != time.Second {
			t.Errorf("For(1s) = %t after %s, want true after 1s", slept, time.Since(start))
		}
		if slept := Sleep(ctx, time.Hour); slept || time.Since(start) != time.Minute {
			t.Errorf("For(1h) = %t after %s, want false at the deadline of 1m", slept, time.Since(start))
		}
	})
}
