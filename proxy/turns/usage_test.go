package turns

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// outageCounter has no leader until from. It records the second to which each
// request is attributed.
type outageCounter struct {
	from     time.Time
	seconds  map[int64]uint64
	commands int
}

func (t *outageCounter) Take(_ context.Context, r TakeRequest) (uint64, error) {
	if time.Now().Before(t.from) {
		return 0, errors.New("no quorum")
	}
	t.seconds[time.Now().Add(-r.Ago).Unix()] += r.Served
	t.commands++
	return 0, nil
}

func TestUsageDuringOutageIsNotReportedAsBurst(t *testing.T) {
	for _, outage := range []time.Duration{30 * time.Second, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			source := &outageCounter{from: time.Now().Add(outage), seconds: map[int64]uint64{}}
			turns := newTestAllocator(source)
			go turns.Run(t.Context())
			sent := uint64(0)
			for ; time.Since(source.from) < 2*time.Second; sent++ {
				turns.AddServed(1)
				time.Sleep(100 * time.Millisecond)
			}
			turns.Stop()
			synctest.Wait()
			counted := uint64(0)
			for second, n := range source.seconds {
				counted += n
				if ago := time.Now().Unix() - second; ago < maxBacklog && n > 22 {
					t.Errorf("outage of %s: %d requests attributed to one second %d s ago, want about ten", outage, n, ago)
				}
			}
			if counted != sent || source.commands > maxBacklog+5 {
				t.Errorf("outage of %s: %d of %d requests were reported, in %d commands", outage, counted, sent, source.commands)
			}
		})
	}
}
