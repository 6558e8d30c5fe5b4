package control

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/control/health"
	"orch/fsm"
	"orch/fsm/appspec"
)

// withThreeNodes runs test on three nodes with n healthy containers. Node a is the leader.
func withThreeNodes(t *testing.T, n int, test func(c *fakeCluster, ctl *Control)) {
	t.Helper()
	withSpecOnThreeNodes(t, testSpec(1), n, test)
}

func withSpecOnThreeNodes(t *testing.T, s appspec.Spec, n int, test func(c *fakeCluster, ctl *Control)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a", "b", "c")
		defer c.startDefaultRunners("a", "b", "c")()
		ctl, stop := c.startLeader("a")
		defer stop()
		c.mustPropose(fsm.PutService{Spec: s})
		c.mustPropose(fsm.ManualScale{Service: "acts", Count: n})
		c.waitUntil(2*time.Second, "all containers healthy", healthyRows(n))
		test(c, ctl)
	})
}

func mustRow(t *testing.T, c *fakeCluster, number int) fsm.Container {
	t.Helper()
	r, ok := c.View().Container("acts", number)
	if !ok {
		t.Fatalf("no row acts/%d", number)
	}
	return r
}

func TestServiceStarts(t *testing.T) {
	withThreeNodes(t, 5, func(c *fakeCluster, _ *Control) {
		perNode := map[string]int{}
		for i, r := range c.View().Rows("acts") {
			perNode[r.Node]++
			if r.Number != i+1 || r.Port != 8000+i {
				t.Errorf("row %d is acts/%d on port %d", i, r.Number, r.Port)
			}
		}
		if perNode["a"] != 2 || perNode["b"] != 2 || perNode["c"] != 1 {
			t.Errorf("rows per node = %v, want a:2 b:2 c:1", perNode)
		}
		c.holdsFor(time.Minute, "a healthy cluster is left alone", c.sameGenerations(map[int]uint64{1: 1, 2: 1, 3: 1, 4: 1, 5: 1}))
	})
}

func TestUnhealthyContainerIsRestarted(t *testing.T) {
	withSpecOnThreeNodes(t, crashingSpec(1), 3, func(c *fakeCluster, _ *Control) {
		before := mustRow(t, c, 2)
		c.net.container(rowAddr(before)).setFaults(true, false)
		out := c.waitUntil(1100*time.Millisecond, "out of rotation", healthyRows(2))
		c.waitUntil(time.Second, "healthy again", healthyRows(3))
		after := mustRow(t, c, 2)
		if after.Port != before.Port || after.Node != before.Node || after.Generation != 2 {
			t.Errorf("before %+v\nafter %+v", before, after)
		}
		if !strings.Contains(c.dump(), "relaunched acts/2 b: port 8001 generation 2: GET /api/v1/_health returned 500") {
			t.Errorf("out after %s; the event does not name the reason:\n%s", out, c.dump())
		}
	})
}

func TestSuspectIsProbedImmediately(t *testing.T) {
	withSpecOnThreeNodes(t, crashingSpec(1), 3, func(c *fakeCluster, ctl *Control) {
		r := mustRow(t, c, 1)
		c.holdsFor(10*time.Second+300*time.Millisecond, "quiet", healthyRows(3))
		c.net.container(rowAddr(r)).setFaults(true, false)
		ctl.Suspect("acts", 1, r.Generation)
		c.waitUntil(50*time.Millisecond, "out of rotation at once", healthyRows(2))
		ctl.Suspect("acts", 99, 1)
		ctl.Suspect("acts", 1, 77) // neither exists
		c.waitUntil(time.Second, "healthy again", healthyRows(3))
	})
}

func TestRowSuspectedDuringProbeIsProbedAgain(t *testing.T) {
	h := newHealthChecker(&leaderTerm{Control: New(Config{Node: "a", Now: nowMillis}, newFakeCluster(t), nil, nil, nil, nil)})
	k := rowKey{"acts", 1, 1}
	w := &rowWatch{busy: true, last: time.Now(), next: time.Now().Add(time.Hour), history: health.History{WasHealthy: true}}
	h.watches[k], h.inFlight, h.roundStart = w, 1, time.Now()
	h.handleSuspect(k)
	h.handleResult(probeResult{key: k})
	if due := time.Until(w.next); due > 0 || w.busy || h.inFlight != 0 {
		t.Errorf("next probe in %s, want it due now; watch = %+v", due, w)
	}
	h.handleSuspect(k)
	if due := time.Until(w.next); due > 0 {
		t.Errorf("next probe in %s, want it due now", due)
	}
}

