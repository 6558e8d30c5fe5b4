package control

import (
	"testing"
	"time"
)

func TestNewContainerIsAskedOftenAtFirst(t *testing.T) {
	var w watch
	began := time.Now()
	for now := began; now.Sub(began) < 2*time.Second; now = w.next {
		w.take(&Unhealthy{Reason: "refused"}, now, now.Add(time.Second), true, true)
		age, pause := now.Sub(began), w.next.Sub(now)
		if age < 100*time.Millisecond && pause > quickProbe/2 || age > time.Second && pause != quickProbe {
			t.Fatalf("%v after its start it is asked again in %v", age, pause)
		}
	}
}
