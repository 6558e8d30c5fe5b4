package control

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/control/health"
	"orch/fsm"
	"orch/fsm/appspec"
)

// An unresponsive container leaves the rotation while another serves, and returns unchanged when it
// recovers. It is replaced only if it stays unresponsive.
func TestBusyContainerIsReplacedOnlyAfterSilenceLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a", "b", "c")
		defer c.startDefaultRunners("a", "b", "c")()
		_, stop := c.startLeader("a")
		defer stop()
		s := testSpec(1)
		s.Health.Silence = appspec.Duration(20 * time.Second)
		c.mustPropose(fsm.PutService{Spec: s})
		c.waitUntil(2*time.Second, "one serves", healthyRows(1))
		first := mustRow(t, c, 1)

		c.net.container(rowAddr(first)).setFaults(false, true)
		c.holdsFor(2*time.Second, "busy for a moment: nothing happens", func(v *fsm.State) bool { return mustRow(t, c, 1) == first })
		c.waitUntil(4*time.Second, "a stand-in takes its place", func(v *fsm.State) bool {
			rotation := v.Rotation("acts")
			if len(rotation) == 0 {
				t.Fatal("the last one has left the rotation")
			}
			return len(rotation) == 1 && rotation[0].StandIn
		})
		if p := Upcoming(c.View(), nowMillis(), nil); !slices.ContainsFunc(p, func(p Pending) bool { return p.What == "replace acts/1" && p.DueMS > 10_000 }) {
			t.Errorf("pending: %+v", p)
		}
		c.net.container(rowAddr(first)).setFaults(false, false)
		c.waitUntil(3*time.Second, "it is back, and the stand-in goes", func(v *fsm.State) bool { return len(v.Rows("acts")) == 1 && healthyRows(1)(v) })
		if now := mustRow(t, c, 1); now.Generation != 1 || now.Silent != 0 {
			t.Errorf("it was replaced: %+v", now)
		}

		c.net.container(rowAddr(first)).setFaults(false, true)
		took := c.waitUntil(40*time.Second, "it hangs: replaced", func(*fsm.State) bool { return mustRow(t, c, 1).Generation == 2 })
		if took < 20*time.Second || took > 25*time.Second {
			t.Errorf("replaced after %s", took)
		}
		c.waitUntil(3*time.Second, "healthy again", func(*fsm.State) bool { return mustRow(t, c, 1).Status })
	})
}

// Older nodes cannot read the silent status, so the row is restarted as they would do it.
func TestUnresponsiveRowIsRestartedBelowLevel3(t *testing.T) {
	row := fsm.Container{Service: "acts", Number: 1, Generation: 1, Node: "a", Port: 8000, Status: true,
		Proven: true, Desired: fsm.Running, Observed: fsm.Running}
	v := &fsm.State{Level: 2, Services: []fsm.Service{{Name: "acts", Spec: testSpec(1)}},
		Nodes: []fsm.Node{{ID: "a", Status: fsm.NodeAlive}}, Containers: []fsm.Container{row}}
	observations := map[rowKey]health.History{rowKeyOf(row): {Verdict: health.Timeout, WasHealthy: true,
		Failures: health.MaxTimeouts, Reason: "timeout"}}
	for level, want := range map[int]string{2: "relaunch", 3: "setstatus"} {
		v.Level = level
		if plan := planHealth(v, observations, 1, 0); len(plan) != 1 || commandName(plan[0].Command) != want {
			t.Errorf("level %d: %+v, want %s", level, plan, want)
		}
	}
}

// The event says how long the container was unresponsive.
func TestPausedContainerIsReplaced(t *testing.T) {
	withThreeNodes(t, 3, func(c *fakeCluster, _ *Control) {
		c.net.container(rowAddr(mustRow(t, c, 3))).setFaults(false, true)
		c.waitUntil(6*time.Second, "relaunched", func(v *fsm.State) bool {
			return slices.ContainsFunc(v.Events, func(e fsm.Event) bool {
				return e.Kind == "relaunched" && e.Number == 3 && strings.HasSuffix(e.Reason, "unresponsive for 1s: timeout 750ms")
			})
		})
	})
}

// A container that has hung before waits for its backoff without losing its silent status.
func TestUnresponsiveStatusSurvivesBackoff(t *testing.T) {
	row := fsm.Container{Service: "acts", Number: 1, Generation: 3, Node: "a", Port: 8000, Status: true,
		Proven: true, Desired: fsm.Running, Observed: fsm.Running, Failures: 2, Since: 1, Silent: 1}
	v := &fsm.State{Level: 3, Services: []fsm.Service{{Name: "acts", Spec: testSpec(1)}},
		Nodes: []fsm.Node{{ID: "a", Status: fsm.NodeAlive}}, Containers: []fsm.Container{row}}
	observations := map[rowKey]health.History{rowKeyOf(row): {Verdict: health.Timeout, WasHealthy: true,
		Failures: health.MaxTimeouts, Reason: "timeout"}}
	plan := planHealth(v, observations, 1500, 0)
	if c, ok := plan[0].Command.(fsm.SetStatus); !ok || c.Status || !c.Silent {
		t.Fatalf("out of rotation first: %+v", plan)
	}
	v.Containers[0].Status = false
	if plan = planHealth(v, observations, 1500, 0); len(plan) != 1 || commandName(plan[0].Command) != "backoff" {
		t.Errorf("then it waits: %+v", plan)
	}
}

// If the stand-in also covered for an outdated row, one container fewer would serve.
func TestStandInForUnresponsiveRowCoversNoOtherRow(t *testing.T) {
	old := fsm.Container{Service: "acts", Number: 1, Node: "a", Desired: fsm.Running, Status: true, Proven: true, Build: 1}
	s := replicaSet{service: fsm.Service{Name: "acts", Spec: testSpec(2)}, wanted: 2, proven: true,
		unresponsive: 1, notServing: 1, outdated: []fsm.Container{old}}
	s.standIns = []fsm.Container{{Service: "acts", Number: 3, Desired: fsm.Running, Status: true, StandIn: true}}
	v := &fsm.State{Nodes: []fsm.Node{{ID: "a", Status: fsm.NodeAlive}}}
	if plan := s.planRenewals(v, newScheduler(v), rebalanceMove{}, 0); len(plan) != 0 {
		t.Errorf("plan = %+v, want none", plan)
	}
	s.unresponsive, s.notServing, s.outdated = 0, 0, []fsm.Container{old}
	if plan := s.planRenewals(v, newScheduler(v), rebalanceMove{}, 0); len(plan) != 1 {
		t.Errorf("plan = %+v, want one replacement once all others respond", plan)
	}
}
