package control

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/control/health"
	"orch/agent/control/probe"
	"orch/fsm"
	"orch/fsm/appspec"
)

// withHealthCheck runs test on three nodes with three containers that use health check h.
func withHealthCheck(t *testing.T, h appspec.Health, test func(c *fakeCluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a", "b", "c")
		defer c.startDefaultRunners("a", "b", "c")()
		_, stop := c.startLeader("a")
		defer stop()
		s := testSpec(3)
		h.Path, h.Silence = "/health", s.Health.Silence
		h.Timeout, h.Failures, h.StartTimeout = s.Health.Timeout, 1, s.Health.StartTimeout
		s.Health = h
		c.mustPropose(fsm.PutService{Spec: s})
		c.waitUntil(2*time.Second, "healthy", healthyRows(3))
		test(c)
	})
}

func setHealthCommand(c *fakeCluster, f func(row fsm.Container) (ExecResult, error)) {
	c.locked(func() { c.exec = f })
}

// The command's result counts. Being unable to run it does not.
func TestHealthCommandRunsOnOwningNode(t *testing.T) {
	withHealthCheck(t, appspec.Health{Command: []string{"ready"}}, func(c *fakeCluster) {
		gens := c.generations()
		unchanged := func(*fsm.State) bool { return c.sameGenerations(gens)(nil) && healthyRows(3)(c.View()) }
		setHealthCommand(c, func(fsm.Container) (ExecResult, error) { return ExecResult{}, errors.New("no engine") })
		c.holdsFor(20*time.Second, "the engines are down", unchanged)
		setHealthCommand(c, nil)
		c.locked(func() { c.apiDown["b"] = true })
		c.holdsFor(20*time.Second, "a node is unreachable", unchanged)
		c.locked(func() { c.apiDown["b"] = false })
		setHealthCommand(c, func(row fsm.Container) (result ExecResult, err error) {
			if row.Node == "b" && row.Generation == 1 {
				result = ExecResult{Code: 2, Output: "no\n response\n"}
			}
			return result, nil
		})
		c.waitUntil(aloneLimit+4*time.Second, "replaced", func(v *fsm.State) bool {
			return mustRow(t, c, 2).Generation == 2 && healthyRows(3)(v)
		})
		if !strings.Contains(c.dump(), "health.command exited with code 2: no response") {
			t.Error(c.dump())
		}
	})
}

// A timeout may only mean that the container is busy.
func TestHealthCommandTimeoutCountsAsUnresponsive(t *testing.T) {
	withHealthCheck(t, appspec.Health{Command: []string{"ready"}}, func(c *fakeCluster) {
		timedOut := func(row fsm.Container) (ExecResult, error) {
			return ExecResult{Code: 137, TimedOut: row.Node == "b"}, nil
		}
		setHealthCommand(c, func(row fsm.Container) (result ExecResult, err error) {
			if row.Node == "b" {
				return timedOut(row)
			}
			return result, nil
		})
		c.waitUntil(5*time.Second, "out of rotation", healthyRows(2))
		if r := c.View().RowsOn("b")[0]; r.Generation != 1 ||
			!strings.Contains(r.Reason, "busy or hung: health.command timed out after 750ms") {
			t.Errorf("row = %+v, want generation 1 and a timeout as reason", r)
		}
	})
}

// An orchd that stops or hands over kills the commands that are running.
func TestCanceledCheckIsNoFailure(t *testing.T) {
	command := []string{"ready"}
	for name, change := range map[string]func(*appspec.Spec){
		"command": func(s *appspec.Spec) { s.Health.Command, s.Ready = command, &appspec.Probe{Command: command} },
		"network": func(s *appspec.Spec) { s.Ready = &appspec.Probe{Path: "/primary"} },
	} {
		t.Run(name, func(t *testing.T) {
			c := newFakeCluster(t, "a")
			c.mustPropose(fsm.PutService{Spec: specWithImage("db:1", change)})
			setHealthCommand(c, func(fsm.Container) (ExecResult, error) { return ExecResult{Code: 137, TimedOut: true}, nil })
			owner := c.newControl("a")
			defer owner.prober.Close()
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			row := fsm.Container{Service: "acts", Number: 1, Node: "a", Build: 1}
			if err := owner.Probe(ctx, row); !errors.Is(err, errProbeUnavailable) {
				t.Errorf("health check = %v, want an unknown result", err)
			}
			if err := owner.RunCheck(ctx, row, readinessCheck); !errors.Is(err, errProbeUnavailable) {
				t.Errorf("readiness check = %v, want an unknown result", err)
			}
		})
	}
}

