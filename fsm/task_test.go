package fsm

import (
	"errors"
	"testing"

	"orch/fsm/appspec"
)

// A task has one attempt at a time, on one node, and blocks its build until it succeeds.
func TestBeforeTaskBlocksBuildUntilItSucceeds(t *testing.T) {
	s := mustApply(t, twoNodeCluster(t), SetLevel{Level: NewestLevel, Seen: 1 << 20})
	spec := appspec.Spec{Name: "shop", Image: "shop:1", Before: []string{"migrate"}, Private: true}.WithDefaults()
	s = mustApply(t, s, PutService{Spec: spec})
	wantPending := func(want bool) {
		t.Helper()
		if sv, _ := s.Service("shop"); sv.NeedsBeforeTask() != want {
			t.Errorf("NeedsBeforeTask = %t; the task is %+v", !want, sv.Task)
		}
	}
	refused := func(c Command) {
		t.Helper()
		if _, _, err := Apply(s, s.Applied+1, 1, s.Stamp, c); !errors.Is(err, ErrStale) && !errors.Is(err, ErrNodeDown) {
			t.Errorf("%+v: %v", c, err)
		}
	}
	wantPending(true)
	refused(BeginTask{Service: "shop", Build: 2, Node: "n1"})
	refused(BeginTask{Service: "shop", Build: 1, Node: "n9"})
	s = mustApply(t, s, BeginTask{Service: "shop", Build: 1, Node: "n1"})
	refused(BeginTask{Service: "shop", Build: 1, Node: "n1"})
	s = mustApply(t, s, BeginTask{Service: "shop", Build: 1, Attempt: 1, Node: "n1"}) // its node was lost
	refused(EndTask{Service: "shop", Build: 1, Attempt: 1, Node: "n1", Good: true})
	wantPending(true)
	s = mustApply(t, s, EndTask{Service: "shop", Build: 1, Attempt: 2, Node: "n1", Good: true})
	wantPending(false)
	refused(BeginTask{Service: "shop", Build: 1, Attempt: 2, Node: "n1"})
	s = mustApply(t, s, EndRollout{Service: "shop", Revision: 1, Outcome: Good})

	spec.Image = "shop:2"
	s = mustApply(t, s, PutService{Spec: spec})
	wantPending(true)
	s = mustApply(t, s, BeginTask{Service: "shop", Build: 2, Node: "n1"})
	s = mustApply(t, s, EndTask{Service: "shop", Build: 2, Attempt: 1, Node: "n1", Reason: "exit code 1"})
	wantPending(true)
	s = mustApply(t, s, RollBack{Service: "shop", Left: 2, To: 1, Failed: true})
	wantPending(false)
	s = mustApply(t, s, RollBack{Service: "shop", Left: 3, To: 2}) // manually, to the failed revision
	wantPending(true)
	spec.Image = "shop:3"
	s = mustApply(t, s, PutService{Spec: spec})
	spec.Image = "shop:4"
	s = mustApply(t, s, PutService{Spec: spec})
	s = mustApply(t, s, RollBack{Service: "shop", Left: 6, To: 5}) // to a revision that was only superseded
	wantPending(false)
}
