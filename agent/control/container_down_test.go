package control

import (
	"testing"
	"time"

	"orch/agent/control/health"
	"orch/fsm"
	"orch/fsm/appspec"
)

func limitedWeb(restart string, replicas int) appspec.Spec {
	return appspec.Spec{Name: "web", Image: "web:1", Restart: restart,
		Scale: appspec.Scale{Min: replicas, Max: replicas}}
}

// newLimitedCluster returns a cluster in which spec is rolled out.
func newLimitedCluster(t *testing.T, spec appspec.Spec) *lifecycleCluster {
	c := newLifecycleCluster(t)
	c.apply(fsm.SetLevel{Level: fsm.SafeDefaultsLevel, Seen: c.s.Applied})
	c.deploy(spec)
	c.advance(time.Minute)
	return c
}

// failWeb makes the container of web with the highest number fail by itself.
func (c *lifecycleCluster) failWeb() fsm.Container {
	c.t.Helper()
	rows := c.s.Rows("web")
	report := observationOf(rows[len(rows)-1], fsm.Stopped)
	report.Failed, report.Reason = true, "exit code 3"
	c.apply(report)
	c.advance(2 * time.Minute)
	return rows[len(rows)-1]
}

func (c *lifecycleCluster) wantWeb(serving, down int) {
	c.t.Helper()
	sv, _ := c.s.Service("web")
	gotServing, gotDown := len(c.s.Rotation("web")), len(sv.DownContainers(sv.Newest().Build))
	if gotServing != serving || gotDown != down || len(c.s.Rows("web")) != serving {
		c.t.Fatalf("%d containers serve and %d stay down, want %d and %d: %+v", gotServing, gotDown, serving, down,
			c.s.Rows("web"))
	}
}

func TestLimitedRestartsDoNotCountWhatOrchCauses(t *testing.T) {
	for name, cause := range map[string]func(c *lifecycleCluster, node string){
		"drain": func(c *lifecycleCluster, node string) {
			c.apply(fsm.DrainNode{ID: node, Deadline: c.now + time.Hour.Milliseconds()})
		},
		"lost node": func(c *lifecycleCluster, node string) { c.setNode(node, fsm.NodeDead) },
		"reboot":    func(c *lifecycleCluster, _ string) { c.exit("web", false) },
		"restart": func(c *lifecycleCluster, _ string) {
			c.apply(fsm.PutService{Spec: limitedWeb("no", 1).WithDefaults(), Restart: "again"})
		},
		"stop and start": func(c *lifecycleCluster, _ string) {
			c.apply(fsm.StopService{Service: "web", Stopped: true})
			c.advance(time.Minute)
			c.apply(fsm.StopService{Service: "web"})
		},
		"failed stand-in of a drain": func(c *lifecycleCluster, node string) {
			c.unhealthy["web"] = true
			c.apply(fsm.DrainNode{ID: node, Deadline: c.now + time.Hour.Milliseconds()})
			c.advance(5 * time.Second)
			c.unhealthy["web"] = false
			c.failWeb()
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newLimitedCluster(t, limitedWeb("no", 1))
			cause(c, c.s.Containers[0].Node)
			c.advance(2 * time.Minute)
			c.wantWeb(1, 0)
			if c.starts["web:1"] < 2 {
				t.Error("no container was started")
			}
		})
	}
}

func TestFailedContainerIsRestartedAsRestartSays(t *testing.T) {
	for restart, runs := range map[string]int{"no": 1, "on-failure:2": 3} {
		c := newLimitedCluster(t, limitedWeb(restart, 1))
		for range runs {
			c.wantWeb(1, 0)
			c.failWeb()
		}
		c.wantWeb(0, 1)
		c.wantStarts("web:1", runs)

		if sv, _ := c.s.Service("web"); c.s.ExpectsContainer(sv) || sv.IsOneTime() || len(missingContainers(c.s)) > 0 {
			t.Errorf("%s: requests or a reboot wait for the service, or it counts as a migration", restart)
		}
		c.deploy(dependent("app:1", "web", appspec.ConditionHealthy))
		c.wantWait("app", "it has failed", true)
	}

	c := newLimitedCluster(t, limitedWeb(appspec.RestartOnFailure, 1))
	for range 5 {
		c.failWeb()
	}
	c.wantWeb(1, 0)
}

func TestApplyAndStartRunOnlyWhatStayedDown(t *testing.T) {
	spec := limitedWeb("no", 2)
	for _, command := range []fsm.Command{fsm.PutService{Spec: spec.WithDefaults()}, fsm.StopService{Service: "web"}} {
		c := newLimitedCluster(t, spec)
		row := c.failWeb()
		c.apply(fsm.DrainNode{ID: row.Node, Deadline: c.now + time.Hour.Milliseconds()})
		c.advance(time.Minute)
		c.wantWeb(1, 1)

		for range 2 {
			c.apply(command)
			c.advance(time.Minute)
		}
		c.wantWeb(2, 0)
		c.wantStarts("web:1", 3)
	}
}