// The owner's report is enough, so an exited container is not probed first.
func TestExitedContainerIsRestartedImmediately(t *testing.T) {
	withThreeNodes(t, 3, func(c *fakeCluster, _ *Control) {
		r := mustRow(t, c, 1)
		c.net.stop(rowAddr(r))
		c.mustPropose(fsm.Observe{Node: r.Node, Service: "acts", Number: 1, Generation: 1, Phase: fsm.Stopped, Reason: "exit code 137"})
		took := c.waitUntil(time.Second, "healthy again", func(*fsm.State) bool { r := mustRow(t, c, 1); return r.Generation == 2 && r.Status })
		if took > 150*time.Millisecond {
			t.Errorf("restart took %s, want at most 150ms including the 50ms start", took)
		}
	})
}

func TestUnhealthyOnlyAfterConsecutiveFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a")
		defer c.startDefaultRunners("a")()
		_, stop := c.startLeader("a")
		defer stop()
		s := crashingSpec(1)
		s.Health.Failures = 3
		c.mustPropose(fsm.PutService{Spec: s})
		c.waitUntil(time.Second, "healthy", healthyRows(1))
		c.net.container("a:8000").setFaults(true, false)
		c.holdsFor(1900*time.Millisecond, "two failures are not enough", healthyRows(1))
		c.waitUntil(1200*time.Millisecond, "three failures are enough", healthyRows(0))
	})
}

func TestRestartNeedsOwnerConfirmationAfterDialFailure(t *testing.T) {
	withSpecOnThreeNodes(t, crashingSpec(1), 3, func(c *fakeCluster, _ *Control) {
		r := mustRow(t, c, 2)
		if r.Node != "b" {
			t.Fatalf("acts/2 is on %s", r.Node)
		}
		c.cutLeaderLink(r, false)
		gens := c.generations()
		c.holdsFor(20*time.Second, "a bad link of the leader changes nothing", func(v *fsm.State) bool {
			return c.sameGenerations(gens)(v) && healthyRows(3)(v)
		})
		c.locked(func() { c.apiDown["b"] = true })
		c.waitUntil(2*time.Second, "unreachable and unconfirmed: out of rotation", healthyRows(2))
		c.holdsFor(10*time.Second, "but not relaunched", c.sameGenerations(gens))
		c.locked(func() { c.apiDown["b"] = false })
		c.net.container(rowAddr(r)).setFaults(true, false)
		c.waitUntil(2*time.Second, "its node agrees: relaunched", func(*fsm.State) bool { return mustRow(t, c, 2).Generation == 2 })
	})
}

// A leader that finds most rows failing suspects its own network.
func TestUnconfirmedMassFailureChangesNothing(t *testing.T) {
	for name, silently := range map[string]bool{"no connection": false, "no response": true} {
		t.Run(name, func(t *testing.T) {
			withThreeNodes(t, 6, func(c *fakeCluster, _ *Control) {
				gens := c.generations()
				for _, r := range c.View().Rows("acts") {
					if r.Node != "a" {
						c.cutLeaderLink(r, silently)
					}
				}
				c.holdsFor(20*time.Second, "owners disagree: nothing changes", func(v *fsm.State) bool {
					return c.sameGenerations(gens)(v) && healthyRows(6)(v)
				})
				c.locked(func() { c.apiDown["b"], c.apiDown["c"] = true, true })
				c.holdsFor(20*time.Second, "owners unreachable: nothing changes", func(v *fsm.State) bool {
					return c.sameGenerations(gens)(v) && healthyRows(6)(v)
				})
			})
		})
	}
}

// If only a few containers time out after connecting, they are blamed without a second opinion.
func TestFewUnresponsiveContainersAreRestarted(t *testing.T) {
	withThreeNodes(t, 6, func(c *fakeCluster, _ *Control) {
		for _, r := range c.View().RowsOn("b") {
			c.cutLeaderLink(r, true)
		}
		c.waitUntil(6*time.Second, "relaunched", func(v *fsm.State) bool {
			return mustRow(t, c, 2).Generation == 2 && mustRow(t, c, 5).Generation == 2
		})
	})
}

func TestProbesEachInterval(t *testing.T) {
	withThreeNodes(t, 4, func(c *fakeCluster, _ *Control) {
		before := c.net.probeCount("b:8001")
		time.Sleep(time.Minute)
		if n := c.net.probeCount("b:8001") - before; n < 59 || n > 61 {
			t.Errorf("%d probes in a minute", n)
		}
		c.locked(func() { c.inFlight["a"] = map[rowKey]int{{"acts", 4, 1}: 1} })
		c.mustPropose(fsm.ManualScale{Service: "acts", Count: 3})
		c.waitUntil(time.Second, "draining", healthyRows(3))
		before = c.net.probeCount("a:8003")
		time.Sleep(10 * time.Second)
		if n := c.net.probeCount("a:8003") - before; n != 0 {
			t.Errorf("a draining row was probed %d times", n)
		}
	})
}

