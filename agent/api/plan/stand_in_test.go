package plan

import (
	"testing"

	"orch/agent/api/plan/shoptest"
	"orch/fsm"
)

func TestPlanLeavesOutAStoppingStandIn(t *testing.T) {
	s := newShop(t)
	s.Do(fsm.Place{Service: "web", Number: 2, Node: "n1", Port: 8010, StandIn: true})
	s.Do(fsm.Drain{Row: s.View().Rows("web")[1].Row(), Deadline: 1e9})
	rows := Service(s.View(), shoptest.Spec("web", "web:2"), fsm.Image{}, false, nil).Rows
	if len(rows) != 2 || rows[0].Action != "stand-in" || rows[1].Number != 1 {
		t.Errorf("rows = %+v, want a new stand-in and container 1", rows)
	}
}
