package storage

import (
	"strings"
	"testing"

	"orch/fsm"
)

func TestStatusDoesNotAdviseDeletingTheLastWritesOfALostNode(t *testing.T) {
	v := &fsm.State{
		Volumes:     []fsm.VolumeRecord{{Key: "db", Node: "n2", State: fsm.VolumeReady, Epoch: 9, LostEpoch: 5}},
		Directories: []fsm.VolumeDirectory{{Key: "db", Node: "n1", Epoch: 5}, {Key: "db", Node: "n2", Epoch: 9}, {Key: "db", Node: "n3"}},
	}
	notes := fsm.NoteMessages(VolumeNotes(v))
	if len(notes) != 2 || !strings.Contains(notes[0], "only on n1") || !strings.Contains(notes[1], "under its name on n3 are not used") {
		t.Errorf("notes = %q, want one on the last writes on n1, and the advice to delete only the data on n3", notes)
	}
}
