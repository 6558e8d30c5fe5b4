package cluster

import (
	"testing"
	"testing/synctest"

	"orch/fsm"
	"orch/fsm/appspec"
)

// The leader's newest entries may all be turns.
func TestWaitForSeesTurnEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := fsm.NewStore()
		applyCommand(t, s, 1, fsm.PutNode{Node: fsm.Node{ID: "n1", RaftAddr: "r1", APIAddr: "a1"}})
		applyCommand(t, s, 2, fsm.PutService{Spec: appspec.Spec{Name: "acts", Image: "acts"}.WithDefaults()})
		n := &Views{Store: s}
		index := s.View().Applied + 2
		done := make(chan error, 1)
		go func() {
			done <- n.WaitFor(t.Context(), func(v *fsm.State) bool { return v.Applied >= index })
		}()
		for i := index - 1; i <= index; i++ {
			synctest.Wait()
			applyCommand(t, s, i, fsm.TakeTurns{Service: "acts", Node: "n1", Epoch: 1, Count: 1, Seq: i})
		}
		synctest.Wait()
		select {
		case err := <-done:
			if err != nil {
				t.Error(err)
			}
		default:
			t.Error("WaitFor is still waiting")
			s.Poke()
		}
	})
}
