package control

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// guessedWebSpec is what a Compose file without a healthcheck gives.
func guessedWebSpec(image string) fsm.PutService {
	s := webSpec(1)
	s.Image = image
	s.Health.Type = appspec.HealthTCP
	s.Health.StartTimeout = appspec.Duration(10 * time.Minute)
	s.Rollout.HealthyWithin = 2 * s.Health.StartTimeout
	return fsm.PutService{Spec: s, Marks: appspec.SpecMarks{Compose: true, GuessedCheck: true}}
}

// withOneNode runs a test in which the containers of the image "localhost" are known to listen there.
func withOneNode(t *testing.T, test func(c *fakeCluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a")
		defer c.startDefaultRunners("a")()

		ctl := c.newControl("a")
		ctl.cfg.ListensOnLoopback = func(_ context.Context, row fsm.Container, _ int) bool {
			return row.Image == "localhost"
		}
		ctl.cfg.DialAddr = func(_ *fsm.State, row fsm.Container) string {
			if row.Image == "localhost" {
				return "closed:80"
			}
			return rowAddr(row)
		}
		defer runControl(t, ctl, true)()

		test(c)
	})
}

// deploy rolls out a revision, and lets it serve for a minute.
func (c *fakeCluster) deploy(put fsm.PutService) {
	c.t.Helper()
	c.mustPropose(put)
	c.waitUntil(10*time.Second, "rolled out", func(v *fsm.State) bool {
		return v.Services[0].Newest().Outcome == fsm.Good && allPass(1)(v)
	})
	c.holdsFor(time.Minute, "it serves", allPass(1))
}

func onlyFirstBuildServes(v *fsm.State) bool {
	rotation := v.Rotation("acts")
	return len(rotation) == 1 && rotation[0].Build == 1
}

func TestOpenPortGetsNoRequestsUntilItResponds(t *testing.T) {
	const loadTime = 10 * time.Second
	withOneNode(t, func(c *fakeCluster) {
		c.deploy(guessedWebSpec("web:1"))
		c.visit("")
		c.respondWith(func(container *fakeContainer, _ string) int {
			<-time.After(time.Until(container.started.Add(loadTime)))
			return http.StatusInternalServerError
		})

		c.mustPropose(guessedWebSpec("web:2"))
		c.holdsFor(loadTime, "the new one is loading", onlyFirstBuildServes)
		c.waitUntil(time.Minute, "rolled out", func(v *fsm.State) bool { return v.Services[0].BuildWasGood(2) })
	})

	withOneNode(t, func(c *fakeCluster) {
		c.deploy(guessedWebSpec("web:1"))
		c.visit("")
		isOld := currentContainers()
		c.failChecks(frozen, func(container *fakeContainer) bool { return !isOld(container) })

		c.mustPropose(fsm.ManualScale{Service: "acts", Count: 2})
		c.holdsFor(time.Minute, "a second container of the same version is loading", healthyRows(1))
		c.passChecks()
		c.waitUntil(time.Minute, "both serve", healthyRows(2))
	})
}

func TestUpdateThatListensOnLocalhostIsRolledBack(t *testing.T) {
	for _, command := range [][]string{nil, {"curl"}} {
		withOneNode(t, func(c *fakeCluster) {
			put := guessedWebSpec("web:1")
			if command != nil {
				put.Spec.Health.Type, put.Spec.Health.Command = appspec.HealthCommand, command
			}
			c.deploy(put)

			put.Spec.Image = "localhost"
			c.mustPropose(put)
			c.holdsFor(loopbackLimit+5*time.Second, "the old one serves", onlyFirstBuildServes)

			r := c.View().Services[0].Revisions[1]
			if r.Outcome != fsm.Failed || !strings.Contains(r.Reason, "0.0.0.0") {
				c.t.Errorf("the update is %s (%s), want it failed with a hint", r.Outcome, r.Reason)
			}
		})
	}
}

func TestServiceThatWasNeverReachableStillUpdates(t *testing.T) {
	withOneNode(t, func(c *fakeCluster) {
		c.respondWith(func(*fakeContainer, string) int { return frozen })
		c.deploy(guessedWebSpec("web:1"))
		c.deploy(guessedWebSpec("web:2"))
	})

	withOneNode(t, func(c *fakeCluster) {
		put := guessedWebSpec("localhost")
		put.Spec.Health.Type = appspec.HealthNone
		c.deploy(put)

		put.Restart = "again"
		c.deploy(put)
	})
}

func TestFailedFirstStartNamesItsCause(t *testing.T) {
	for _, tt := range []struct {
		image  string
		status int
		hint   string
	}{
		{"localhost", http.StatusOK, "make it listen on 0.0.0.0"},
		{"web", frozen, "raise health.start_timeout"},
		{"web", http.StatusMovedPermanently, "a redirect to HTTPS"},
		{"web", http.StatusTooManyRequests, "rate limit"},
	} {
		withOneNode(t, func(c *fakeCluster) {
			c.failChecks(tt.status, everyContainer)
			s := webSpec(1)
			s.Image = tt.image
			c.mustPropose(fsm.PutService{Spec: s})

			c.waitUntil(20*time.Second, "a restart that says: "+tt.hint, func(v *fsm.State) bool {
				return slices.ContainsFunc(v.Containers, func(row fsm.Container) bool {
					return strings.Contains(row.Restarts.Reason, tt.hint)
				})
			})
		})
	}
}
