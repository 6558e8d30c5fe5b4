package control

import (
	"strings"
	"testing"
	"time"

	"orch/agent/control/health"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestRejectedHostIsRecordedAtOnceAndOnlyOnce(t *testing.T) {
	spec := appspec.Spec{Name: "web",
		Health: appspec.Health{StartTimeout: appspec.Duration(5 * time.Minute)}}.WithDefaults()
	sv := fsm.Service{Name: "web", Spec: spec}
	o := health.History{Verdict: health.Failed, Code: fsm.CauseHostRejected, Reason: "GET / returned 400 for Host a"}
	plan := func(level int, row fsm.Container, age time.Duration) []Action {
		rp := newRepairPlanner(&fsm.State{Level: level}, map[rowKey]health.History{rowKeyOf(row): o}, age.Milliseconds())
		rp.planRunning(row, sv)
		return rp.plan
	}
	actions := plan(fsm.DeploymentLevel, fsm.Container{}, 0)
	if len(actions) != 1 {
		t.Fatalf("plan = %+v, want one action", actions)
	}
	set := actions[0].Command.(fsm.SetStatus)
	if set.Code != "host-rejected" || !strings.Contains(set.Reason, "for Host a; set health.host") {
		t.Errorf("command = %+v, want the code and the key", set)
	}
	recorded := fsm.Container{Code: set.Code, Reason: set.Reason}
	if again := plan(fsm.DeploymentLevel, recorded, time.Minute); again != nil {
		t.Errorf("plan after it was recorded = %+v, want none", again)
	}
	if older := plan(fsm.ProjectLevel, fsm.Container{}, 0); older != nil {
		t.Errorf("plan at a level without codes = %+v, want none, or it would repeat forever", older)
	}
}

func TestUnhealthyReasonIsNotThatOfThePlacement(t *testing.T) {
	const unchecked = "it runs, but has not passed its health check"
	for want, row := range map[string]fsm.Container{
		"its node has not started it yet":         {Observed: fsm.Starting, Reason: "fixed at 2 containers"},
		unchecked:                                 {Observed: fsm.Running, Reason: "stand-in for other containers"},
		unchecked + "; the image exposes port 80": {Observed: fsm.Running, Reason: fsm.ReasonExposedPort + "80"},
		"exit code 1":                             {Observed: fsm.Pending, Reason: "exit code 1", Failures: 1},
		"refused":                                 {Observed: fsm.Running, Reason: "refused", Code: fsm.CauseSlowStart},
	} {
		if got := unhealthyReason(row); got != want {
			t.Errorf("reason = %q, want %q", got, want)
		}
	}
}

func TestFixedCountDoesNotMentionRequests(t *testing.T) {
	sv := fsm.Service{Spec: appspec.Spec{Scale: appspec.Scale{Min: 2, Max: 2}}.WithDefaults()}
	if d := decideReplicas(sv, 1e6); d.Desired != 2 || d.Reason != "fixed at 2 containers" {
		t.Errorf("decision = %+v, want a fixed count of 2", d)
	}
}
