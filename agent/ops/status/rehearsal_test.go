package status

import (
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

func TestBrokenRehearsalIsNoProblemOfTheCluster(t *testing.T) {
	spec := appspec.Spec{Name: "shop-r-db", Project: "shop-r", Private: true}.WithDefaults()
	sv := fsm.Service{Name: spec.Name, Spec: spec, Decision: fsm.Decision{Desired: 1},
		Revisions: []fsm.Revision{{Number: 1, Spec: spec}}}
	for _, preview := range []fsm.Preview{{}, {Parent: "shop", Name: "r", Rehearsal: true}} {
		v := &fsm.State{Level: fsm.NewestLevel, Services: []fsm.Service{sv},
			Projects: []fsm.Project{{Name: "shop-r", Isolated: true, Preview: preview}}}
		_, down := describeServices(v, 1e12)
		impaired, problems := append(clusterImpairments(v, 1e12), down...), observeProblems(v, nil, 1e12).Problems
		if (len(impaired) == 0) != preview.Rehearsal || (len(problems) == 0) != preview.Rehearsal {
			t.Errorf("%+v: impairments = %+v, problems = %+v; want none if rehearsed", preview, impaired, problems)
		}
	}
}
