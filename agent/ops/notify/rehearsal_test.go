package notify

import (
	"testing"

	"orch/fsm"
)

func TestFailedRehearsalIsNotNotified(t *testing.T) {
	copied := fsm.Project{Name: "shop-r", Preview: fsm.Preview{Parent: "shop", Name: "r", Rehearsal: true}}
	v := fsm.State{Applied: 9, Projects: []fsm.Project{{Name: "shop"}, copied}}
	for project, want := range map[string]int{"shop": 1, "shop-r": 0} {
		v.Events = []fsm.Event{{Index: 9, Kind: "rehearsal-expired", Project: "shop", Reason: "shop-r"},
			{Index: 9, Kind: "roll-out-failed", By: "orchd", Project: project, Service: project + "-web"}}
		if got := lastNotices(v); len(got) != want {
			t.Errorf("%s: notices = %+v, want %d", project, got, want)
		}
	}
}
