package status

import (
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestOnlyAnOverdueCheckIsAProblem(t *testing.T) {
	for code, want := range map[fsm.CauseCode]api.State{
		"": api.StateHealthy, fsm.CauseCheckPending: api.StateUpdating, fsm.CauseCheckNeverPassed: api.StateUnhealthy,
	} {
		spec := appspec.Spec{Name: "web", Image: "web"}.WithDefaults()
		v := &fsm.State{
			Level: fsm.NewestLevel,
			Nodes: []fsm.Node{{ID: "a", Status: fsm.NodeAlive}},
			Services: []fsm.Service{{Name: "web", Spec: spec, Decision: fsm.Decision{Desired: 1},
				Revisions: []fsm.Revision{{Number: 1, Build: 1, Spec: spec, Outcome: fsm.Good}}}},
			Containers: []fsm.Container{{Service: "web", Number: 1, Node: "a", Build: 1, Status: true,
				Desired: fsm.Running, Observed: fsm.Running, Code: code, Reason: "no queue"}},
		}

		services, down := describeServices(v, 0)
		if s := services[0]; s.State != want || s.Healthy != 1 || len(down) > 0 {
			t.Errorf("%q: service = %+v, down = %+v, want it to be %s and to count as serving", code, s, down, want)
		}

		problems := clusterImpairments(v, 0)
		isReported := len(problems) == 1 && problems[0].OfApplication && strings.Contains(problems[0].Reason, "no queue")
		if isReported != (want == api.StateUnhealthy) || len(problems) > 1 {
			t.Errorf("%q: problems = %+v, want one of the application only if the check is overdue", code, problems)
		}
	}
}
