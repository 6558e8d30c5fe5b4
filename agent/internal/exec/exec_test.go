package exec

import (
	"errors"
	"testing"

	"orch/fsm"
)

func TestOneOffOfAStoppedServiceRunsAtItsVolumes(t *testing.T) {
	v := &fsm.State{
		Nodes: []fsm.Node{{ID: "n1", Status: fsm.NodeAlive}, {ID: "n2", Status: fsm.NodeAlive}, {ID: "n3", Status: fsm.NodeDead}},
		Volumes: []fsm.VolumeRecord{
			{Key: "data", Node: "n2"}, {Key: "fresh"}, {Key: "log.1", Node: "n1"}, {Key: "log.2", Node: "n2"}, {Key: "lost", Node: "n3"},
		},
		Directories: []fsm.VolumeDirectory{{Key: "cache", Node: "n2"}},
	}
	for name, tt := range map[string]struct {
		volumes []fsm.Volume
		number  int
		node    string
		err     error
	}{
		"no volume":         {node: "n1"},
		"cluster volume":    {volumes: []fsm.Volume{{Name: "data"}}, node: "n2"},
		"second replica":    {volumes: []fsm.Volume{{Name: "log", Scope: fsm.ScopeReplica}}, number: 2, node: "n2"},
		"unknown replica":   {volumes: []fsm.Volume{{Name: "log", Scope: fsm.ScopeReplica}}, number: 3, err: fsm.ErrVolumeConflict},
		"node volume":       {volumes: []fsm.Volume{{Name: "cache", Scope: fsm.ScopeNode}}, node: "n2"},
		"never created":     {volumes: []fsm.Volume{{Name: "fresh"}}, err: fsm.ErrVolumeConflict},
		"its node is down":  {volumes: []fsm.Volume{{Name: "lost"}}, err: fsm.ErrNodeDown},
		"volumes are apart": {volumes: []fsm.Volume{{Name: "data"}, {Name: "log", Scope: fsm.ScopeReplica}}, err: fsm.ErrNodeDown},
	} {
		spec := fsm.Spec{Name: "db", Volumes: tt.volumes}
		sv := fsm.Service{Name: "db", Spec: spec, Stopped: true, Revisions: []fsm.Revision{{Spec: spec, Build: 7}}}
		row, err := stoppedRow(v, sv, tt.number, "n1")
		if !errors.Is(err, tt.err) || row.Node != tt.node || row.Build != 7 {
			t.Errorf("%s: build %d on %q, %v; want build 7 on %q, %v", name, row.Build, row.Node, err, tt.node, tt.err)
		}
	}
}
