package fsm

import (
	"testing"

	"orch/fsm/appspec"
)

func failedExitSamples() map[string]Command {
	return map[string]Command{"107-observe-level-23": Observe{Node: "n1", Service: "web", Number: 1, Generation: 3,
		Phase: Stopped, Reason: "exit code 3", Failed: true}}
}

func downContainerSnapshot() *State {
	spec := appspec.Spec{Name: "web", Image: "web:1", Restart: "on-failure:2"}
	return &State{
		Level: SafeDefaultsLevel, Applied: 9,
		Nodes: []Node{{ID: "n1", Status: NodeAlive}},
		Services: []Service{{Name: "web", Spec: spec, Revisions: []Revision{{Number: 1, Build: 1, Spec: spec}},
			Finished: []FinishedContainer{{Build: 1, Number: 2, Generation: 3, Node: "n1",
				Failed: true, StaysDown: true}}}},
		Containers: []Container{{Service: "web", Number: 1, Generation: 2, Node: "n1", Port: 8000, Desired: Running,
			Observed: Running, Build: 1, Retries: 1}},
	}
}

func stoppedContainerSnapshot() *State {
	s := downContainerSnapshot()
	s.Services[0].KeptStopped = []StoppedContainer{{Number: 2, Node: "n1", Port: 8001, Build: 1, ImageData: "/store"}}
	return s
}

func TestLimitOnRestartsNeedsItsLevel(t *testing.T) {
	for _, c := range []struct {
		spec appspec.Spec
		want int
	}{
		{appspec.Spec{Restart: "no"}, SafeDefaultsLevel},
		{appspec.Spec{Restart: "on-failure:2"}, SafeDefaultsLevel},
		{appspec.Spec{Restart: "on-failure"}, appspec.ComposeLevel},
		{appspec.Spec{Restart: "no", RunOnce: true}, appspec.ComposeLevel},
	} {
		if got, _ := RequiredLevel(PutService{Spec: c.spec}); got != c.want {
			t.Errorf("restart %q, run_once %t: level = %d, want %d", c.spec.Restart, c.spec.RunOnce, got, c.want)
		}
	}
}
