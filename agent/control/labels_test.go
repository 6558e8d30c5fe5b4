package control

import (
	"strings"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

// stateWithLabels returns a state with the given nodes, each written as its name followed by its
// labels.
func stateWithLabels(sv fsm.Service, nodes ...string) *fsm.State {
	v := &fsm.State{Level: fsm.NewestLevel, Services: []fsm.Service{sv}}
	for _, text := range nodes {
		id, labels, _ := strings.Cut(text, " ")
		v.Nodes = append(v.Nodes, fsm.Node{ID: id, Status: fsm.NodeAlive, Labels: labels})
	}
	return v
}

// Containers go to nodes with the required labels, spread over zones and then nodes, and respect
// scale.per_node.
func TestPlacementFollowsLabelsZonesAndLimits(t *testing.T) {
	for name, c := range map[string]struct {
		edit  func(*appspec.Spec)
		nodes []string
		want  string
	}{
		"over zones": {func(*appspec.Spec) {}, []string{"a zone=x", "b zone=x", "c zone=y"},
			"a c b c a c"},
		"one node without a zone": {func(*appspec.Spec) {}, []string{"a zone=x", "b zone=x", "c"}, "a c b c a c"},
		"one required label":      {func(s *appspec.Spec) { s.Nodes = map[string]string{"disk": "ssd"} }, []string{"a disk=hdd", "b disk=ssd,zone=x", "c disk=ssd,zone=x", "d"}, "b c b c b c"},
		"two required labels":     {func(s *appspec.Spec) { s.Nodes = map[string]string{"disk": "ssd", "gpu": ""} }, []string{"a disk=ssd", "b disk=ssd,gpu=", "c gpu="}, "b b b b b b"},
		"no matching node":        {func(s *appspec.Spec) { s.Nodes = map[string]string{"disk": "ssd"} }, []string{"a", "b disk=sdd"}, ""},
		"per-node limit":          {func(s *appspec.Spec) { s.Scale.PerNode = 2 }, []string{"a", "b"}, "a b a b"},
	} {
		s := testSpec(1)
		c.edit(&s)
		p := newScheduler(stateWithLabels(fsm.Service{Name: "acts", Spec: s}, c.nodes...))
		var got []string
		for range 6 {
			if node, ok := p.pickNode("", "acts"); ok {
				got = append(got, node)
			}
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: %v, want %s", name, got, c.want)
		}
	}
}

// If stand-ins respected scale.per_node, no rollout could start once every node is at the limit.
func TestStandInMayExceedPerNodeLimit(t *testing.T) {
	s := testSpec(1)
	s.Scale.PerNode = 1
	p := newScheduler(stateWithLabels(fsm.Service{Name: "acts", Spec: s}, "a"))
	p.pickNode("", "acts")
	if _, ok := p.pickNode("", "acts"); ok {
		t.Error("a second container was placed beyond scale.per_node")
	}
	if _, ok := p.pickStandInNode("acts"); !ok {
		t.Error("no node for a stand-in")
	}
}

// Containers move to a node with the required labels once there is one, unless they have data.
func TestLabelsMoveContainers(t *testing.T) {
	s := testSpec(1)
	s.Nodes = map[string]string{"disk": "ssd"}
	sv := fsm.Service{Name: "acts", Spec: s}
	row := fsm.Container{Service: "acts", Number: 1, Node: "a"}
	for want, v := range map[bool]*fsm.State{true: stateWithLabels(sv, "a", "b disk=ssd"), false: stateWithLabels(sv, "a", "b")} {
		if got := violatesLabels(v, sv, row); got != want {
			t.Errorf("with %+v: %t", v.Nodes, got)
		}
	}
	row.Port, row.Generation, row.Status, row.Proven, row.Desired, row.Observed = 8000, 1, true, true, fsm.Running, fsm.Running
	for want, nodes := range map[int][]string{1: {"a", "b disk=ssd"}, 0: {"a", "b"}} {
		v := stateWithLabels(fsm.Service{Name: "acts", Spec: s, Decision: fsm.Decision{Desired: 1},
			Revisions: []fsm.Revision{{Number: 1, Spec: s, Outcome: fsm.Good}}}, nodes...)
		v.Containers = []fsm.Container{row}
		if plan := planRows(v, 1_000_000); len(plan) != want || want == 1 && plan[0].Command.(fsm.Place).Node != "b" {
			t.Errorf("with %v: %+v", nodes, plan)
		}
	}
	if reason := noNodeReason(&fsm.State{}, s); !strings.Contains(reason, "disk=ssd") || !strings.Contains(reason, "orchctl label") {
		t.Errorf("reason = %q, want it to name the label and the command", reason)
	}
	sv.Spec.Volumes = []appspec.Volume{{Name: "db", Target: "/data"}}
	if violatesLabels(stateWithLabels(sv, "a", "b disk=ssd"), sv, row) {
		t.Error("a container with data would be moved")
	}
}
