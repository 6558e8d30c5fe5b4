package cluster

import (
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
)

func TestWaitForAllNodesTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newStoppedMember(t, Config{}, fsm.NewStore())
		began := time.Now()
		n.Proposer.waitForAllNodes(t.Context(), func(*fsm.State) bool { return false })
		if took := time.Since(began); took != propagationTimeout {
			t.Errorf("waited %s, want %s", took, propagationTimeout)
		}
	})
}
