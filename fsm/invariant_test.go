package fsm

import (
	"slices"
	"strings"
	"testing"
)

func TestCheckDetectsEachViolation(t *testing.T) {
	good := mustApply(t, twoNodeCluster(t), TakeTurns{Service: "acts", Node: "n1", Epoch: 1, Seq: 1, Count: 10, Served: 1})
	good = mustApply(t, good, TakeTurns{Service: "acts", Node: "n2", Epoch: 1, Seq: 1, Count: 10})
	if err := Check(good); err != nil {
		t.Fatal(err)
	}
	for want, corrupt := range map[string]func(*State){
		"services: entry 1":                func(s *State) { s.Services = append(s.Services, Service{Name: "abc"}) },
		"nodes: entry 1":                   func(s *State) { slices.Reverse(s.Nodes) },
		"containers: entry 1":              func(s *State) { s.Containers[1].Number = 1 },
		"leases: entry 1":                  func(s *State) { slices.Reverse(s.Leases) },
		"share port 8000":                  func(s *State) { s.Containers[1].Port = 8000 },
		"has no service":                   func(s *State) { s.Containers[0].Service = "abc" },
		"is on unknown node":               func(s *State) { s.Containers[0].Node = "n9" },
		"has generation 0":                 func(s *State) { s.Containers[0].Generation = 0 },
		`invalid desired phase "starting"`: func(s *State) { s.Containers[0].Desired = Starting },
		`invalid observed phase "draining"`: func(s *State) {
			s.Containers[0].Observed = Draining
		},
		"healthy but starting":      func(s *State) { s.Containers[0].Status, s.Containers[0].Observed = true, Starting },
		"due to restart on n2":      func(s *State) { s.Containers[0].NextNode = "n2" },
		"revision 1 of build 2":     func(s *State) { s.Services[0].Revisions[0].Build = 2 },
		"differs from its revision": func(s *State) { s.Services[0].Spec.Image = "odd" },
		"has build 7, which":        func(s *State) { s.Containers[1].Build = 7 },
		"modified at index 99":      func(s *State) { s.Containers[0].Index = 99 },
		"was created at index 50":   func(s *State) { s.Containers[0].Created = 50 },
		"on n1 has no service":      func(s *State) { s.Leases[0].Service = "abc" },
		"only 10 turns were issued": func(s *State) { s.Services[0].Turn = 10 },
		"hold the same turns":       func(s *State) { s.Leases[1].From = 5 },
		"buckets of acts are not":   func(s *State) { s.Services[0].Buckets = []Bucket{{Second: 5, Count: 1}, {Second: 5, Count: 1}} },
		"too many events: 1001":     func(s *State) { s.Events = make([]Event, MaxEvents+1) },
		"older than the one before": func(s *State) { s.Events[0].Index = 9 },
	} {
		s := *good
		s.Services, s.Nodes, s.Leases = slices.Clone(s.Services), slices.Clone(s.Nodes), slices.Clone(s.Leases)
		s.Containers, s.Events = slices.Clone(s.Containers), slices.Clone(s.Events)
		for i := range s.Services {
			s.Services[i].Revisions = slices.Clone(s.Services[i].Revisions)
		}
		corrupt(&s)
		if err := Check(&s); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got %v", want, err)
		}
	}
}
