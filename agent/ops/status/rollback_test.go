package status

import (
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

func TestUnfinishedRollbackIsTheOnlyImpairmentAndIsNotifiedLate(t *testing.T) {
	v := fsm.State{Level: fsm.NewestLevel, Stamp: 1000, Histories: []fsm.ProjectHistory{{
		Project:     "shop",
		Deployments: []fsm.Deployment{{Number: 3, At: 1000, Outcome: fsm.Rolling, To: 1, Undo: 2}},
		Rollback:    fsm.DataRollback{Phase: fsm.RollbackRestoring},
	}}}
	web := appspec.Spec{Name: "web", DependsOn: map[string]string{"db": appspec.ConditionHealthy}}
	for _, spec := range []appspec.Spec{{Name: "db"}, web} {
		spec.Project, spec.Private = "shop", true
		v.Services = append(v.Services, fsm.Service{Name: spec.Name, Spec: spec.WithDefaults(), Stopped: true,
			Decision: fsm.Decision{Desired: 1}, Revisions: []fsm.Revision{{Number: 1, Spec: spec.WithDefaults()}}})
	}

	if _, down := describeServices(&v, v.Stamp); len(down) > 0 {
		t.Errorf("services that are down = %+v, want none", down)
	}
	for after, expected := range map[time.Duration]bool{time.Minute: true, usualRollbackTime: false} {
		got := observeProblems(&v, nil, v.Stamp+after.Milliseconds()).Problems
		if len(got) != 1 || got[0].Key != "rollback:shop" || got[0].Expected != expected {
			t.Errorf("problems after %s = %+v, want only the rollback, with Expected = %t", after, got, expected)
		}
	}
}
