package chaos

import (
	"testing"

	"orch/fsm"
)

// TestScalingCheckToleratesLateRequests: as many as got no answer may be counted after the end, and no more.
func TestScalingCheckToleratesLateRequests(t *testing.T) {
	for late, findings := range map[uint64]int{1: 0, 2: 1} {
		r := passingRecord(t) // one request has no answer
		sv := &r.FinalStates[0].State.Services[0]
		sv.Buckets = append(sv.Buckets, fsm.Bucket{Second: sv.Buckets[len(sv.Buckets)-1].Second + 7, Count: late})
		if got := checkScaling(r); len(got) != findings {
			t.Errorf("%d late: %q", late, got)
		}
	}
}