func TestConfirmedMassFailureRestartsAll(t *testing.T) {
	withThreeNodes(t, 6, func(c *fakeCluster, _ *Control) {
		for _, r := range c.View().Rows("acts") {
			c.net.container(rowAddr(r)).setFaults(false, true)
		}
		c.waitUntil(10*time.Second, "all relaunched once their owners agree", func(v *fsm.State) bool {
			for _, r := range v.Rows("acts") {
				if r.Generation != 2 || !r.Status {
					return false
				}
			}
			return true
		})
	})
}

func TestCrashLoopBacksOffExponentially(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a")
		bad := false
		stopRunner := c.startRunners(&fakeRunner{c: c, node: "a", fails: func(r fsm.Container) (string, bool) {
			if r.Number == 2 && bad {
				return "exit code 1", false
			}
			return "", false
		}})
		defer stopRunner()
		_, stop := c.startLeader("a")
		defer stop()
		c.mustPropose(fsm.PutService{Spec: crashingSpec(3)})
		c.waitUntil(time.Second, "healthy", healthyRows(3))
		bad = true
		c.net.stop("a:8001")
		c.mustPropose(fsm.Observe{Node: "a", Service: "acts", Number: 2, Generation: 1, Phase: fsm.Stopped, Reason: "exit code 1"})
		last := time.Now()
		for i, want := range []time.Duration{0, 1, 2, 4, 8, 16, 32, 60, 60} {
			want *= time.Second
			generation := uint64(i + 2)
			c.waitUntil(2*time.Minute, "next generation", func(*fsm.State) bool { return mustRow(t, c, 2).Generation >= generation })
			took := time.Since(last)
			last = time.Now()
			if took < want || took > want+100*time.Millisecond {
				t.Errorf("generation %d came after %s, want %s", generation, took, want)
			}
			if r := mustRow(t, c, 2); !strings.HasPrefix(r.Reason, "exit code 1") || strings.Count(r.Reason, "relaunches") > 1 {
				t.Errorf("reason is %q", r.Reason)
			}
		}
		for n, g := range c.generations() {
			if n != 2 && g != 1 {
				t.Errorf("acts/%d was relaunched too", n)
			}
		}
		c.waitUntil(time.Second, "waits again", func(*fsm.State) bool { return mustRow(t, c, 2).RetryAt > nowMillis() })
		p := Upcoming(c.View(), nowMillis(), nil)
		if len(p) != 1 || p[0].What != "relaunch acts/2" || p[0].DueMS > 60_000 || p[0].DueMS < 50_000 {
			t.Errorf("pending: %+v", p)
		}
		bad = false
		c.waitUntil(2*time.Minute, "healthy again", healthyRows(3))
		if r := mustRow(t, c, 2); r.Failures == 0 {
			t.Error("the failure count was reset before the container was stable")
		}
		c.net.container("a:8001").setFaults(true, false)
		c.waitUntil(1100*time.Millisecond, "healthy for a moment only", healthyRows(2))
		c.holdsFor(44*time.Second, "it waits again", func(*fsm.State) bool { return mustRow(t, c, 2).Generation == 11 })
		c.waitUntil(20*time.Second, "healthy again", healthyRows(3))
		c.holdsFor(15*time.Second, "stable", healthyRows(3))
		c.net.container("a:8001").setFaults(true, false)
		c.waitUntil(1500*time.Millisecond, "after a stable time it is relaunched without delay", func(*fsm.State) bool {
			r := mustRow(t, c, 2)
			return r.Failures == 1 && r.Status
		})
	})
}

// The start timeout begins when the container is running, however long the engine took to start it.
func TestStartTimeoutExcludesEngineDelay(t *testing.T) {
	for _, engine := range []time.Duration{50 * time.Millisecond, 20 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			c := newFakeCluster(t, "a")
			defer c.startRunners(&fakeRunner{c: c, node: "a", startDelay: engine})()
			_, stop := c.startLeader("a")
			defer stop()
			s := testSpec(1)
			s.Health.Path = "/wrong"
			s.Health.StartTimeout = appspec.Duration(5 * time.Second)
			c.mustPropose(fsm.PutService{Spec: s})
			took := c.waitUntil(40*time.Second, "relaunched", func(v *fsm.State) bool { r, _ := v.Container("acts", 1); return r.Generation == 2 })
			if took < engine+5*time.Second || took > engine+6100*time.Millisecond {
				t.Errorf("restarted after %s, want 5s after the container started", took)
			}
			want := "within 5s of starting (raise health.start_timeout if it needs longer): GET /wrong returned 500"
			if !strings.Contains(c.dump(), want) {
				t.Error(c.dump())
			}
		})
	}
}

