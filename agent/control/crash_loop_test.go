package control

import (
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

func slowStarter(image string) appspec.Spec {
	return appspec.Spec{Name: "db", Image: image, DefaultsLevel: appspec.ComposeLevel,
		Restart: appspec.RestartOnFailure,
		Health:  appspec.Health{Type: appspec.HealthTCP, StartTimeout: appspec.Duration(10 * time.Minute)},
		Volumes: []appspec.Volume{{Name: "data", Target: "/data", Scope: appspec.ScopeCluster}}}
}

// crashFor makes each container of an image exit within a second of its start.
func (c *lifecycleCluster) crashFor(d time.Duration, image string, completed bool) {
	for range d / time.Second {
		for _, row := range c.s.Containers {
			if row.Image == image && row.Observed == fsm.Running {
				report := observationOf(row, fsm.Stopped)
				report.Completed, report.Reason = completed, "it exited"
				c.apply(report)
			}
		}
		c.advance(time.Second)
	}
}

func TestUpdateThatKeepsExitingIsRolledBackEarly(t *testing.T) {
	for _, exitsWithZero := range []bool{false, true} {
		c := newLifecycleCluster(t, slowStarter("db:1"))
		c.advance(time.Minute)
		c.unhealthy["db"] = true
		c.deploy(slowStarter("db:2"))
		c.crashFor(110*time.Second, "db:2", exitsWithZero)
		c.wantNewest("db", 2, fsm.Rolling, "")
		c.crashFor(20*time.Second, "db:2", exitsWithZero)
		c.unhealthy["db"] = false
		c.advance(time.Minute)
		c.wantNewest("db", 3, fsm.Good, "healthy")
	}
}

func TestSlowStartAfterEarlyCrashesIsNotRolledBack(t *testing.T) {
	c := newLifecycleCluster(t, slowStarter("db:1"))
	c.advance(time.Minute)
	c.unhealthy["db"] = true
	c.deploy(slowStarter("db:2"))
	c.crashFor(30*time.Second, "db:2", false)
	c.advance(8 * time.Minute)
	c.wantNewest("db", 2, fsm.Rolling, "")
}

func TestFirstRevisionRecoversFromCrashLoop(t *testing.T) {
	c := newLifecycleCluster(t)
	c.unhealthy["db"] = true
	c.deploy(slowStarter("db:1"), dependent("app:1", "db", appspec.ConditionHealthy))
	c.crashFor(3*time.Minute, "db:1", false)
	c.wantNewest("db", 1, fsm.Failed, "keeps crashing: it exited")
	c.wantWait("app", "but it has failed", true)
	c.unhealthy["db"] = false
	c.advance(2 * time.Minute)
	c.wantNewest("db", 1, fsm.Good, "healthy")
	c.wantNewest("app", 1, fsm.Good, "healthy")
}
