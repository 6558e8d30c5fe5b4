package health

import (
	"testing"

	"orch/fsm"
)

func TestSlowCheckIsExcusedWhileANeighborPauses(t *testing.T) {
	const now = 1_000_000
	for name, c := range map[string]struct {
		want bool
		edit func(*fsm.State, *Result)
	}{
		"upstream is replaced":  {true, func(*fsm.State, *Result) {}},
		"check has responded":   {false, func(_ *fsm.State, u *Result) { u.Outcome = BadResponse }},
		"nginx does not accept": {false, func(_ *fsm.State, u *Result) { u.DialFailed = true }},
		"nginx is not healthy":  {false, func(v *fsm.State, _ *Result) { v.Containers[0].Status = false }},
		"upstream serves":       {false, func(v *fsm.State, _ *Result) { v.Containers[1].Desired = fsm.Running }},
		"another project":       {false, func(v *fsm.State, _ *Result) { v.Services[1].Spec.Project = "blog" }},
		"pause is too long":     {false, func(v *fsm.State, _ *Result) { v.Containers[1].DrainDeadline -= maxExcusedWait.Milliseconds() }},
	} {
		v := &fsm.State{Stamp: now, Nodes: []fsm.Node{{ID: "a", Status: fsm.NodeAlive}}, Services: []fsm.Service{{Name: "nginx"}, {Name: "web"}},
			Containers: []fsm.Container{
				{Service: "nginx", Number: 1, Node: "a", Status: true, Proven: true, Desired: fsm.Running},
				{Service: "web", Number: 1, Node: "a", Status: true, Proven: true, Desired: fsm.Draining, NextNode: "a", DrainDeadline: now},
			}}
		failure := &Result{Outcome: TimedOut}
		if c.edit(v, failure); WaitsForNeighbor(v, v.Containers[0], *failure, now) != c.want {
			t.Errorf("%s: want %t", name, c.want)
		}
	}
}
