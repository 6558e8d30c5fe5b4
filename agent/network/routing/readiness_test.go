package routing

import (
	"slices"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
	"orch/scripts/testkit/fixture"
)

func TestOnlyReadyContainersAreRouted(t *testing.T) {
	store := fixture.NewStore(t)
	apply := func(c fsm.Command) { fixture.Apply(t, store, store.View().Applied+1, c) }
	setUnready := func(number int) {
		row, _ := store.View().Container("acts", number)
		apply(fsm.SetReadiness{Row: row.Row(), Reason: "GET /primary returned 503"})
	}
	sv, _ := store.View().Service("acts")
	sv.Spec.Ready = &appspec.Probe{Path: "/primary"}
	apply(fsm.PutService{Spec: sv.Spec})

	setUnready(1)
	v := store.View()
	got := Table(v, "n1", NewLocalRestarts(func() {})).Services[0]
	if got.Rows[0].Number != 2 || !got.Readiness || !got.Targets[0].Unready || got.Targets[1].Unready {
		t.Errorf("service = %+v, want only container 2 to get traffic", got)
	}
	if r := api.Rows(v)[0]; !r.Status || *r.Ready || r.Turn != 0 || r.Reason != "not ready: GET /primary returned 503" {
		t.Errorf("ps shows %+v, want it healthy and not ready", r)
	}
	if healthy, impaired := api.Services(v, 0)[0].Healthy, api.ReadinessImpairments(v); healthy != 2 || len(impaired) > 0 {
		t.Errorf("status shows %d healthy and %+v, want 2 and no impairment", healthy, impaired)
	}

	setUnready(2)
	if impaired := api.ReadinessImpairments(store.View()); len(impaired) != 1 || !strings.Contains(impaired[0].Reason, "no container of acts is ready") {
		t.Errorf("impairments = %+v, want that no container is ready", impaired)
	}
}

// The proxy closes the connections to a container that the table does not list, or lists as out of rotation
// on a lost node.
func TestTableListsRunningContainersAndLostNodes(t *testing.T) {
	store := fixture.NewStore(t)
	apply := func(c fsm.Command) { fixture.Apply(t, store, store.View().Applied+1, c) }
	row := func(number int) fsm.Row {
		c, _ := store.View().Container("acts", number)
		return c.Row()
	}

	apply(fsm.SetStatus{Row: row(1), Status: false})
	apply(fsm.Stop{Row: row(3)})
	n2, _ := store.View().Node("n2")
	apply(fsm.SetNodeStatus{ID: "n2", Seen: n2.Index, Status: fsm.NodeDead})

	got := Table(store.View(), "n1", NewLocalRestarts(func() {})).Services[0]
	if !slices.Equal(got.LostNodes, []string{"n2"}) || got.Readiness {
		t.Errorf("lost nodes = %q, readiness = %t, want n2 without a readiness check", got.LostNodes, got.Readiness)
	}
	if len(got.Targets) == 0 || got.Targets[0].Number != 1 {
		t.Errorf("targets = %+v, want container 1, which only fails its check", got.Targets)
	}
	if len(got.Rows) != 2 || got.Rows[0].Draining || !got.Rows[1].Draining {
		t.Errorf("rows = %+v, want 2, which passes on a dead node, and 3, which is in its grace period", got.Rows)
	}
}
