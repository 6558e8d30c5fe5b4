package fsm

import "testing"

func TestDumpWaitsForAReadyContainer(t *testing.T) {
	spec := Spec{Name: "db", Ready: &Probe{Path: "/primary"},
		Volumes: []Volume{{Name: "data", Scope: ScopeReplica, Backup: &Backup{Dump: []string{"dump"}}}}}
	s := &State{Services: []Service{{Name: "db", Spec: spec, Revisions: []Revision{{Number: 1, Build: 1, Spec: spec}}}}}
	for number := 1; number <= 2; number++ {
		s.Containers = append(s.Containers, Container{Service: "db", Number: number, Build: 1, Status: true, Desired: Running, Observed: Running})
	}
	if rows := s.DumpRows("data"); len(rows) != 0 {
		t.Errorf("rows = %+v, want none while no container is ready", rows)
	}
	s.Containers[1].Ready = true
	if rows := s.DumpRows("data"); len(rows) != 1 || rows[0].Number != 2 {
		t.Errorf("rows = %+v, want only the ready one", rows)
	}
}
