package apply

import (
	"testing"

	"orch/agent/api"
	"orch/fsm"
)

func TestStartingAPendingServiceRepeatsItsDeployment(t *testing.T) {
	d := api.DeploymentInfo{Command: fsm.CommandApply, Outcome: fsm.Rolling, Revisions: map[string]uint64{"web": 1}}
	p := Result{Plan: api.Plan{Service: "web", Base: 1, Revision: 1, StartPending: true}}
	if !isRepeatOf(d, []Result{p}) {
		t.Error("the apply is no repeat, so it would not renew the deadline")
	}
}
