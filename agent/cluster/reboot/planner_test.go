package reboot

import (
	"fmt"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/agent/control"
	"orch/fsm"
)

func TestPlan(t *testing.T) {
	type input struct {
		api.RebootRequest
		control.RebootObservation
		level int
	}
	for want, change := range map[string]func(*input){
		"[n2 n3 n1] [] <nil>":        func(*input) {},
		"[n1 n3] [] <nil>":           func(in *input) { in.All, in.Nodes = false, []string{"n1", "n3"} },
		"either nodes or all":        func(in *input) { in.Nodes = []string{"n1"} },
		"n1 is named twice":          func(in *input) { in.All, in.Nodes = false, []string{"n1", "n1"} },
		`no such node: "n4"`:         func(in *input) { in.All, in.Nodes = false, []string{"n4"} },
		"invalid deadline 5s":        func(in *input) { in.DeadlineMS = 5000 },
		"invalid traffic delay -1s":  func(in *input) { in.TrafficDelayMS = -1000 },
		"orchctl upgrade --finish":   func(in *input) { in.level = 17 },
		"n2 does not respond":        func(in *input) { delete(in.BootIDs, "n2") },
		"n3 may not reboot":          func(in *input) { in.BootIDs["n3"] = "" },
		"without n2, the cluster wo": func(in *input) { in.UnhealthyVoters["n3"] = "is fenced" },
		"[quorum@n1 quorum@n2] <nil": func(in *input) { in.UnhealthyVoters["n3"], in.Force = "is fenced", true },
	} {
		in := input{
			api.RebootRequest{RebootRequest: fsm.RebootRequest{ID: "r1", DeadlineMS: 60_000}, All: true},
			control.RebootObservation{BootIDs: map[string]string{"n1": "a", "n2": "b", "n3": "c"},
				Voters: []string{"n1", "n2", "n3"}, UnhealthyVoters: map[string]string{}},
			fsm.NewestLevel,
		}
		change(&in)
		v := &fsm.State{ClusterID: "c1", Level: in.level, Nodes: []fsm.Node{{ID: "n1"}, {ID: "n2"}, {ID: "n3"}, {ID: "n4", Status: fsm.NodeLeft}}}
		_, begin, err := plan(v, in.RebootObservation, "n1", in.RebootRequest, 0)
		if got := fmt.Sprint(begin.Request.Nodes, begin.Accepted, err); !strings.Contains(got, want) {
			t.Errorf("nodes, accepted risks and error = %s, want %q", got, want)
		}
	}
}
