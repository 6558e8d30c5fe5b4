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

func TestSteadyCountsDownOnlyForHealthyNewContainers(t *testing.T) {
	good := fsm.Revision{Number: 1, Build: 1, Outcome: fsm.Good}
	for name, c := range map[string]struct {
		newestBuild, build uint64
		healthy            bool
		now, want          int64
	}{
		"new":              {2, 2, true, 4000, 7000},
		"already steady":   {2, 2, true, 20_000, 0},
		"not healthy":      {2, 2, false, 4000, 0},
		"of the old build": {2, 1, true, 4000, 0},
		"rolled back":      {1, 1, true, 4000, 0},
	} {
		newest := fsm.Revision{Number: 2, Build: c.newestBuild, Outcome: fsm.Rolling}
		row := fsm.Container{Build: c.build, Status: c.healthy, Since: 1000, Desired: fsm.Running, Observed: fsm.Running}
		sv := fsm.Service{Revisions: []fsm.Revision{good, newest}}
		if got := sv.SteadyIn(row, c.now); got != c.want {
			t.Errorf("%s: %d ms are left, want %d", name, got, c.want)
		}
	}
}
