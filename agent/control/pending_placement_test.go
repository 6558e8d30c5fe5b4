package control

import (
	"strings"
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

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
