package status

import (
	"strings"
	"testing"

	"orch/agent/api"
	"orch/agent/network/routing"
	"orch/fsm"
	"orch/scripts/testkit/fixture"
)

func TestContainerOfADeadNodeIsDegraded(t *testing.T) {
	store := fixture.NewStore(t)
	applied := store.View().Applied
	fixture.Apply(t, store, applied+1, fsm.SetNodeStatus{ID: "n1", Seen: applied, Status: fsm.NodeDead})
	v := store.View()

	for self, want := range map[string]bool{"n2": true, "n1": false} {
		rows := routing.Table(v, self, routing.NewLocalRestarts(func() {})).Services[0].Rows
		if rows[0].Fallback != want || rows[1].Fallback {
			t.Errorf("rows of %s's proxy = %+v, want fallback %t for the first and false for the second", self, rows, want)
		}
	}
	rows := api.Rows(v)
	if r := rows[0]; !r.Degraded || !r.Status || r.Turn != 0 || !strings.Contains(r.Reason, "cannot reach other services") {
		t.Errorf("ps shows %+v, want it degraded, with a reason and without the turn", r)
	}
	if r := rows[1]; r.Degraded || r.Turn != 1 {
		t.Errorf("ps shows %+v, want it to have the turn", r)
	}
	if s := api.Services(v, 0)[0]; s.Healthy != 1 || s.Degraded != 1 {
		t.Errorf("status shows %d healthy and %d degraded, want 1 and 1", s.Healthy, s.Degraded)
	}
	if got := deadNodes(v)[0].Meaning; !strings.Contains(got, "containers still run there") {
		t.Errorf("status says %q, want that containers still run there", got)
	}
}
