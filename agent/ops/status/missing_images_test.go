package status

import (
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

func TestPrunedImageImpairsOnlyAMigrationThatHasYetToRun(t *testing.T) {
	spec := appspec.Spec{Name: "migrate", RunOnce: true}
	revision := fsm.Revision{Number: 1, Build: 1, Spec: spec, Fingerprint: "1:a"}
	v := &fsm.State{
		Level: fsm.NewestLevel, Nodes: []fsm.Node{{ID: "n1", Status: fsm.NodeAlive}},
		Services: []fsm.Service{{Name: spec.Name, Spec: spec, Revisions: []fsm.Revision{revision}}},
		Images: []fsm.KeptImage{{
			Key: "1:a", Pushed: []string{"migrate"}, Copies: []fsm.ImageCopy{{Node: "n1", Failed: true}},
		}},
	}
	if got := missingImages(v); len(got) != 1 {
		t.Errorf("before its run: impairments = %+v, want one", got)
	}
	v.Services[0].Finished = []fsm.FinishedContainer{{Build: 1, Number: 1}}
	if got := missingImages(v); len(got) != 0 {
		t.Errorf("after its run: impairments = %+v, want none", got)
	}
}
