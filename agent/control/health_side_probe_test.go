package control

import (
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/control/health"
	"orch/agent/control/probe"
	"orch/fsm"
	"orch/fsm/appspec"
)

// visit makes the nodes report that the service has responded to a visitor.
func (c *fakeCluster) visit(origin string) {
	c.locked(func() { c.origins = map[string]string{"acts": origin} })
}

// logProbes makes every container respond with handler. take returns the probes since its last call, by origin.
func (c *fakeCluster) logProbes(handler http.HandlerFunc) (take func() map[string]int) {
	var mu sync.Mutex
	probes := map[string]int{}
	c.net.locked(func() {
		c.net.application = func(_ *fakeContainer, w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/health" {
				mu.Lock()
				probes[r.Header.Get("X-Forwarded-Proto")+"://"+r.Host]++
				mu.Unlock()
			}
			handler(w, r)
		}
	})

	return func() map[string]int {
		mu.Lock()
		defer mu.Unlock()
		defer clear(probes)
		return maps.Clone(probes)
	}
}

func closeConnection(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }

func neverRespond(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

func TestFirstDeploymentWithoutNameGetsNoProbe(t *testing.T) {
	withOneNode(t, func(c *fakeCluster) {
		take := c.logProbes(http.NotFound)
		c.deploy(guessedWebSpec("web:1"))
		c.holdsFor(5*time.Minute, "nothing is known", func(v *fsm.State) bool { return v.Services[0].ReachOf(1) == 0 })

		c.visit("")
		c.holdsFor(5*time.Minute, "it serves its visitors", allPass(1))
		if probes := take(); len(probes) > 0 {
			c.t.Errorf("probes = %v, want none", probes)
		}
	})
}

func TestHealthyContainerIsProbedOnlyAtItsStart(t *testing.T) {
	put := guessedWebSpec("web:1")
	put.Spec.Hosts = []string{"shop.example"}

	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a")
		defer c.startDefaultRunners("a")()
		_, stop := c.startLeader("a")
		take := c.logProbes(neverRespond)
		c.deploy(put)
		if probes := take(); len(probes) == 0 {
			t.Error("no probe at the start")
		}

		c.holdsFor(20*time.Minute, "it serves", allPass(1))
		stop()
		_, stop = c.startLeader("a")
		defer stop()
		c.holdsFor(time.Minute, "it serves under a new leader", allPass(1))
		if probes := take(); len(probes) > 0 {
			t.Errorf("probes = %v after the start, want none", probes)
		}

		addr := rowAddr(mustRow(t, c, 1))
		c.net.stop(addr)
		c.waitUntil(time.Minute, "out of rotation", func(v *fsm.State) bool { return !v.Containers[0].Status })
		c.net.start(addr)
		c.waitUntil(time.Minute, "back in rotation", allPass(1))
		c.holdsFor(2*probe.ServingTimeout, "it serves again", allPass(1))
		take() // those of its failure

		c.holdsFor(time.Minute, "it serves after a failure", allPass(1))
		if probes := take(); len(probes) > 0 {
			t.Errorf("probes = %v after a recovery, want none", probes)
		}
	})
}

func TestProbesLookLikeVisitors(t *testing.T) {
	for name, tt := range map[string]struct {
		healthHost string
		hosts      []string
		visited    string
		want       string
	}{
		"health.host":      {"inner.example", []string{"shop.example"}, "http://shop.example", "http://inner.example"},
		"hosts":            {"", []string{"*.shop.example", "shop.example"}, "http://a.shop.example", "http://shop.example"},
		"a certificate":    {"", []string{"secure.example"}, "", "https://secure.example"},
		"TLS ends earlier": {"", []string{"shop.example"}, "https://shop.example", "https://shop.example"},
		"a wildcard":       {"", []string{"*.shop.example"}, "http://a.shop.example", "http://a.shop.example"},
		"only a wildcard":  {"", []string{"*.shop.example"}, "", "http://www.shop.example"},
		"no name":          {"", nil, "https://shop.example:8443", "https://shop.example:8443"},
	} {
		t.Run(name, func(t *testing.T) {
			v := &fsm.State{
				Nodes:        []fsm.Node{{ID: "a"}},
				Certificates: []fsm.Certificate{{Names: []string{"secure.example"}, Pair: fsm.KeyPair{Chain: []byte{1}}}},
				Services:     []fsm.Service{{Name: "acts", Spec: appspec.Spec{Hosts: tt.hosts, Health: appspec.Health{Host: tt.healthHost}}}},
			}

			withOneNode(t, func(c *fakeCluster) {
				c.visit(tt.visited)
				take := c.logProbes(http.NotFound)
				row := fsm.Container{Service: "acts", Node: "a", Port: 80}
				c.net.start(rowAddr(row))

				h := newHealthChecker(&leaderTerm{Control: c.newControl("a")})
				h.prober.Serving(c.t.Context(), h.pageTarget(c.t.Context(), v, row))
				if probes := take(); probes[tt.want] != 1 {
					c.t.Errorf("probes = %v, want one for %s", probes, tt.want)
				}
			})
		})
	}
}

