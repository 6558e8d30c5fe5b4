package plan

import (
	"strings"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

func TestNewVolumeNoteWarnsThatReplicasShareANode(t *testing.T) {
	for replicas, want := range map[int]bool{1: false, 2: true} {
		spec := appspec.Spec{Name: "web", Scale: appspec.Scale{Min: replicas, Max: replicas}}
		v := &fsm.State{Level: fsm.NewestLevel}
		note := clusterVolumeNote(v, v, spec, fsm.VolumeRecord{Key: "uploads", State: fsm.VolumeNew})
		if !strings.HasPrefix(note, "new;") || strings.Contains(note, "all containers run there") != want {
			t.Errorf("with %d replicas, note = %q, want a warning = %v", replicas, note, want)
		}
	}
}

func TestExistingVolumeNoteSaysWhereReplicasRun(t *testing.T) {
	for name, c := range map[string]struct {
		scale        appspec.Scale
		shares, want string
	}{
		"one container": {appspec.Scale{Min: 1, Max: 1}, "", "its data is on n1"},
		"autoscaled": {appspec.Scale{Min: 1, Max: 4}, "",
			"its data is on n1, and all containers run there, on one node, so the service is down if that node is"},
		"a shared directory": {appspec.Scale{Min: 3, Max: 3}, "n2",
			"its data is on n1, and all containers run on that one node, or on those that share its volume directory"},
	} {
		record := fsm.VolumeRecord{Key: "uploads", Node: "n1"}
		v := &fsm.State{Level: fsm.NewestLevel, Volumes: []fsm.VolumeRecord{record},
			Nodes: []fsm.Node{{ID: "n1", SharesVolumes: c.shares}, {ID: "n2"}}}
		spec := appspec.Spec{Name: "web", Scale: c.scale,
			Volumes: []appspec.Volume{{Name: "uploads", Scope: appspec.ScopeCluster}}}

		if note := clusterVolumeNote(v, v, spec, record); note != c.want {
			t.Errorf("%s: note = %q, want %q", name, note, c.want)
		}
	}
}