func TestRerunThatFailsAgainIsNoSuccess(t *testing.T) {
	c := newLimitedCluster(t, limitedWeb("no", 1))
	c.failWeb()
	c.deploy(limitedWeb("no", 1))
	c.failWeb()
	c.wantNewest("web", 2, fsm.Failed, "exit code 3")
	c.wantStarts("web:1", 2)
}

func TestScalingDownStopsNoContainerForOneThatIsDown(t *testing.T) {
	spec := limitedWeb("no", 3)
	spec.Scale.Min = 1
	c := newLimitedCluster(t, spec)
	c.apply(fsm.ManualScale{Service: "web", Count: 3})
	c.advance(time.Minute)
	c.failWeb()

	c.apply(fsm.ManualScale{Service: "web", Count: 2})
	c.advance(time.Minute)
	c.wantWeb(2, 1)
}

func TestUpdateThatStaysDownIsRolledBack(t *testing.T) {
	for order, oldStarts := range map[string]int{"": 1, appspec.StopFirst: 2} {
		spec := limitedWeb("no", 1)
		spec.Rollout.Order = order
		c := newLimitedCluster(t, spec)
		spec.Image = "web:2"
		c.deploy(spec)
		c.failWeb()

		c.wantNewest("web", 3, fsm.Good, "healthy")
		c.wantWeb(1, 0)
		c.wantStarts("web:1", oldStarts)
		c.wantStarts("web:2", 1)
	}
}

func TestFailedUpdateDoesNotRunAVersionThatHadEnded(t *testing.T) {
	for name, end := range map[string]func(*lifecycleCluster){
		"completed": func(c *lifecycleCluster) { c.exit("web", true) },
		"failed":    func(c *lifecycleCluster) { c.failWeb() },
	} {
		t.Run(name, func(t *testing.T) {
			spec := limitedWeb("no", 1)
			c := newLimitedCluster(t, spec)
			end(c)
			spec.Image = "web:2"
			c.deploy(spec)
			c.failWeb()

			c.wantNewest("web", 2, fsm.Failed, "exit code 3")
			c.wantStarts("web:1", 1)
			c.wantStarts("web:2", 1)
		})
	}
}

func TestManualRollbackStartsAVersionThatStayedDown(t *testing.T) {
	spec := limitedWeb("no", 1)
	c := newLimitedCluster(t, spec)
	c.failWeb()
	spec.Image = "web:2"
	c.deploy(spec)
	c.advance(time.Minute)

	c.apply(fsm.RollBack{Service: "web", Left: 2, To: 1})
	c.advance(time.Minute)
	c.wantNewest("web", 3, fsm.Good, "healthy")
	c.wantWeb(1, 0)
}

func TestAddingALimitStartsNothing(t *testing.T) {
	c := newLimitedCluster(t, limitedWeb(appspec.RestartOnFailure, 2))
	c.exit("web", true)
	c.deploy(limitedWeb("no", 2))
	c.wantNewest("web", 2, fsm.Good, "")
	c.wantStarts("web:1", 2)
}

func TestLimitedContainerIsNotStoppedForItsCheck(t *testing.T) {
	for _, verdict := range []health.Verdict{health.Failed, health.Timeout, health.Refused, health.ClosedPort} {
		for restart, wantKept := range map[string]bool{"no": true, "on-failure:2": true, "on-failure": false} {
			c := newLimitedCluster(t, limitedWeb(restart, 1))
			row, began := c.s.Containers[0], c.now
			isKept := func() bool {
				now := c.s.Containers[0]
				return len(c.s.Containers) == 1 && now.Generation == row.Generation && now.Desired == fsm.Running
			}

			for i := 0; i < 60 && isKept(); i++ {
				c.now += time.Minute.Milliseconds()
				history := health.History{Verdict: verdict, WasHealthy: true, Failures: 10,
					CheckedAt: c.now, StreakSince: began}
				for _, a := range planHealth(c.s, map[rowKey]health.History{rowKeyOf(row): history}, c.now, 0) {
					c.apply(a.Command)
				}
				for _, a := range planRows(c.s, c.now) {
					c.apply(a.Command)
				}
			}

			if isKept() != wantKept || (wantKept && c.s.Containers[0].PassesCheck()) {
				t.Errorf("%s, verdict %v: rows = %+v, want kept and unhealthy = %t",
					restart, verdict, c.s.Containers, wantKept)
			}
		}
	}
}

func TestUpdateThatTurnsUnhealthyIsRolledBackWithoutRestarts(t *testing.T) {
	spec := limitedWeb("no", 1)
	c := newLimitedCluster(t, spec)
	spec.Image = "web:2"
	c.deploy(spec)

	c.unhealthy["web"] = true
	c.apply(fsm.SetStatus{Row: c.s.Containers[1].Row()})
	c.advance(2 * time.Minute)
	c.wantNewest("web", 3, fsm.Good, "healthy")
}