func TestUpdateAndFailureAreProbedUnderTheVisitorsName(t *testing.T) {
	const origin = "https://shop.example"
	wantOnlyOrigin := func(c *fakeCluster, probes map[string]int) {
		if len(probes) != 1 || probes[origin] == 0 {
			c.t.Errorf("probes = %v, want only some for %s", probes, origin)
		}
	}

	withOneNode(t, func(c *fakeCluster) {
		take := c.logProbes(http.NotFound)
		c.deploy(guessedWebSpec("web:1"))
		c.visit(origin)
		c.deploy(guessedWebSpec("web:2"))
		wantOnlyOrigin(c, take())
	})

	withOneNode(t, func(c *fakeCluster) {
		c.deploy(fsm.PutService{Spec: webSpec(1)})
		c.visit(origin)
		take := c.logProbes(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) })
		c.holdsFor(20*time.Second, "it serves", firstGenerationsServe(1))
		wantOnlyOrigin(c, take())
	})
}

func TestVisitorsNameIsInNoReason(t *testing.T) {
	withOneNode(t, func(c *fakeCluster) {
		c.deploy(guessedWebSpec("web:1"))
		c.visit("http://stranger.example")
		isOld := currentContainers()
		c.failChecks(frozen, func(container *fakeContainer) bool { return !isOld(container) })

		c.mustPropose(guessedWebSpec("web:2"))
		c.holdsFor(time.Minute, "the old one serves", onlyFirstBuildServes)
		if state := c.dump(); !strings.Contains(state, "does not answer") || strings.Contains(state, "stranger") {
			c.t.Errorf("want a reason without the name:\n%s", state)
		}
	})
}

func TestOnlyValidNamesOfVisitorsAreUsed(t *testing.T) {
	valid := []string{"shop.example", "Shop.example.:8080", "web:8000", "192.0.2.1", "[2001:db8::1]:80"}
	invalid := []string{"", "*.example", "a b", "a\r\nb", "a@b", "a/b", "a:b", "a%41", "$(a)", strings.Repeat("a", 64)}

	for _, host := range slices.Concat(valid, invalid) {
		seen := mergeVisits(map[string]Report{"a": {Origins: map[string]string{"acts": "http://" + host}}}, "acts")
		if isUsed := seen.host != ""; isUsed != slices.Contains(valid, host) {
			t.Errorf("%q is used = %t", host, isUsed)
		}
	}
}

func TestServerThatIgnoresUnknownPathsRestartsAndUpdates(t *testing.T) {
	for _, ignore := range []http.HandlerFunc{neverRespond, closeConnection} {
		for _, hosts := range [][]string{nil, {"shop.example"}} {
			withOneNode(t, func(c *fakeCluster) {
				c.logProbes(ignore)
				put := guessedWebSpec("web:1")
				put.Spec.Hosts = hosts
				c.deploy(put)
				c.visit("http://shop.example")

				row := mustRow(c.t, c, 1)
				c.mustPropose(fsm.Relaunch{Row: row.Row(), Node: row.Node, Port: row.Port})
				c.waitUntil(time.Second, "it serves again", allPass(1))

				put.Spec.Image = "web:2"
				c.deploy(put)
			})
		}
	}
}

func TestClosedConnectionIsAnAnswerOnlyForAGuessedName(t *testing.T) {
	for origin, goesLive := range map[string]bool{"": true, "http://shop.example": false} {
		withOneNode(t, func(c *fakeCluster) {
			c.deploy(guessedWebSpec("web:1"))
			c.visit(origin)

			isOld := currentContainers()
			c.respondWith(func(container *fakeContainer, _ string) int {
				if !isOld(container) {
					panic(http.ErrAbortHandler)
				}
				return http.StatusNotFound
			})

			if goesLive {
				c.deploy(guessedWebSpec("web:2"))
				return
			}
			c.mustPropose(guessedWebSpec("web:2"))
			c.holdsFor(time.Minute, "the old one serves", onlyFirstBuildServes)
		})
	}
}

// serveEvery makes acts/1 serve a request at each interval.
func (c *fakeCluster) serveEvery(interval time.Duration) {
	start := time.Now()
	c.locked(func() { c.sinceSuccess = func() time.Duration { return time.Since(start) % interval } })
}

func (c *fakeCluster) stopServing() {
	last := time.Now()
	c.locked(func() { c.sinceSuccess = func() time.Duration { return time.Since(last) } })
}

// failFirstRow makes the HTTP check of acts/1 time out, and its health command have a result.
func (c *fakeCluster) failFirstRow(result ExecResult) {
	c.net.container(rowAddr(mustRow(c.t, c, 1))).setFaults(false, true)
	c.locked(func() {
		c.exec = func(row fsm.Container) (ExecResult, error) {
			if row.Number == 1 && row.Generation == 1 {
				return result, nil
			}
			return ExecResult{}, nil
		}
	})
}

