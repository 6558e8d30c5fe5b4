package fsm

import (
	"testing"

	"orch/fsm/appspec"
)

func checkTrialSnapshot() *State {
	spec := appspec.Spec{Name: "db", Image: "db:1", Health: appspec.Health{Host: "new.example"},
		Ready: &appspec.Probe{Path: "/primary"}}
	trial := &CheckTrial{HealthChangedBy: 1, Health: appspec.Health{Host: "old.example"},
		RolloutCheck: &appspec.Probe{Port: 8008},
		ReadyPending: true, Ready: &appspec.Probe{Path: "/ready"}}
	return &State{
		Level: DeploymentLevel, Applied: 9, Nodes: []Node{{ID: "n1", Status: NodeAlive}},
		Services: []Service{{Name: "db", Spec: spec, Revisions: []Revision{{Number: 1, Build: 1, Spec: spec, Trial: trial}}}},
		Containers: []Container{{Service: "db", Number: 1, Generation: 1, Node: "n1", Port: 8000, Desired: Running,
			Observed: Running, Build: 1, PassedChecksOf: 1, TrialFailure: "GET /primary returned 503"}},
	}
}

// The log of a released level must give the state that it gave then.
func TestChecksChangeAtOnceBelowDeploymentLevel(t *testing.T) {
	for level, want := range map[int]string{ProjectLevel: "new.example", DeploymentLevel: ""} {
		s := mustApply(t, twoNodeCluster(t), SetLevel{Level: level, Seen: 1000})
		s = mustApply(t, s, SetStatus{Row: actsRow(t, s, 1).Row(), Status: true})
		sv, _ := s.Service("acts")
		sv.Spec.Health.Host, sv.Spec.Compress = "new.example", true
		s = mustApply(t, s, PutService{Spec: sv.Spec})
		sv, _ = s.Service("acts")
		if got := sv.SpecOf(actsRow(t, s, 1)); got.Health.Host != want || !got.Compress {
			t.Errorf("level %d: host = %q and compress = %t, want %q and true", level, got.Health.Host, got.Compress, want)
		}
	}
}
