package notify

import (
	"testing"
	"time"

	"orch/agent/internal/plan"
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
