package control

import (
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// aloneLimit is how long a container may fail while another passes.
const aloneLimit = 5 * time.Second

// frozen is the status of a page that never responds.
const frozen = 0

// respondWith makes every container respond with the status that it gets for a path. Health commands ask /health.
func (c *fakeCluster) respondWith(status func(container *fakeContainer, path string) int) {
	c.net.locked(func() {
		c.net.application = func(container *fakeContainer, w http.ResponseWriter, r *http.Request) {
			code := status(container, r.URL.Path)
			if code == frozen {
				<-r.Context().Done()
				return
			}

			w.Header().Set("Location", "https://shop.example/")
			w.WriteHeader(code)
		}
	})

	c.locked(func() {
		c.exec = func(row fsm.Container) (ExecResult, error) {
			container := c.net.container(rowAddr(row))
			if container == nil {
				return ExecResult{}, errAPIDown
			}

			code := status(container, "/health")
			return ExecResult{Code: code / 400, TimedOut: code == frozen}, nil
		}
	})
}

// failChecks gives the health checks of some containers a status. Their other pages work.
func (c *fakeCluster) failChecks(status int, isAffected func(*fakeContainer) bool) {
	c.respondWith(func(container *fakeContainer, path string) int {
		if path != "/" && isAffected(container) {
			return status
		}
		return http.StatusOK
	})
}

func (c *fakeCluster) passChecks() { c.failChecks(http.StatusOK, everyContainer) }

func everyContainer(*fakeContainer) bool { return true }

func currentContainers() func(*fakeContainer) bool {
	now := time.Now()
	return func(c *fakeContainer) bool { return !c.started.After(now) }
}

// restarts counts the containers that were stopped gracefully, and those that were killed.
func (c *fakeCluster) restarts() (stopped, killed int) {
	for _, command := range c.commands() {
		switch command.(type) {
		case fsm.RestartUnhealthy:
			stopped++
		case fsm.Relaunch:
			killed++
		}
	}
	return stopped, killed
}

func (c *fakeCluster) wantRestarts(wantStopped int) {
	c.t.Helper()
	if stopped, killed := c.restarts(); stopped != wantStopped || killed != 0 {
		c.t.Errorf("%d stopped and %d killed, want %d stopped\n%s", stopped, killed, wantStopped, c.dump())
	}
}

func webSpec(replicas int) appspec.Spec {
	s := testSpec(replicas)
	s.Health.Silence = appspec.Duration(30 * time.Second)
	return s
}

// withHealthcheck gives a spec the check of a Compose file.
func withHealthcheck(s appspec.Spec) appspec.Spec {
	s.Health.Command = []string{"curl"}
	s.Health.Interval = appspec.Duration(10 * time.Second)
	s.Health.Failures = 3
	s.Health.IgnoreAfter = appspec.Duration(time.Minute)
	return s
}

func stopFirstWebSpec() appspec.Spec {
	s := webSpec(1)
	s.Rollout.Order = appspec.StopFirst
	return s
}

func firstGenerationsServe(n int) func(*fsm.State) bool {
	return func(v *fsm.State) bool {
		isOut := func(row fsm.Container) bool { return row.Generation != 1 || !v.InRotation(row) }
		return !slices.ContainsFunc(v.Rows("acts")[:n], isOut)
	}
}

func allPass(n int) func(*fsm.State) bool {
	return func(v *fsm.State) bool { return len(v.Rows("acts")) == n && countHealthy(v.Rows("acts")) == n }
}

func TestSharedFailureStopsNothing(t *testing.T) {
	for name, tt := range map[string]struct {
		spec   appspec.Spec
		status int
	}{
		"one":                  {webSpec(1), 503},
		"three":                {webSpec(3), 500},
		"three frozen":         {webSpec(3), frozen},
		"one with a command":   {withHealthcheck(webSpec(1)), 503},
		"three with a command": {withHealthcheck(webSpec(3)), 503},
		"a frozen command":     {withHealthcheck(webSpec(3)), frozen},
	} {
		t.Run(name, func(t *testing.T) {
			withRolledOutService(t, tt.spec, func(c *fakeCluster, elect func(string)) {
				n := tt.spec.Scale.Min
				c.failChecks(tt.status, everyContainer)
				c.holdsFor(time.Minute, "all serve", firstGenerationsServe(n))
				since := mustRow(c.t, c, 1).UnhealthySince

				elect("b")
				c.holdsFor(3*time.Minute, "all serve under a new leader", firstGenerationsServe(n))
				if v := c.View(); !v.FailsTogether("acts") || len(v.Containers) != n+1 {
					c.t.Errorf("want a shared failure with one stand-in\n%s", c.dump())
				}
				if got := mustRow(c.t, c, 1).UnhealthySince; got != since {
					c.t.Errorf("unhealthy since %d, want %d as under the first leader", got, since)
				}

				c.passChecks()
				c.holdsFor(20*time.Second, "all serve while they recover", firstGenerationsServe(n))
				c.waitUntil(time.Second, "the stand-in has gone", allPass(n))
				c.wantRestarts(0)
			})
		})
	}
}

func TestLongSharedFailureRestartsOneContainerAtATime(t *testing.T) {
	withRolledOutService(t, webSpec(2), func(c *fakeCluster, _ func(string)) {
		c.failChecks(503, everyContainer)
		c.holdsFor(21*time.Minute, "two serve", func(v *fsm.State) bool { return len(v.Rotation("acts")) >= 2 })

		c.wantRestarts(4)
		for number, generation := range c.generations() {
			if generation == 1 {
				c.t.Errorf("acts/%d has never had its turn", number)
			}
		}
	})
}

func TestLastContainerThatAnswersStays(t *testing.T) {
	withRolledOutService(t, webSpec(2), func(c *fakeCluster, _ func(string)) {
		isOld := currentContainers()
		c.respondWith(func(container *fakeContainer, _ string) int {
			if isOld(container) {
				return 503
			}
			return frozen
		})

		c.holdsFor(16*time.Minute, "one serves", func(v *fsm.State) bool { return len(v.Rotation("acts")) > 0 })
	})
}

func TestContainerThatFailsAloneIsStoppedAndRestarted(t *testing.T) {
	for _, spec := range []appspec.Spec{webSpec(3), withHealthcheck(webSpec(3))} {
		withRolledOutService(t, spec, func(c *fakeCluster, elect func(string)) {
			before := mustRow(c.t, c, 1)
			broken := c.net.container(rowAddr(before))
			c.failChecks(503, func(container *fakeContainer) bool { return container == broken })
			c.waitUntil(35*time.Second, "it leaves the rotation", healthyRows(2))

			elect("b")
			c.holdsFor(4*time.Second, "it stays out", healthyRows(2))
			c.waitUntil(4*time.Second, "it is repaired", allPass(3))

			c.wantRestarts(1)
			if row := mustRow(c.t, c, 1); row.Node == before.Node || row.Restarts.Count != 1 || row.Recovering {
				c.t.Errorf("row = %+v, want one finished restart, away from %s", row, before.Node)
			}
		})
	}
}

func TestAllAreRestartedIfAFreshContainerWorks(t *testing.T) {
	for _, n := range []int{1, 3} {
		withRolledOutService(t, webSpec(n), func(c *fakeCluster, _ func(string)) {
			c.failChecks(503, currentContainers())
			c.holdsFor(22*time.Second, "one serves", func(v *fsm.State) bool { return len(v.Rotation("acts")) > 0 })

			c.waitUntil(time.Second, "all are repaired", allPass(n))
			c.wantRestarts(n)
		})
	}
}

func TestContainerWithoutAStandInIsRestartedOnceAndServesAgain(t *testing.T) {
	withRolledOutService(t, stopFirstWebSpec(), func(c *fakeCluster, _ func(string)) {
		c.failChecks(503, everyContainer)
		c.holdsFor(30*time.Second, "it serves", firstGenerationsServe(1))
		c.holdsFor(15*time.Second, "it serves, or requests wait", func(v *fsm.State) bool {
			return healthyRows(1)(v) || v.ExpectsContainer(v.Services[0])
		})

		c.holdsFor(4*time.Minute, "the new container serves", healthyRows(1))
		c.wantRestarts(1)
	})
}

func TestContainerWithoutAStandInWaitsForItsDependency(t *testing.T) {
	const second = 1000
	web := fsm.Service{Name: "acts", Spec: stopFirstWebSpec()}
	web.Spec.Project = "shop"
	row := fsm.Container{Service: "acts", Status: true, WasHealthy: true, UnhealthySince: 100 * second}

	for name, tt := range map[string]struct {
		other   appspec.Spec
		upSince int64
		want    int64
	}{
		"up":                 {appspec.Spec{Project: "shop"}, 1, 130},
		"down":               {appspec.Spec{Project: "shop"}, 0, 400},
		"just back":          {appspec.Spec{Project: "shop"}, 160, 190},
		"of another project": {appspec.Spec{Project: "blog"}, 0, 130},
		"its own caller":     {appspec.Spec{Project: "shop", DependsOn: map[string]string{"acts": "started"}}, 0, 130},
	} {
		db := fsm.Container{Service: "db", Desired: fsm.Running, Status: tt.upSince != 0, Since: tt.upSince * second}
		v := &fsm.State{Services: []fsm.Service{web, {Name: "db", Spec: tt.other}},
			Containers: []fsm.Container{row, db}}

		if got := timeUntilRestart(v, web, row, 0) / second; got != tt.want {
			t.Errorf("other service is %s: restart at %d s, want %d s", name, got, tt.want)
		}
	}
}

func TestCrashOfEveryContainerIsRelaunchedAtOnce(t *testing.T) {
	withRolledOutService(t, crashingSpec(3), func(c *fakeCluster, _ func(string)) {
		c.failChecks(500, currentContainers())
		c.waitUntil(1100*time.Millisecond, "all are relaunched", c.sameGenerations(map[int]uint64{1: 2, 2: 2, 3: 2}))
	})
}

func TestErrorFromAMissingDefaultPathIsNoCrash(t *testing.T) {
	s := webSpec(2)
	s.Health.Path = "/api/v1/_health"
	withRolledOutService(t, s, func(c *fakeCluster, elect func(string)) {
		c.failChecks(500, everyContainer)
		c.holdsFor(time.Minute, "both serve", firstGenerationsServe(2))

		elect("b")
		c.holdsFor(time.Minute, "both serve under a new leader", firstGenerationsServe(2))
	})
}

func TestUpdateEndsASharedFailure(t *testing.T) {
	s := webSpec(3)
	withRolledOutService(t, s, func(c *fakeCluster, _ func(string)) {
		c.failChecks(503, everyContainer)
		c.holdsFor(time.Minute, "all serve", firstGenerationsServe(3))

		c.failChecks(503, currentContainers())
		s.Image = "acts:2"
		c.mustPropose(fsm.PutService{Spec: s})
		c.waitUntil(time.Minute, "rolled out", func(v *fsm.State) bool {
			return allPass(3)(v) && v.Services[0].BuildWasGood(2)
		})
	})
}

func TestRateLimitSlowsChecksAndChangesNothing(t *testing.T) {
	withRolledOutService(t, webSpec(1), func(c *fakeCluster, _ func(string)) {
		addr := rowAddr(mustRow(c.t, c, 1))
		before := c.net.probeCount(addr)

		c.failChecks(429, everyContainer)
		c.holdsFor(5*time.Minute, "it is healthy", allPass(1))
		c.passChecks()
		c.holdsFor(10*time.Minute, "it is healthy", allPass(1))

		if checks := c.net.probeCount(addr) - before; checks > 40 {
			c.t.Errorf("%d checks in 15 minutes, want at most 40", checks)
		}
	})
}

func TestChecksOfAStartingContainerSlowDown(t *testing.T) {
	s := webSpec(1)
	s.Health.StartTimeout = appspec.Duration(10 * time.Minute)
	s.Rollout.HealthyWithin = s.Health.StartTimeout
	withRolledOutService(t, s, func(c *fakeCluster, _ func(string)) {
		var checks atomic.Int64
		isOld := currentContainers()
		c.failChecks(503, func(container *fakeContainer) bool { return !isOld(container) && checks.Add(1) > 0 })

		s.Image = "acts:2"
		c.mustPropose(fsm.PutService{Spec: s})
		c.holdsFor(time.Minute, "only the old one serves", healthyRows(1))

		if n := checks.Load(); n > 90 {
			c.t.Errorf("%d checks in the first minute, want at most 90", n)
		}
	})
}

func TestContainerThatFailsEveryOtherCheckIsRestarted(t *testing.T) {
	withRolledOutService(t, webSpec(2), func(c *fakeCluster, _ func(string)) {
		broken := c.net.container(rowAddr(mustRow(c.t, c, 1)))
		c.failChecks(503, func(container *fakeContainer) bool {
			return container == broken && time.Now().Unix()%2 == 0
		})

		c.waitUntil(20*time.Second, "it is restarted", firstRowReplaced)
	})
}

func TestOnlyContainerServesAgainEvenIfEveryProbeFails(t *testing.T) {
	withRolledOutService(t, stopFirstWebSpec(), func(c *fakeCluster, _ func(string)) {
		c.respondWith(func(*fakeContainer, string) int { return 500 })
		c.waitUntil(time.Minute, "it is restarted", firstRowReplaced)
		c.waitUntil(time.Minute, "it serves", healthyRows(1))

		c.holdsFor(4*time.Minute, "it serves", healthyRows(1))
		c.wantRestarts(1)
	})
}

func TestVersionOnTrialTakesNoContainerOutOfRotation(t *testing.T) {
	s := webSpec(2)
	withRolledOutService(t, s, func(c *fakeCluster, _ func(string)) {
		c.failChecks(503, currentContainers())
		s.Image, s.Rollout.Steady = "acts:2", appspec.Duration(20*time.Second)
		c.mustPropose(fsm.PutService{Spec: s})

		c.holdsFor(20*time.Second, "the old ones serve", firstGenerationsServe(2))
	})
}

func TestSharedFailureOutlastsADeadDaemon(t *testing.T) {
	withRolledOutService(t, webSpec(1), func(c *fakeCluster, elect func(string)) {
		isOld := currentContainers()
		c.failChecks(503, everyContainer)
		c.holdsFor(2*time.Second, "it serves", firstGenerationsServe(1))

		c.locked(func() { c.gossip["a"], c.apiDown["a"] = "dead", true })
		elect("b")
		c.holdsFor(time.Minute, "it serves without its orchd", firstGenerationsServe(1))

		c.failChecks(503, isOld)
		c.waitUntil(15*time.Second, "it moves once its stand-in passes", firstRowReplaced)
	})
}

func TestNewLeaderDoesNotIgnoreAHealthcheckThatHasPassed(t *testing.T) {
	withRolledOutService(t, withHealthcheck(webSpec(1)), func(c *fakeCluster, elect func(string)) {
		c.failChecks(503, currentContainers())
		elect("b")
		c.waitUntil(time.Minute, "it is restarted", firstRowReplaced)
	})
}

func TestDatabaseDoesNotWaitForTheSiteThatItBreaks(t *testing.T) {
	db := fsm.Service{Name: "db", Spec: stopFirstWebSpec()}
	db.Spec.Project = "shop"
	v := &fsm.State{Nodes: []fsm.Node{{ID: "a"}},
		Services: []fsm.Service{db, {Name: "web", Spec: appspec.Spec{Project: "shop"}}}}
	for _, sv := range v.Services {
		v.Containers = append(v.Containers, fsm.Container{Service: sv.Name, Node: "a", Desired: fsm.Running,
			Status: true, WasHealthy: true, UnhealthySince: 1000})
	}

	if got := timeUntilRestart(v, db, v.Containers[0], 0); got != 31_000 {
		t.Errorf("restart at %d ms, want 30 s after its failure", got)
	}
}
