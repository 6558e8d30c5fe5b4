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

func TestRevisionRunsOnlyOnTheVolumesOfItsRow(t *testing.T) {
	data, docs := fsm.Volume{Name: "data"}, fsm.Volume{Name: "docs", ReadOnly: true}
	perReplica := fsm.Volume{Name: "data", Scope: fsm.ScopeReplica}
	v := &fsm.State{Volumes: []fsm.VolumeRecord{{Key: "data", Node: "n1"}}}
	now := fsm.Spec{Volumes: []fsm.Volume{data, docs}}
	for name, tt := range map[string]struct {
		earlier  fsm.Spec
		revision uint64
		err      error
	}{
		"same volumes":   {now, 1, nil},
		"fewer volumes":  {fsm.Spec{}, 1, nil},
		"not kept":       {now, 9, fsm.ErrOutOfRange},
		"other project":  {fsm.Spec{Project: "old"}, 1, fsm.ErrOutOfRange},
		"other volume":   {fsm.Spec{Volumes: []fsm.Volume{{Name: "old"}}}, 1, fsm.ErrVolumeConflict},
		"other scope":    {fsm.Spec{Volumes: []fsm.Volume{perReplica}}, 1, fsm.ErrVolumeConflict},
		"another writer": {fsm.Spec{Volumes: []fsm.Volume{{Name: "docs"}}}, 1, fsm.ErrVolumeConflict},
	} {
		sv := fsm.Service{Name: "db", Spec: now, Revisions: []fsm.Revision{
			{Number: 1, Build: 5, Spec: tt.earlier, Outcome: fsm.Failed}, {Number: 2, Build: 7, Spec: now},
		}}
		build, err := buildToRun(v, sv, fsm.Container{Service: "db", Number: 1, Build: 7}, tt.revision)
		if !errors.Is(err, tt.err) || err == nil && build != 5 {
			t.Errorf("%s: build %d, %v; want build 5, or %v", name, build, err, tt.err)
		}
	}
}
