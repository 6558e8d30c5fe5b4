package status

import (
	"slices"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/agent/api/stats"
	"orch/agent/ops/notify"
	"orch/fsm"
	"orch/fsm/appspec"
)

// projectOf returns a project whose services each have one healthy container. The names must be sorted.
func projectOf(names ...string) *fsm.State {
	v := &fsm.State{Level: fsm.NewestLevel, Nodes: []fsm.Node{{ID: "n1", Status: fsm.NodeAlive}}}
	for _, name := range names {
		spec := appspec.Spec{Name: name, Project: "shop", Private: true}.WithDefaults()
		v.Services = append(v.Services, fsm.Service{Name: name, Spec: spec, Decision: fsm.Decision{Desired: 1},
			Revisions: []fsm.Revision{{Number: 1, Build: 1, Spec: spec, Outcome: fsm.Good}}})
		v.Containers = append(v.Containers, fsm.Container{Service: name, Number: 1, Node: "n1", Build: 1,
			Status: true, WasHealthy: true, Desired: fsm.Running, Observed: fsm.Running})
	}
	return v
}

func wantNotified(t *testing.T, v *fsm.State, measured []notify.Problem, now int64, want ...string) {
	t.Helper()
	problems := append(observeProblems(v, map[string]api.NodeProblems{"n1": {}}, now).Problems, measured...)

	var keys []string
	for _, p := range foldSharedFailures(v, problems, now) {
		if !p.Expected {
			keys = append(keys, p.Key)
		}
	}
	if !slices.Equal(keys, want) {
		t.Errorf("notified problems = %q, want %q", keys, want)
	}
}

func TestSharedFailureIsOneNotification(t *testing.T) {
	const key = "service:web/health"
	failing := []notify.Problem{{Key: "failing:web"}}
	v := projectOf("web")
	v.Containers[0].UnhealthySince = 1
	v.Containers[0].FailingOn = "n1"
	wantNotified(t, v, failing, 2, key)

	services, down := describeServices(v, alertTime.UnixMilli())
	if s := services[0]; len(down) != 0 || s.State != api.StateUnhealthy || s.Healthy+s.Ready != 0 {
		t.Errorf("service = %+v, down = %+v; want it unhealthy, but not down", s, down)
	}

	v.Containers[0].Desired = fsm.Draining
	v.Notifications.Alerts = []fsm.Alert{{Key: key, Count: 1, Firing: true}}
	if got := foldSharedFailures(v, nil, 2); len(got) != 1 || got[0].Key != key {
		t.Errorf("problems during a restart = %+v, want %s to stay open", got, key)
	}

	v = projectOf("web")
	v.Notifications.Alerts = []fsm.Alert{{Key: key, Count: 1, ClearSince: 1}}
	wantNotified(t, v, failing, stats.AlertWindow.Milliseconds())
	wantNotified(t, v, failing, stats.AlertWindow.Milliseconds()+1, "failing:web")
}

func TestSharedFailureKeepsTheAdviceForAnOverload(t *testing.T) {
	now := alertTime.UnixMilli()
	v := projectOf("web")
	v.Services[0].Spec.Scale.Workers = 4
	v.Containers[0].UnhealthySince = 1
	observed := observeProblems(v, map[string]api.NodeProblems{"n1": {}}, now).Problems

	problems := foldSharedFailures(v, slices.Concat(observed, measuredProblems(v, givingUp(), now)), now)
	notified := slices.DeleteFunc(problems, func(p notify.Problem) bool { return p.Expected })
	if len(notified) != 1 {
		t.Fatalf("notified problems = %+v, want one", notified)
	}

	for _, want := range []string{"check what they depend on", "for too many requests, write 'max_in_flight: 8'"} {
		if got := notified[0].Advice; !strings.Contains(got, want) {
			t.Errorf("advice = %q, want %q in it", got, want)
		}
	}
}

func TestSharedFailureNamesItsCauseAndEffect(t *testing.T) {
	v := projectOf("admin", "db", "web")
	wantReason := func(want string) {
		t.Helper()
		if got := describeSharedFailure(v, v.Services[2]).Reason; !strings.Contains(got, want) {
			t.Errorf("reason = %q, want %q in it", got, want)
		}
	}

	v.Containers[2].UnhealthySince = 1
	wantReason("together, and keep serving; web/1")

	v.Containers[0].UnhealthySince = 1
	wantReason("admin, which they may need, is unhealthy too")

	v.Containers[1].Status = false
	wantReason("db, which they may need, is down")

	v.Services[2].Spec.Ready = &appspec.Probe{Path: "/ready"}
	v.Services[2].Revisions[0].Spec = v.Services[2].Spec
	wantReason("get no traffic")
}

func TestRestartAfterCleanExitIsNoProblem(t *testing.T) {
	now := alertTime.UnixMilli()
	v := projectOf("queue")
	v.Containers[0] = fsm.Container{Service: "queue", Number: 1, Node: "n1", Build: 1, Since: now, Failures: 1,
		Desired: fsm.Running, Observed: fsm.Pending, Restarts: fsm.Restarts{At: now, Clean: true}}

	wantNotified(t, v, nil, now)
	if services, down := describeServices(v, now); len(down) != 0 || services[0].Planned != api.PlannedStart {
		t.Errorf("services = %+v, down = %+v; want a planned start", services, down)
	}

	wantNotified(t, v, nil, alertTime.AddDate(0, 0, 1).UnixMilli(), "containers:queue")

	v.Containers[0].Failures = 2
	wantNotified(t, v, nil, now, "containers:queue")
}