// While a node is down, the leader tries the port instead, on which a container need not listen.
func TestReturningNodeRunsItsHealthCommand(t *testing.T) {
	c := newFakeCluster(t, "a", "b")
	c.mustPropose(fsm.PutService{Spec: specWithImage("db:1", func(s *appspec.Spec) { s.Health.Command = []string{"ready"} })})
	node, _ := c.View().Node("b")
	c.mustPropose(fsm.SetNodeStatus{ID: "b", Seen: node.Index, Status: fsm.NodeDead})
	owner := c.newControl("b")
	defer owner.prober.Close()
	if err := owner.Probe(t.Context(), fsm.Container{Service: "acts", Number: 1, Node: "b", Build: 1}); err != nil {
		t.Errorf("health check on a node whose state still calls it dead: %v, want the command to pass", err)
	}
}

// Containers whose health check does not use the network count as healthy while they run, and are
// recreated elsewhere when their node is lost.
func TestContainersWithoutNetworkCheckAreReplacedWithTheirNode(t *testing.T) {
	for name, h := range map[string]appspec.Health{"none": {Type: appspec.HealthNone}, "command": {Command: []string{"ready"}}} {
		t.Run(name, func(t *testing.T) {
			withHealthCheck(t, h, func(c *fakeCluster) {
				c.net.container("b:8001").setFaults(true, false)
				gens := c.generations()
				c.holdsFor(20*time.Second, "no HTTP check is made", c.sameGenerations(gens))
				c.net.stop("b:8001")
				c.locked(func() { c.gossip["b"], c.apiDown["b"] = "dead", true })
				c.waitUntil(10*time.Second, "recreated elsewhere", func(v *fsm.State) bool {
					r, _ := v.Container("acts", 2)
					return r.Node != "b" && r.Status
				})
			})
		})
	}
}

func TestHealthIntervalAppliesOnlyToHealthyContainers(t *testing.T) {
	withHealthCheck(t, appspec.Health{Interval: appspec.Duration(30 * time.Second)}, func(c *fakeCluster) {
		time.Sleep(time.Minute)
		before := c.net.probeCount("b:8001")
		time.Sleep(5 * time.Minute)
		if n := c.net.probeCount("b:8001") - before; n < 9 || n > 11 {
			t.Errorf("got %d probes in 5 minutes, want about 10", n)
		}
		c.net.container("b:8001").setFaults(false, true)
		c.waitUntil(35*time.Second, "a hung container leaves the rotation within seconds of the probe", healthyRows(2))
		c.net.container("b:8001").setFaults(false, false)
		took := c.waitUntil(3*time.Second, "back", healthyRows(3))
		if r := mustRow(t, c, 2); r.Generation != 1 || took > 1100*time.Millisecond {
			t.Errorf("recovered after %s with row %+v, want generation 1 within one round", took, r)
		}
	})
}

// The leader probes all other containers before it blames one for a timeout.
func TestPartitionedLeaderProbesAllBeforeRestarting(t *testing.T) {
	withHealthCheck(t, appspec.Health{Interval: appspec.Duration(30 * time.Second), Silence: appspec.Duration(time.Second)}, func(c *fakeCluster) {
		time.Sleep(time.Minute)
		gens := c.generations()
		for _, r := range c.View().Rows("acts") {
			if r.Node != "a" {
				c.cutLeaderLink(r, true)
			}
		}
		c.holdsFor(2*time.Minute, "left alone", func(v *fsm.State) bool { return c.sameGenerations(gens)(v) && healthyRows(3)(v) })
	})
}

