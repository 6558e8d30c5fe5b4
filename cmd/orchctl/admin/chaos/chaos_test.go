package chaos

import (
	"testing"
	"time"

	"orch/agent/api"
)

func TestChaosCausesAreRewordedForDisplay(t *testing.T) {
	for cause, want := range map[string]string{
		"by n1: answer 502 Bad Gateway": "on n1: status 502 Bad Gateway",
		"by n2: connection cut off":     "on n2: connection reset or closed",
		"by n2: dial tcp: no route":     "on n2: dial tcp: no route",
		"no answer in time":             "timed out",
	} {
		if got := describeCause(cause); got != want {
			t.Errorf("describeCause(%q) = %q, want %q", cause, got, want)
		}
	}
}

// Only failures outside the faulted node or container violate the guarantee.
func TestChaosCountsOnlyUnexpectedFailures(t *testing.T) {
	start := time.Now()
	at := func(s int) time.Time { return start.Add(time.Duration(s) * time.Second) }
	w := &recoveryWatcher{start: start, noticed: at(2), healthy: at(5)}
	p := &prober{results: []probeResult{
		{"n1", at(1), "connection refused"},
		{"n1", at(4), "connection refused"},
		{"n1", at(6), "connection refused"},
		{"n2", at(1), "answer 502 Bad Gateway"},
		{"n2", at(4), ""},
	}}
	for fault, want := range map[api.Fault]int{
		api.LeaderKilled:     2, // on n1 after it recovered, and on n2
		api.ContainerCrashed: 2, // those after the first two seconds
	} {
		result := chaosResult{ChaosTarget: api.ChaosTarget{Fault: fault, Node: "n1"}}
		if got := p.summarize(&result, w); got != want || result.Requests != 5 || result.Failed != 4 || result.Causes["by n1: connection refused"] != 3 {
			t.Errorf("%s: %d unexpected failures, want %d: %+v", fault, got, want, result)
		}
	}
}
