package control

import (
	"testing"
	"time"
)

func TestStartingContainerIsProbedOften(t *testing.T) {
	var w rowWatch
	startedAt := time.Now()
	for now := startedAt; now.Sub(startedAt) < 2*time.Second; now = w.next {
		w.recordProbe(&Unhealthy{Reason: "refused"}, now, now.Add(time.Second), true, true)
		age, pause := now.Sub(startedAt), w.next.Sub(now)
		if age < 100*time.Millisecond && pause > fastProbeInterval/2 || age > time.Second && pause != fastProbeInterval {
			t.Fatalf("at age %v, the next probe is in %v", age, pause)
		}
	}
}