func TestPortConflictPicksNextPort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a")
		defer c.startRunners(&fakeRunner{c: c, node: "a", fails: func(r fsm.Container) (string, bool) {
			if r.Port < 8003 {
				return "port is already allocated", true
			}
			return "", false
		}})()
		_, stop := c.startLeader("a")
		defer stop()
		c.mustPropose(fsm.PutService{Spec: testSpec(1)})
		took := c.waitUntil(time.Second, "on a free port", healthyRows(1))
		r := mustRow(t, c, 1)
		if r.Port != 8003 || took > 300*time.Millisecond || r.Failures != 0 {
			t.Errorf("after %s: row = %+v, want port 8003 without backoff", took, r)
		}
		if !strings.Contains(c.dump(), "port 8002 is in use on a") {
			t.Error(c.dump())
		}
	})
}

// With more rows than can be probed at once, the most overdue comes first regardless of its
// position.
func TestMostOverdueRowIsProbedFirst(t *testing.T) {
	now := time.Now()
	h := &healthChecker{watches: map[rowKey]*rowWatch{}}
	v := &fsm.State{}
	for i := range maxProbes + 10 {
		row := fsm.Container{Service: fmt.Sprintf("s%04d", i), Number: 1, Generation: 1}
		v.Containers = append(v.Containers, row)
		h.watches[rowKeyOf(row)] = &rowWatch{next: now.Add(-time.Duration(i) * time.Millisecond)}
	}
	rows := h.probeOrder(v)
	if len(rows) != maxProbes+10 || rows[0] != v.Containers[maxProbes+9] || rows[len(rows)-1] != v.Containers[0] {
		t.Fatalf("%d rows, the first is %s, the last %s", len(rows), rows[0].Service, rows[len(rows)-1].Service)
	}
	delete(h.watches, rowKeyOf(rows[0]))
	if next := h.probeOrder(v); len(next) != len(rows)-1 || next[0] != rows[1] {
		t.Fatalf("%d rows, the first is %s, with one that is not watched", len(next), next[0].Service)
	}
}

func TestHealthyRowsTakeOnePassInEachRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rows, rounds = 10, 20
		c := newFakeCluster(t, "a", "b", "c")
		defer c.startDefaultRunners("a", "b", "c")()
		ctl := c.newControl("a")
		var passes atomic.Int64
		ctl.cfg.Jitter = func() float64 { passes.Add(1); return 0 } // each pass asks once
		defer runControl(t, ctl, true)()
		c.mustPropose(fsm.PutService{Spec: testSpec(rows)})
		c.waitUntil(time.Minute, "all containers healthy", healthyRows(rows))
		c.holdsFor(time.Minute, "the rollout ends", healthyRows(rows))
		passes.Store(0)
		c.holdsFor(rounds*time.Second, "they stay healthy", healthyRows(rows))
		if got := passes.Load(); got < rounds-1 || got > rounds+1 {
			t.Errorf("%d passes in %d rounds, want one in each", got, rounds)
		}
	})
}

func TestStartingContainerIsProbedOften(t *testing.T) {
	history := health.History{Verdict: health.Refused}
	for age, pause := time.Duration(0), time.Duration(0); age < 600*time.Millisecond; age += pause {
		history.Failures++
		pause = startProbeDelay(testSpec(1), history, age, time.Second)
		if (age < 100*time.Millisecond && pause > fastProbeInterval/2) || (age > 500*time.Millisecond && pause != fastProbeInterval) {
			t.Fatalf("at age %v, the next probe is in %v", age, pause)
		}
	}
}

// A container with data waits for its dead node, possibly for days, and fails a check every second.
func TestDeadNodeDoesNotFillTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		c := newFakeCluster(t, "a", "b", "c")
		c.logger = slog.New(slog.NewTextHandler(&log, nil))
		defer c.startDefaultRunners("a", "b", "c")()
		_, stop := c.startLeader("a")

		spec := crashingSpec(1)
		spec.Volumes = []appspec.Volume{{Name: "data", Target: "/data", Scope: appspec.ScopeReplica}}
		c.mustPropose(fsm.PutService{Spec: spec})
		c.mustPropose(fsm.ManualScale{Service: "acts", Count: 3})
		c.waitUntil(time.Minute, "all containers healthy", healthyRows(3))

		row := mustRow(t, c, 2)
		c.cutLeaderLink(row, false)
		c.locked(func() { c.apiDown[row.Node], c.gossip[row.Node] = true, "dead" })
		time.Sleep(10 * time.Minute)
		stop()

		if node, _ := c.View().Node(row.Node); node.Status != fsm.NodeDead || mustRow(t, c, 2).Node != row.Node {
			t.Fatalf("want acts/2 to wait for its dead node:\n%s", c.dump())
		}
		if lines := strings.Count(log.String(), "\n"); lines > 50 {
			t.Errorf("the leader logged %d lines in 10 minutes, want at most 50", lines)
		}
	})
}
