package control

import (
	"strings"
	"testing"
	"time"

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

func TestUnplacedRowsSayWhy(t *testing.T) {
	noSuchLabel := func(s *appspec.Spec) { s.Nodes = map[string]string{"disk": "sdd"} }
	replicas := func(s *appspec.Spec) {
		s.Volumes, s.Scale.Min, s.Scale.Max = []appspec.Volume{{Name: "data", Target: "/data", Scope: appspec.ScopeReplica}}, 4, 4
	}
	for name, tc := range map[string]struct {
		first  func(*appspec.Spec) // the running revision; nil for a new service
		drain  bool
		edit   func(*appspec.Spec)
		number int
		want   string
	}{
		"fits":                   {edit: noEdit},
		"update that fits":       {first: noEdit, edit: nextImage},
		"too little memory":      {edit: func(s *appspec.Spec) { s.Resources.MemoryMiB = 1 << 20 }},
		"label":                  {edit: noSuchLabel, number: 1, want: "no node has disk=sdd"},
		"label and a new volume": {edit: func(s *appspec.Spec) { noSuchLabel(s); withSingleWriter(s) }, number: 1, want: "no node has disk=sdd"},
		"label and replicas":     {edit: func(s *appspec.Spec) { noSuchLabel(s); replicas(s) }, number: 1, want: "no node has disk=sdd"},
		"label in an update":     {first: noEdit, edit: func(s *appspec.Spec) { noSuchLabel(s); nextImage(s) }, number: 2, want: "no node has disk=sdd"},
		"label and a new before command": {first: noEdit, edit: func(s *appspec.Spec) { noSuchLabel(s); s.Before = []string{"migrate"} },
			number: 2, want: "no node has disk=sdd"},
		"data outranks the label": {first: withSingleWriter, edit: func(s *appspec.Spec) {
			noSuchLabel(s)
			nextImage(s)
		}},
		"all nodes drained":  {drain: true, edit: noEdit, number: 1, want: "alive and not drained"},
		"per_node":           {edit: func(s *appspec.Spec) { s.Scale.Min, s.Scale.PerNode = 4, 1 }, number: 4, want: "scale.per_node (1)"},
		"a replica too many": {edit: replicas, number: 4, want: "every eligible node has a replica"},
		"ports":              {edit: func(s *appspec.Spec) { s.Scale.Min, s.Scale.Max = 1001, 1001 }, number: 1001, want: "free port"},
	} {
		t.Run(name, func(t *testing.T) {
			c := newLifecycleCluster(t)
			level := fsm.NewestLevel
			if tc.number > 1000 {
				level = fsm.ProjectLevel // later ones refuse the spec
			}
			c.apply(fsm.SetLevel{Level: level, Seen: c.s.Applied})
			spec := appspec.Spec{Name: "web", Image: "web:1"}
			if tc.first != nil {
				tc.first(&spec)
				c.deploy(spec)
				c.advance(time.Minute)
			}
			for _, n := range c.s.Nodes {
				if tc.drain {
					c.apply(fsm.DrainNode{ID: n.ID, Deadline: c.now + 1e9})
				}
			}
			tc.edit(&spec)
			c.apply(fsm.PutService{Spec: spec.WithDefaults()})
			for _, when := range []string{"in the plan", "after the leader's passes"} {
				if got := UnplacedRows(c.s, c.now)["web"]; got.Number != tc.number || !strings.Contains(got.Reason, tc.want) {
					t.Errorf("%s: container %d: %q, want %d: %q", when, got.Number, got.Reason, tc.number, tc.want)
				}
				if tc.number < 1000 {
					c.advance(time.Minute)
				}
			}
		})
	}
}
