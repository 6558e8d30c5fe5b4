package control

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// deployWithCheck applies a new build of acts, and sets the result of all health commands.
func deployWithCheck(c *fakeCluster, image string, h appspec.Health,
	result func(row fsm.Container) (ExecResult, error)) {
	setHealthCommand(c, result)
	c.mustPropose(fsm.PutService{Spec: appspec.Spec{Name: "acts", Image: image, Health: h, Scale: appspec.Scale{Min: 2}}.WithDefaults()})
}

func TestCheckThatNeverPassedIsIgnoredUntilABuildPassesIt(t *testing.T) {
	withTwoNodesAndLeader(t, func(c *fakeCluster) {
		h := appspec.Health{Command: []string{"check"}, IgnoreAfter: appspec.Duration(10 * time.Second)}
		result := func(row fsm.Container) (ExecResult, error) {
			if row.Image == "fixed" {
				return ExecResult{}, nil
			}
			return ExecResult{Code: 1, Output: "wrong URL"}, nil
		}
		deployWithCheck(c, "broken", h, result)
		c.holdsFor(9*time.Second, "it may still be starting", healthyRows(0))
		c.waitUntil(time.Minute, "it serves anyway", revisionIs(1, fsm.Good))
		c.holdsFor(2*time.Minute, "no container is replaced", c.sameGenerations(c.generations()))
		if want := "serves without it: health.command exited with code 1: wrong URL"; strings.Count(c.dump(), want) != 2 {
			t.Errorf("want an event %q for each container:\n%s", want, c.dump())
		}
		deployWithCheck(c, "fixed", h, result)
		c.waitUntil(2*time.Minute, "a build that passes", revisionIs(2, fsm.Good))
		deployWithCheck(c, "broken-again", h, result)
		c.waitUntil(2*time.Minute, "a later one has to pass too", revisionIs(3, fsm.Failed))
	})
}

func TestFallbackReplacesMissingHealthCommand(t *testing.T) {
	for name, tc := range map[string]struct {
		health appspec.Health
		result ExecResult
		err    error
	}{
		"no HEALTHCHECK":  {appspec.Health{Type: appspec.HealthImage}, ExecResult{}, ErrNoHealthCommand},
		"missing program": {appspec.Health{Command: []string{"curl"}, IgnoreAfter: appspec.Duration(time.Hour)}, ExecResult{Code: exitNotFound}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			withTwoNodesAndLeader(t, func(c *fakeCluster) {
				tc.health.Fallback, tc.health.Path = appspec.HealthHTTP, "/health"
				deployWithCheck(c, "acts:1", tc.health, func(fsm.Container) (ExecResult, error) { return tc.result, tc.err })
				c.waitUntil(5*time.Second, "healthy", healthyRows(2))
				c.net.container("b:8001").setFaults(true, false)
				c.waitUntil(2*aloneLimit, "the fallback finds a failure", func(v *fsm.State) bool {
					return mustRow(t, c, 2).Generation > 1
				})
			})
		})
	}
}

func TestFailingImageCheckIsNamed(t *testing.T) {
	withTwoNodesAndLeader(t, func(c *fakeCluster) {
		deployWithCheck(c, "acts:1", appspec.Health{Type: appspec.HealthImage},
			func(fsm.Container) (ExecResult, error) {
				return ExecResult{Code: exitNotFound, Output: "curl: not found"}, nil
			})
		c.waitUntil(time.Minute, "the reason", func(*fsm.State) bool {
			return strings.Contains(c.dump(), "the image's HEALTHCHECK exited with code 127: curl: not found")
		})
	})
}

func TestFailingCheckIsShownBeforeALongStartDeadline(t *testing.T) {
	withTwoNodesAndLeader(t, func(c *fakeCluster) {
		h := appspec.Health{Command: []string{"check"}, StartTimeout: appspec.Duration(10 * time.Minute)}
		deployWithCheck(c, "acts:1", h, func(fsm.Container) (ExecResult, error) { return ExecResult{Code: 1, Output: "no database"}, nil })
		c.waitUntil(time.Minute, "the first container shows the failure", func(v *fsm.State) bool {
			row, _ := v.Container("acts", 1)
			return row.Generation == 1 && row.Reason == "not healthy yet: health.command exited with code 1: no database"
		})
		c.holdsFor(time.Minute, "no container is replaced", c.sameGenerations(c.generations()))
	})
}

func withTwoNodesAndLeader(t *testing.T, test func(c *fakeCluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a", "b")
		defer c.startDefaultRunners("a", "b")()
		_, stop := c.startLeader("a")
		defer stop()
		test(c)
	})
}

func TestNewLeaderKeepsIgnoringACheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a", "b")
		defer c.startDefaultRunners("a", "b")()
		_, stop := c.startLeader("a")
		deployWithCheck(c, "broken", appspec.Health{Command: []string{"check"}, IgnoreAfter: appspec.Duration(10 * time.Second)},
			func(fsm.Container) (ExecResult, error) { return ExecResult{Code: 1}, nil })
		c.waitUntil(time.Minute, "it serves anyway", healthyRows(2))
		unchanged := c.sameGenerations(c.generations())
		stop()
		_, stop = c.startLeader("b")
		defer stop()
		c.holdsFor(time.Minute, "no container is replaced", unchanged)
	})
}
