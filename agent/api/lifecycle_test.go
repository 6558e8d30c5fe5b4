package api

import (
	"strings"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

func TestFinishedAndWaitingServicesAreShown(t *testing.T) {
	service := func(spec appspec.Spec, finished ...fsm.FinishedContainer) fsm.Service {
		spec = spec.WithDefaults()
		r := fsm.Revision{Number: 1, Build: 1, Spec: spec, Outcome: fsm.Rolling}
		if len(finished) > 0 && finished[0].Failed {
			r.Outcome = fsm.Failed
		}
		return fsm.Service{Name: spec.Name, Spec: spec, Revisions: []fsm.Revision{r}, Decision: fsm.Decision{Desired: 1}, Finished: finished}
	}
	v := &fsm.State{Level: appspec.ComposeLevel, Services: []fsm.Service{
		service(appspec.Spec{Name: "app", DependsOn: map[string]string{"migrate": appspec.ConditionCompleted, "seed": appspec.ConditionCompleted}}),
		service(appspec.Spec{Name: "migrate", RunOnce: true}, fsm.FinishedContainer{Build: 1, Number: 1, Node: "a", Failed: true, Reason: "exit code 3"}),
		service(appspec.Spec{Name: "seed", RunOnce: true}, fsm.FinishedContainer{Build: 1, Number: 1, Node: "b", Reason: "exit code 0"}),
	}}
	rows, services := WithUnscheduled(v, Rows(v), nil), Services(v, 0)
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
		if got := revisionHistory(v, v.Services[i])[0].RevisionProgress; got != want.progress {
			t.Errorf("progress of %s = %+v, want %+v", services[i].Name, got, want.progress)
		}
	}
	if list := LifecycleImpairments(v); len(list) != 2 || list[0].What != "dependency" || !strings.Contains(list[1].Meaning, "orchctl restart migrate") {
		t.Errorf("impairments = %+v, want those of app and migrate", list)
	}
}

func TestServiceWithoutContainersShowsWhy(t *testing.T) {
	spec := appspec.Spec{Name: "web", Image: "web:2", Before: []string{"migrate"}}.WithDefaults()
	good := fsm.Revision{Number: 1, Build: 1, Spec: appspec.Spec{Name: "web", Image: "web:1"}, Outcome: fsm.Good}
	failed := fsm.Revision{Number: 2, Build: 2, Spec: spec, Outcome: fsm.Failed, Reason: "the before command failed"}
	for _, c := range []struct {
		revisions []fsm.Revision
		unplaced  map[string]fsm.Container
		phase     fsm.Phase
		reason    string
	}{
		{[]fsm.Revision{failed}, nil, PhaseFailed, "the before command failed"},
		{[]fsm.Revision{good, failed}, nil, fsm.Pending, "starting revision 1"},
		{[]fsm.Revision{good, failed}, map[string]fsm.Container{"web": {Number: 1, Reason: "no node has a=b"}}, fsm.Pending, "no node has a=b"},
	} {
		v := &fsm.State{Level: fsm.ProjectLevel,
			Services: []fsm.Service{{Name: "web", Spec: spec, Revisions: c.revisions, Task: fsm.Task{Build: 2, Phase: fsm.Stopped}}}}
		if rows := WithUnscheduled(v, nil, c.unplaced); len(rows) != 1 || rows[0].Phase != c.phase || !strings.HasPrefix(rows[0].Reason, c.reason) {
			t.Errorf("rows = %+v, want one that is %s: %s", rows, c.phase, c.reason)
		}
	}
}
