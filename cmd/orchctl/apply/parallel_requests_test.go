package apply

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/api"
)

func TestRequestsRunInParallelWithinTheLimit(t *testing.T) {
	turns := map[string]time.Duration{"/run/orchd.sock": 3, "127.0.0.1:7480": 3 * api.MaxParallelRequests}
	for addr, want := range turns {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			err := requestEach(api.NewClient(addr, nil), 3*api.MaxParallelRequests, func(int) error {
				time.Sleep(time.Second)
				return nil
			})
			if took := time.Since(start); err != nil || took != want*time.Second {
				t.Errorf("%s: took %s with error %v, want %d turns of a second", addr, took, err, want)
			}
		})
	}
}

func TestFailedRequestStopsTheRestAndTheFirstErrorWins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var started atomic.Int64
		err := requestEach(api.NewClient("/run/orchd.sock", nil), 100, func(i int) error {
			started.Add(1)
			time.Sleep(time.Duration(100-i) * time.Second) // the first one ends last
			return fmt.Errorf("request %d", i)
		})
		if err == nil || err.Error() != "request 0" || started.Load() != api.MaxParallelRequests {
			t.Errorf("error = %v after %d requests, want that of request 0 after one turn", err, started.Load())
		}
	})
}
