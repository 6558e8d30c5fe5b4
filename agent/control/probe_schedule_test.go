package control

import (
	"testing"
	"time"

	"orch/agent/control/health"
)

func TestStartingContainerIsProbedOften(t *testing.T) {
	history := health.History{Verdict: health.Refused}
	for age, pause := time.Duration(0), time.Duration(0); age < 600*time.Millisecond; age += pause {
		history.Failures++
		pause = startProbeDelay(testSpec(1), history, age, time.Second)
		if (age < 100*time.Millisecond && pause > fastProbeInterval/2) || (age > 500*time.Millisecond && pause != fastProbeInterval) {
			t.Fatalf("at age %v, the next probe is in %v", age, pause)
		}
	}
}
