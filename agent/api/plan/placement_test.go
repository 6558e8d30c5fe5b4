package plan

import (
	"strings"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

func TestPlanWarnsWhenAContainerFitsNowhere(t *testing.T) {
	v := &fsm.State{
		Level: fsm.NewestLevel,
		Nodes: []fsm.Node{
			{ID: "n1", Status: fsm.NodeAlive, MemoryMiB: 4000},
			{ID: "n2", Status: fsm.NodeAlive, MemoryMiB: 900, Labels: "size=small"},
			{ID: "n3", Status: fsm.NodeDead, MemoryMiB: 64000},
		},
		Services: []fsm.Service{{Name: "db", Spec: appspec.Spec{Name: "db",
			Resources: appspec.Resources{MemoryMiB: 2000}}}},
		Containers: []fsm.Container{{Service: "db", Number: 1, Node: "n1", Desired: fsm.Running}},
	}
	small := map[string]string{"size": "small"}
	for name, c := range map[string]struct {
		resources  appspec.Resources
		containers int
		nodes      map[string]string
		want       string
	}{
		"fits":                          {appspec.Resources{MemoryMiB: 900}, 3, nil, ""},
		"larger than every node":        {appspec.Resources{MemoryMiB: 5000}, 1, nil, "n1, has 4000 MiB"},
		"larger than its own nodes":     {appspec.Resources{MemoryMiB: 1000}, 1, small, "n2, has 900 MiB"},
		"other services use the memory": {appspec.Resources{MemoryMiB: 1500}, 2, nil, "enough memory for only 1 of 2 replicas"},
		"the default limit":             {appspec.Resources{}, 20, small, ""},
		"Compose's default limit":       {appspec.Resources{MemoryMiB: 1024, Pids: 1024}, 1, small, ""},
	} {
		spec := appspec.Spec{Name: "web", Image: "web", Resources: c.resources, Nodes: c.nodes, Scale: appspec.Scale{Min: c.containers}}.WithDefaults()
		if got := Service(v, spec, fsm.Image{}, false, parseAllow).Memory; !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: warning = %q, want %q", name, got, c.want)
		}
	}
}
