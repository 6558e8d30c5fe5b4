package chaos

import (
	"testing"

	"orch/fsm"
)

// After the clients have stopped, the cluster may count one late request for each that got no
// response.
func TestScalingCheckToleratesLateRequests(t *testing.T) {
	for late, findings := range map[uint64]int{1: 0, 2: 1} {
		r := passingRecord(t) // one request has no response
		sv := &r.FinalStates[0].State.Services[0]
		sv.Buckets = append(sv.Buckets, fsm.Bucket{Second: sv.Buckets[len(sv.Buckets)-1].Second + 7, Count: late})
		if got := checkScaling(r); len(got) != findings {
			t.Errorf("findings with %d late requests = %q", late, got)
		}
	}
}
