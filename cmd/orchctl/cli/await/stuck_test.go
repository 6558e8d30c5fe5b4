package await

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/fsm"
)

// clusterAt edits what a node reports in a second of a wait for the service web.
type clusterAt func(second int, o *api.Overview)

// waitInVirtualTime polls each second for ten minutes. It returns when the wait has ended, or -1.
func waitInVirtualTime(t *testing.T, w Rollout, outcome fsm.Outcome, edit clusterAt) (ended int, err error) {
	ended = -1
	w.Service, w.Revision = "web", 1
	w.history = []api.RevisionInfo{{Revision: 1, Build: 1, Outcome: outcome}}
	session := &cli.Session{Stdout: io.Discard, Stderr: io.Discard}

	synctest.Test(t, func(t *testing.T) {
		for second := range 600 {
			o := api.Overview{Status: api.Status{Leader: "n1", Services: []api.ServiceStatus{{Name: "web", Desired: 1}}}}
			edit(second, &o)

			var pending string
			pending, err = checkRollout(t.Context(), session, nil, &w, watchService(o, "web"))
			if pending == "" || err != nil {
				ended = second
				return
			}
			time.Sleep(time.Second)
		}
	})
	return ended, err
}

func addContainer(o *api.Overview, service string, state api.State) *api.Row {
	o.Containers = append(o.Containers, api.Row{Service: service, Number: 1, Node: "n1", Generation: 1,
		Phase: fsm.Running, State: state, Status: state == api.StateHealthy})
	return &o.Containers[len(o.Containers)-1]
}

func lackNode(_ int, o *api.Overview) { o.Status.Services[0].Stuck = "no node has disk=ssd" }

// crashEveryTenSeconds has a container without a health check, which is healthy while it runs.
func crashEveryTenSeconds(second int, o *api.Overview) {
	row := addContainer(o, "web", api.StateCrashing)
	row.Generation += uint64(second / 10)
	row.Status = second%10 < 5
	if !row.Status {
		row.Phase, row.Reason = fsm.Stopped, "exit code 1"
	}
}

func TestWaitOutlastsWhatMayStillSucceed(t *testing.T) {
	for name, c := range map[string]struct {
		rollout Rollout
		outcome fsm.Outcome
		edit    clusterAt
	}{
		"a slow start":               {Rollout{}, fsm.Good, func(_ int, o *api.Overview) { addContainer(o, "web", api.StateStarting) }},
		"a slow start after a crash": {Rollout{}, fsm.Good, func(_ int, o *api.Overview) { addContainer(o, "web", api.StateCrashing) }},
		"a new build that crashes":   {Rollout{}, fsm.Rolling, crashEveryTenSeconds}, // the leader decides
		"an outage during --atomic":  {Rollout{Atomic: true}, fsm.Good, crashEveryTenSeconds},
		"a database that still starts": {Rollout{}, fsm.Good, func(second int, o *api.Overview) {
			crashEveryTenSeconds(second, o)
			addContainer(o, "db", api.StateStarting)
		}},
		"obstacles that pass": {Rollout{}, fsm.Rolling, func(second int, o *api.Overview) {
			if second%50 != 0 {
				lackNode(second, o)
			}
		}},
		"a node without a leader": {Rollout{}, fsm.Rolling, func(second int, o *api.Overview) {
			lackNode(second, o)
			o.Status.Leader = ""
		}},
	} {
		if ended, err := waitInVirtualTime(t, c.rollout, c.outcome, c.edit); ended >= 0 {
			t.Errorf("%s: the wait ended after %d s with the error %v, want it to go on", name, ended, err)
		}
	}
}

func TestWaitGivesUpAfterAMinuteOnWhatNeedsItsUser(t *testing.T) {
	for want, c := range map[string]struct {
		rollout Rollout
		outcome fsm.Outcome
		edit    clusterAt
	}{
		"(no node has disk=ssd); the rollout goes on in the cluster": {Rollout{}, fsm.Rolling, lackNode},
		"(no node has disk=ssd); the cluster starts it":              {Rollout{Earlier: true}, fsm.Good, lackNode},
		"is crashing: exit code 1); the cluster keeps trying":        {Rollout{Earlier: true}, fsm.Good, crashEveryTenSeconds},
		"has not become healthy": {Rollout{Earlier: true}, fsm.Good, func(_ int, o *api.Overview) {
			addContainer(o, "web", api.StateUnhealthy)
		}},
		"its preview sleeps": {Rollout{}, fsm.Rolling, func(_ int, o *api.Overview) {
			o.Status.Services[0].State = api.StateSleeping
		}},
	} {
		ended, err := waitInVirtualTime(t, c.rollout, c.outcome, c.edit)
		wantError(t, err, want)
		if ended < 60 || ended > 70 {
			t.Errorf("%s: the wait ended after %d s, want about a minute", want, ended)
		}
	}
}

func TestWaitSaysThatTheNodeHasNoLeader(t *testing.T) {
	w := &Rollout{Service: "web", Revision: 1, history: []api.RevisionInfo{{Revision: 1, Outcome: fsm.Rolling}}}
	text, _ := checkRollout(t.Context(), &cli.Session{}, nil, w, watchedService{name: "web"})
	if !strings.Contains(text, "has no leader") {
		t.Errorf("progress = %q, want the lack of a leader", text)
	}
}

func TestAtomicDoesNotSayThatAStuckRolloutGoesOn(t *testing.T) {
	_, err := waitInVirtualTime(t, Rollout{Atomic: true}, fsm.Rolling, lackNode)
	if err == nil || !strings.HasSuffix(err.Error(), "(no node has disk=ssd)") {
		t.Errorf("error = %v, want one that ends with the cause", err)
	}
}

func TestUnchangedServiceThatServesEndsTheWaitAtOnce(t *testing.T) {
	for name, edit := range map[string]clusterAt{
		"one of two containers crashes": func(second int, o *api.Overview) {
			crashEveryTenSeconds(second, o)
			addContainer(o, "web", api.StateHealthy).Number = 2
		},
		"a sleeping preview": func(_ int, o *api.Overview) {
			o.Status.Services[0].State, o.Status.Services[0].Desired = api.StateSleeping, 0
		},
	} {
		if ended, err := waitInVirtualTime(t, Rollout{Earlier: true}, fsm.Good, edit); ended != 0 || err != nil {
			t.Errorf("%s: the wait ended after %d s with the error %v, want success at once", name, ended, err)
		}
	}
}

func TestStartGivesUpOnAStuckService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		watch := newStartWatch()
		s := watchedService{name: "web", status: api.ServiceStatus{Stuck: "no node has disk=ssd"}}
		s.cluster.Status.Leader = "n1"
		if pending, err := watch.check(s); pending == "" || err != nil {
			t.Errorf("pending = %q, error = %v; want a wait", pending, err)
		}

		time.Sleep(stuckLimit)
		_, err := watch.check(s)
		wantError(t, err, "no node has disk=ssd")
	})
}
