package control

import (
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/control/health"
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

// Only its own node has the files that a container of a Compose service has written.
func TestComposeContainerThatFailsAloneRestartsOnItsNodeFirst(t *testing.T) {
	for _, replicas := range []int{1, 3} {
		put := fsm.PutService{Spec: webSpec(replicas), Marks: appspec.SpecMarks{Compose: true}}
		withRolledOut(t, put, func(c *fakeCluster, _ func(string)) {
			home := mustRow(c.t, c, 1).Node

			for restarts := 1; restarts <= 2; restarts++ {
				broken := c.net.container(rowAddr(mustRow(c.t, c, 1)))
				c.failChecks(503, func(container *fakeContainer) bool { return container == broken })
				c.waitUntil(5*time.Minute, "it is repaired", func(v *fsm.State) bool {
					row, _ := v.Container("acts", 1)
					return row.Restarts.Count == restarts && row.IsHealthy() && !row.Recovering
				})

				if node := mustRow(c.t, c, 1).Node; (node == home) != (restarts == 1) {
					c.t.Fatalf("after restart %d it is on %s, want only the first on %s\n%s", restarts, node, home, c.dump())
				}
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

func TestRejectedHostIsRecordedAtOnceAndOnlyOnce(t *testing.T) {
	spec := appspec.Spec{Name: "web",
		Health: appspec.Health{StartTimeout: appspec.Duration(5 * time.Minute)}}.WithDefaults()
	sv := fsm.Service{Name: "web", Spec: spec}
	o := health.History{Verdict: health.Failed, Code: fsm.CauseHostRejected, Reason: "GET / returned 400 for Host a"}
	plan := func(level int, row fsm.Container, age time.Duration) []Action {
		rp := newRepairPlanner(&fsm.State{Level: level}, map[rowKey]health.History{rowKeyOf(row): o}, age.Milliseconds())
		rp.planRunning(row, sv)
		return rp.plan
	}
	actions := plan(fsm.DeploymentLevel, fsm.Container{}, 0)
	if len(actions) != 1 {
		t.Fatalf("plan = %+v, want one action", actions)
	}
	set := actions[0].Command.(fsm.SetStatus)
	if set.Code != "host-rejected" || !strings.Contains(set.Reason, "for Host a; set health.host") {
		t.Errorf("command = %+v, want the code and the key", set)
	}
	recorded := fsm.Container{Code: set.Code, Reason: set.Reason}
	if again := plan(fsm.DeploymentLevel, recorded, time.Minute); again != nil {
		t.Errorf("plan after it was recorded = %+v, want none", again)
	}
	if older := plan(fsm.ProjectLevel, fsm.Container{}, 0); older != nil {
		t.Errorf("plan at a level without codes = %+v, want none, or it would repeat forever", older)
	}
}

func TestUnhealthyReasonIsNotThatOfThePlacement(t *testing.T) {
	const unchecked = "it runs, but has not passed its health check"
	for want, row := range map[string]fsm.Container{
		"its node has not started it yet":         {Observed: fsm.Starting, Reason: "fixed at 2 containers"},
		unchecked:                                 {Observed: fsm.Running, Reason: "stand-in for other containers"},
		unchecked + "; the image exposes port 80": {Observed: fsm.Running, Reason: fsm.ReasonExposedPort + "80"},
		"exit code 1":                             {Observed: fsm.Pending, Reason: "exit code 1", Failures: 1},
		"refused":                                 {Observed: fsm.Running, Reason: "refused", Code: fsm.CauseSlowStart},
	} {
		if got := unhealthyReason(row); got != want {
			t.Errorf("reason = %q, want %q", got, want)
		}
	}
}

func TestFixedCountDoesNotMentionRequests(t *testing.T) {
	sv := fsm.Service{Spec: appspec.Spec{Scale: appspec.Scale{Min: 2, Max: 2}}.WithDefaults()}
	if d := decideReplicas(sv, 1e6); d.Desired != 2 || d.Reason != "fixed at 2 containers" {
		t.Errorf("decision = %+v, want a fixed count of 2", d)
	}
}
