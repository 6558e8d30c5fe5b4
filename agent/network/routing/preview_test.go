package routing

import (
	"slices"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
	"orch/proxy"
)

func TestPreviewThatFallsAsleepGetsNoRequests(t *testing.T) {
	spec := appspec.Spec{Name: "web", Project: "shop-a",
		Headers: map[string]string{"x-robots-tag": "all"}}.WithDefaults()
	v := &fsm.State{Level: fsm.ProjectLevel, Nodes: []fsm.Node{{ID: "n1", Addr: "10.0.0.1", Status: fsm.NodeAlive}},
		Projects:   []fsm.Project{{Name: "shop-a", Preview: fsm.Preview{Parent: "shop"}}},
		Services:   []fsm.Service{{Name: "web", Spec: spec, Stopped: true, Asleep: true}},
		Containers: []fsm.Container{{Service: "web", Number: 1, Node: "n1", Port: 8000, Desired: fsm.Running, Observed: fsm.Running, Status: true}}}
	s := Table(v, "n2", NewLocalRestarts(func() {})).Services[0]
	if !s.Expected || len(s.Rows) != 1 || !s.Rows[0].Draining || len(s.Targets) > 0 {
		t.Errorf("service = %+v, want requests to wait for a new container", s)
	}
	if want := []proxy.Header{{Name: "X-Robots-Tag", Value: "noindex"}}; !slices.Equal(s.Headers, want) {
		t.Errorf("headers = %v, want %v", s.Headers, want)
	}
}
