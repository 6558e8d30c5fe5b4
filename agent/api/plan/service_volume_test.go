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