func overloadSpec(command ...string) appspec.Spec {
	s := testSpec(2)
	s.Health.Silence = appspec.Duration(20 * time.Second)
	s.Health.Failures = 3
	s.Health.Command = command
	return s
}

func firstRowReplaced(v *fsm.State) bool { return v.Containers[0].Generation > 1 }

func TestOverloadedContainerIsLeftAloneUntilItHangs(t *testing.T) {
	for name, tt := range map[string]struct {
		spec   appspec.Spec
		result ExecResult
	}{
		"http":            {overloadSpec(), ExecResult{}},
		"command":         {overloadSpec("curl"), ExecResult{TimedOut: true}},
		"curl -m":         {overloadSpec("curl"), ExecResult{Code: 28}},
		"curl -m or exit": {overloadSpec("sh"), ExecResult{Code: 1, Output: "curl: (28) Operation timed out"}},
	} {
		t.Run(name, func(t *testing.T) {
			withRolledOutService(t, tt.spec, func(c *fakeCluster, elect func(string)) {
				before := c.View().Containers
				unchanged := func(v *fsm.State) bool { return slices.Equal(v.Containers, before) }
				c.serveEvery(300 * time.Millisecond)
				c.failFirstRow(tt.result)
				c.holdsFor(time.Minute, "no row changes", unchanged)

				elect("b")
				c.holdsFor(time.Minute, "no row changes under a new leader", unchanged)
				c.serveEvery(8 * time.Second)
				c.holdsFor(time.Minute, "no row changes between slow responses", unchanged)

				c.stopServing()
				c.waitUntil(time.Minute, "it is replaced", firstRowReplaced)
			})
		})
	}
}

func TestSlowResponseEndsUnresponsiveStatus(t *testing.T) {
	withRolledOutService(t, overloadSpec(), func(c *fakeCluster, _ func(string)) {
		unchanged := c.sameGenerations(c.generations())
		c.serveEvery(8 * time.Second)
		c.failFirstRow(ExecResult{})

		c.waitUntil(8*time.Second, "it gets a stand-in", func(v *fsm.State) bool { return len(v.Containers) == 3 })
		c.waitUntil(10*time.Second, "the stand-in is removed", unchanged)
		c.holdsFor(time.Minute, "it is not replaced", unchanged)
	})
}

func TestEarlierRequestsDoNotExcuseAHungContainer(t *testing.T) {
	withRolledOutService(t, overloadSpec(), func(c *fakeCluster, _ func(string)) {
		c.stopServing()
		c.failFirstRow(ExecResult{})
		c.waitUntil(25*time.Second, "it is replaced after health.silence", firstRowReplaced)
	})
}

func TestRequestsDoNotExcuseAFailedCheck(t *testing.T) {
	withRolledOutService(t, overloadSpec("curl"), func(c *fakeCluster, _ func(string)) {
		c.serveEvery(time.Millisecond)
		c.failFirstRow(ExecResult{Code: 22})
		c.waitUntil(time.Minute, "it is replaced", firstRowReplaced)
	})
}

func TestRequestsDoNotExcuseAVersionOnTrial(t *testing.T) {
	s := overloadSpec()
	withRolledOutService(t, s, func(c *fakeCluster, _ func(string)) {
		s.Image = "acts:2"
		c.mustPropose(fsm.PutService{Spec: s})
		v := c.View()

		isExcused := func(row fsm.Container) bool {
			history := health.History{WasHealthy: true, FirstTimeout: nowMillis() - 2}
			check := health.Check{View: v, Service: v.Services[0], Row: row, Ended: nowMillis(),
				Result: health.Result{Outcome: health.TimedOut}, LastServed: nowMillis() - 1}
			return history.Record(check, &health.PassedBuilds{}) == health.Excused
		}

		row := mustRow(c.t, c, 1)
		if !isExcused(row) {
			c.t.Error("the timeouts of the good version cannot be excused")
		}

		row.Build = v.Services[0].Newest().Build
		if isExcused(row) {
			c.t.Error("the timeouts of the new version can be excused")
		}
	})
}

func TestRequestsExcuseOnlyACheckThatPassesInTheEnd(t *testing.T) {
	withRolledOutService(t, webSpec(1), func(c *fakeCluster, _ func(string)) {
		c.serveEvery(300 * time.Millisecond)
		c.delayChecks(5 * time.Second)
		c.holdsFor(2*time.Minute, "it is only overloaded", allPass(1))

		c.failChecks(frozen, everyContainer)
		c.waitUntil(2*time.Minute, "its database is frozen", func(v *fsm.State) bool { return v.FailsTogether("acts") })
	})
}

// delayChecks makes health checks wait in a queue that other pages skip, as with PHP behind nginx.
func (c *fakeCluster) delayChecks(delay time.Duration) {
	c.net.locked(func() {
		c.net.application = func(_ *fakeContainer, _ http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/health" {
				return
			}

			select {
			case <-r.Context().Done():
			case <-time.After(delay):
			}
		}
	})
}
