package control

import (
	"testing"
	"time"
)

func TestStartingContainerIsProbedOften(t *testing.T) {
	var w rowWatch
	began := time.Now()
	for now := began; now.Sub(began) < 2*time.Second; now = w.next {
		w.recordProbe(&Unhealthy{Reason: "refused"}, now, now.Add(time.Second), true, true)
		age, pause := now.Sub(began), w.next.Sub(now)
		if age < 100*time.Millisecond && pause > fastProbeInterval/2 || age > time.Second && pause != fastProbeInterval {
			t.Fatalf("at age %v, the next probe is in %v", age, pause)
		}
	}
}
