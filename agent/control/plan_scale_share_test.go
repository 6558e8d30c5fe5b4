package control

import (
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

func TestAutoscalingStopsAtTheShareOfAProjectWithAScopedUser(t *testing.T) {
	const now = 1_000_000
	spec := appspec.Spec{Name: "web", Project: "stage", Scale: appspec.Scale{Min: 1, Max: 500}}.WithDefaults()
	busy := fsm.Service{Name: "web", Spec: spec, Buckets: []fsm.Bucket{{Second: now/1000 - 1, Count: 1e6}}}
	for scope, want := range map[fsm.UserScope]int{"stage": 250, "previews:stage": 500, "": 500} {
		v := &fsm.State{Services: []fsm.Service{busy}, Trust: fsm.Trust{Users: []fsm.User{{Name: "ci",
			Role: fsm.RoleDeploy, Projects: scope}}}}
		plan := planScale(v, now)
		if len(plan) != 1 || plan[0].Command.(fsm.Decide).Decision.Desired != want {
			t.Fatalf("scope %q: plan = %+v, want %d containers", scope, plan, want)
		}
		if v.Services[0].Decision.Desired = want; len(planScale(v, now)) > 0 {
			t.Errorf("scope %q: second plan = %+v, want no action", scope, planScale(v, now))
		}
	}
}