// Any application runs without a health section, but one without the default path does not replace
// one that had it.
func TestRolloutWithDefaultHealthPath(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a", "b")
		defer c.startDefaultRunners("a", "b")()
		_, stop := c.startLeader("a")
		defer stop()
		deploy := func(image string) {
			s := appspec.Spec{Name: "acts", Image: image, Scale: appspec.Scale{Min: 2}}.WithDefaults()
			c.mustPropose(fsm.PutService{Spec: s})
		}
		deploy("site")
		c.waitUntil(30*time.Second, "an application without the path", revisionIs(1, fsm.Good))
		deploy("photos")
		c.waitUntil(2*time.Minute, "one that has it", withRowBounds(t, 2, 3, revisionIs(2, fsm.Good)))
		c.waitUntil(time.Minute, "its stand-in has stopped", allRunning(2, "photos")) // or it counts as a fourth row
		deploy("wrong")
		c.waitUntil(2*time.Minute, "one without it again", withRowBounds(t, 2, 3, revisionIs(3, fsm.Failed)))
		c.waitUntil(2*time.Minute, "back", withRowBounds(t, 2, 3, allRunning(2, "photos")))
		if !strings.Contains(c.dump(), "GET /api/v1/_health returned 404; is health.path correct?") {
			t.Error(c.dump())
		}
	})
}

// A container died while its orchd was down, and one that has the default path got its bridge address.
func TestStaleAddressTeachesNoDefaultPath(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a")
		defer c.startDefaultRunners("a")()
		_, stop := c.startLeader("a")
		c.mustPropose(fsm.PutService{Spec: appspec.Spec{Name: "acts", Image: "site"}.WithDefaults()})
		c.waitUntil(30*time.Second, "an application without the path", revisionIs(1, fsm.Good))
		stop()

		before, atAddress := c.generations(), c.net.container(rowAddr(c.View().Rows("acts")[0]))
		atAddress.locked(func() { atAddress.hasDefaultPath = true })
		var reconciled atomic.Bool
		restarted := c.newControl("a")
		restarted.cfg.Reconciled = reconciled.Load
		defer runControl(t, restarted, true)()
		c.holdsFor(3*time.Second, "the container stays", c.sameGenerations(before))

		atAddress.locked(func() { atAddress.hasDefaultPath = false })
		synctest.Wait()
		reconciled.Store(true)
		c.holdsFor(time.Minute, "a 404 is still healthy", c.sameGenerations(before))
	})
}

func TestDefaultPath404IsHealthyUnlessOlderBuildHadIt(t *testing.T) {
	unnamed := appspec.Spec{Name: "web", Image: "x"}.WithDefaults()
	missing := &probe.Unhealthy{Reason: "GET /api/v1/_health returned 404", Responded: true, DefaultPathMissing: true}
	sv := fsm.Service{Name: "web", Spec: unnamed}
	for _, tc := range []struct {
		name    string
		build   uint64 // the build that has served the path
		row     uint64
		healthy bool
	}{
		{"no version has it", 0, 4, true},
		{"an older one has it", 3, 4, false},
		{"the same had it", 4, 4, false},
		{"a newer one has it", 5, 4, true},
	} {
		h := newHealthChecker(&leaderTerm{Control: &Control{}})
		record := func(sv fsm.Service, build uint64, err error) health.Verdict {
			check := health.Check{View: &fsm.State{}, Service: sv, Row: fsm.Container{Build: build},
				Result: probe.ResultOf(err)}
			return h.recordCheck(&rowWatch{}, check, time.Now())
		}

		if tc.build > 0 {
			record(sv, tc.build, nil)
		}
		if got := record(sv, tc.row, missing); (got == health.Pass) != tc.healthy {
			t.Errorf("%s: verdict = %q", tc.name, got)
		}
		if got := record(fsm.Service{Name: "web", Added: 7, Spec: unnamed}, tc.row, missing); got != health.Pass {
			t.Errorf("%s, after the service was recreated: verdict = %q", tc.name, got)
		}
	}
	s := unnamed
	s.Health.Type = appspec.HealthHTTP
	if s.UsesDefaultHealthCheck() || !unnamed.UsesDefaultHealthCheck() {
		t.Error("health.type: http must require a 2xx status")
	}
}
