package control

import (
	"testing"

	"orch/fsm"
)

func TestSlowCheckIsExcusedWhileANeighborPauses(t *testing.T) {
	const now = 1_000_000
	for name, c := range map[string]struct {
		want bool
		edit func(*fsm.State, *Unhealthy)
	}{
		"upstream is replaced":  {true, func(*fsm.State, *Unhealthy) {}},
		"check has responded":   {false, func(_ *fsm.State, u *Unhealthy) { u.Silent = false }},
		"nginx does not accept": {false, func(_ *fsm.State, u *Unhealthy) { u.dialFailed = true }},
		"nginx is not healthy":  {false, func(v *fsm.State, _ *Unhealthy) { v.Containers[0].Status = false }},
		"upstream serves":       {false, func(v *fsm.State, _ *Unhealthy) { v.Containers[1].Desired = fsm.Running }},
		"another project":       {false, func(v *fsm.State, _ *Unhealthy) { v.Services[1].Spec.Project = "blog" }},
		"pause is too long":     {false, func(v *fsm.State, _ *Unhealthy) { v.Containers[1].DrainDeadline -= maxExcusedWait.Milliseconds() }},
	} {
		v := &fsm.State{Stamp: now, Nodes: []fsm.Node{{ID: "a", Status: fsm.NodeAlive}}, Services: []fsm.Service{{Name: "nginx"}, {Name: "web"}},
			Containers: []fsm.Container{
				{Service: "nginx", Number: 1, Node: "a", Status: true, Proven: true, Desired: fsm.Running},
				{Service: "web", Number: 1, Node: "a", Status: true, Proven: true, Desired: fsm.Draining, NextNode: "a", DrainDeadline: now},
			}}
		failure := &Unhealthy{Silent: true}
		if c.edit(v, failure); waitsForNeighbor(v, v.Containers[0], failure, now) != c.want {
			t.Errorf("%s: want %t", name, c.want)
		}
	}
}
