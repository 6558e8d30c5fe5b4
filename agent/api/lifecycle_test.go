package api

import (
	"strings"
	"testing"

	"orch/fsm"
)

func TestFinishedAndWaitingServicesAreShown(t *testing.T) {
	service := func(spec fsm.Spec, finished ...fsm.FinishedContainer) fsm.Service {
		spec = spec.WithDefaults()
		r := fsm.Revision{Number: 1, Build: 1, Spec: spec, Outcome: fsm.Rolling}
		if len(finished) > 0 && finished[0].Failed {
			r.Outcome = fsm.Failed
		}
		return fsm.Service{Name: spec.Name, Spec: spec, Revisions: []fsm.Revision{r}, Decision: fsm.Decision{Desired: 1}, Finished: finished}
	}
	v := &fsm.State{Level: fsm.ComposeLevel, Services: []fsm.Service{
		service(fsm.Spec{Name: "app", DependsOn: map[string]string{"migrate": fsm.ConditionCompleted, "seed": fsm.ConditionCompleted}}),
		service(fsm.Spec{Name: "migrate", RunOnce: true}, fsm.FinishedContainer{Build: 1, Number: 1, Node: "a", Failed: true, Reason: "exit code 3"}),
		service(fsm.Spec{Name: "seed", RunOnce: true}, fsm.FinishedContainer{Build: 1, Number: 1, Node: "b", Reason: "exit code 0"}),
	}}
	rows, services := withUnscheduled(v, Rows(v)), Services(v, 0)
	for i, want := range []struct {
		phase    fsm.Phase
		desired  int
		reason   string
		progress RevisionProgress
	}{
		{fsm.Pending, 1, "waiting for migrate to complete, but it has failed", RevisionProgress{Waiting: rows[0].Reason, Blocked: true}},
		{PhaseFailed, 0, "failed: exit code 3", RevisionProgress{RunFailed: true}},
		{PhaseCompleted, 0, "completed", RevisionProgress{Completed: true}},
	} {
		if s := services[i]; rows[i].Phase != want.phase || s.Desired != want.desired || !strings.HasPrefix(s.ScaleReason, want.reason) {
			t.Errorf("row = %+v, service = %+v; want %+v", rows[i], s, want)
		}
		if got := History(v, v.Services[i])[0].RevisionProgress; got != want.progress {
			t.Errorf("progress of %s = %+v, want %+v", services[i].Name, got, want.progress)
		}
	}
	if list := LifecycleImpairments(v); len(list) != 2 || list[0].What != "dependency" || !strings.Contains(list[1].Meaning, "orchctl restart migrate") {
		t.Errorf("impairments = %+v, want those of app and migrate", list)
	}
}
