package fsm

import (
	"testing"

	"orch/fsm/appspec"
)

func TestDumpWaitsForAReadyContainer(t *testing.T) {
	spec := appspec.Spec{Name: "db", Ready: &appspec.Probe{Path: "/primary"},
		Volumes: []appspec.Volume{{Name: "data", Scope: appspec.ScopeReplica,
			Backup: &appspec.Backup{Dump: []string{"dump"}}}}}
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
