package remotecheck

import (
	"slices"
	"testing"

	"orch/fsm"
	"orch/proxy"
)

func TestMarksFollowTheProxy(t *testing.T) {
	fails := []proxy.FailingRow{{Service: "web", Number: 1, Generation: 2}}
	row := fsm.Container{Service: "web", Number: 1, Generation: 2, Node: "n1", Status: true, Desired: fsm.Running}
	mark := []fsm.ReportFailing{{Row: row.Row(), Node: "n1", Failing: true}}
	unmark := []fsm.ReportFailing{{Row: row.Row(), Node: "n1"}}

	for name, tt := range map[string]struct {
		level    int
		markedBy string
		failing  []proxy.FailingRow
		want     []fsm.ReportFailing
	}{
		"begins to fail":      {21, "", fails, mark},
		"below the level":     {20, "", fails, nil},
		"earlier generation":  {21, "", []proxy.FailingRow{{Service: "web", Number: 1, Generation: 1}}, nil},
		"still fails":         {21, "n1", fails, nil},
		"recovery or restart": {21, "n1", nil, unmark},
		"agrees with n2":      {21, "n2", fails, nil},
		"disagrees with n2":   {21, "n2", nil, nil},
	} {
		row.FailingOn = tt.markedBy
		v := &fsm.State{Level: tt.level, Nodes: []fsm.Node{{ID: "n1", Status: fsm.NodeAlive}},
			Containers: []fsm.Container{row}}
		if got := planFailingReports(v, "n1", tt.failing); !slices.Equal(got, tt.want) {
			t.Errorf("%s: plan = %+v, want %+v", name, got, tt.want)
		}
	}
}
