package api

import (
	"strings"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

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
