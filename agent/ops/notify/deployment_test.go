package notify

import (
	"strings"
	"testing"
	"time"

	"orch/agent/api/plan"
	"orch/fsm"
)

func TestEachFailingDeploymentIsReportedOnce(t *testing.T) {
	withCluster(t, func(c *testCluster) {
		p := Problem{Key: "failing:web"}
		for range 2 { // from then on, the alert is held open
			c.observeFor(2*time.Minute, p)
			c.observeFor(time.Minute)
		}
		c.expect("ops", "problem failing:web", "resolved failing:web", "problem failing:web")
		for _, leader := range []string{"n2", "n3"} { // the second deployment follows without a recovery
			p.DeployedAt = time.Now().UnixMilli()
			c.observeFor(2*time.Minute, p)
			c.elect(leader)
			c.observeFor(time.Hour, p)
			c.expect("ops", "problem failing:web")
		}
		c.observeFor(time.Minute)
		c.expect("ops", "resolved failing:web")
	})
}

func TestKillAfterTheNextRolloutIsReportedAgain(t *testing.T) {
	for since, want := range map[int64]int{50: 1, 250: 0} {
		v := &fsm.State{
			Services: []fsm.Service{{Name: "web", Revisions: []fsm.Revision{{At: 100, Ended: 200, Outcome: fsm.Good}}}},
			Events:   []fsm.Event{{Index: 1, At: 300, Kind: fsm.EventOOMKilled, Service: "web"}},
		}
		v.Notifications.Alerts = []fsm.Alert{{Key: "oom:web", Firing: true, Since: since, Count: 1}}
		c, _ := planEvents(v, func(*fsm.State, fsm.Event) string { return "" }, plan.Now{})
		if len(c.Notices) != want {
			t.Errorf("alert open since %d: notices = %+v, want %d", since, c.Notices, want)
		}
	}
}

func TestFailureAfterARolloutIsNotFlapping(t *testing.T) {
	v := &fsm.State{
		Services: []fsm.Service{{Name: "web", Revisions: []fsm.Revision{{At: 100, Ended: 200, Outcome: fsm.Good}}}},
		Events:   []fsm.Event{{Index: 1, At: 300, Kind: "job-failed", Service: "web"}},
	}
	for _, a := range []fsm.Alert{{Firing: true, Since: 50}, {ClearSince: 50}} {
		a.Key, a.Count = "job:web/", 2
		v.Notifications.Alerts = []fsm.Alert{a}
		c, _ := planEvents(v, func(*fsm.State, fsm.Event) string { return "" }, plan.Now{})
		if len(c.Put) != 1 || resolveAfter(c.Put[0].Count) != resolveAfter(1) {
			t.Errorf("%+v became %+v, want it to resolve like a first failure", a, c.Put)
		}
	}
}

func TestDurationAfterASecondNoticeSaysWhereItStarts(t *testing.T) {
	const minute = 60_000
	a := fsm.Alert{Firing: true, Since: minute, Count: 1}
	a, _ = advanceAlert(a, &Problem{DeployedAt: 60 * minute}, false, 62*minute)
	a, _ = advanceAlert(a, nil, false, 65*minute)
	a, notices := advanceAlert(a, nil, false, 66*minute)
	if len(notices) != 1 || !strings.Contains(notices[0].Advice, "after which it lasted 5m") || a.Count != 1 {
		t.Errorf("notices = %+v, count = %d, want the time since the deployment, and 1", notices, a.Count)
	}
}
