package control

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/control/probe"
	"orch/fsm"
	"orch/fsm/appspec"
)

// readyCluster runs three containers whose checks are commands.
type readyCluster struct {
	*fakeCluster
	stopLeader func()
}

func withReady(s *appspec.Spec) { s.Ready = &appspec.Probe{Command: []string{"ready"}} }

func withReadyCluster(t *testing.T, spec appspec.Spec, test func(c *readyCluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &readyCluster{fakeCluster: newFakeCluster(t, "a", "b", "c")}
		defer c.startDefaultRunners("a", "b", "c")()
		c.lead("a")
		defer func() { c.stopLeader() }()
		c.mustPropose(fsm.PutService{Spec: spec})
		c.mustPropose(fsm.ManualScale{Service: "acts", Count: 3})
		c.waitUntil(5*time.Second, "all are ready", readyRowsAre(1, 2, 3))
		c.waitUntil(5*time.Second, "revision 1 is good", revisionIs(1, fsm.Good))
		test(c)
	})
}

func (c *readyCluster) lead(node string) {
	leader := c.newControl(node)
	leader.cfg.CheckFrom = func(ctx context.Context, row fsm.Container, check Check) error {
		var down bool
		if c.locked(func() { down = c.apiDown[row.Node] }); down {
			return errAPIDown
		}
		return c.newControl(row.Node).RunCheck(ctx, row, check)
	}
	c.stopLeader = runControl(c.t, leader, true)
}

func (c *readyCluster) passIf(passes func(fsm.Container) bool) {
	c.locked(func() {
		c.exec = func(row fsm.Container) (ExecResult, error) {
			if passes(row) {
				return ExecResult{}, nil
			}
			return ExecResult{Code: 1, Output: time.Now().String()}, nil
		}
	})
}

func readyNumbers(v *fsm.State) (numbers []int) {
	sv, _ := v.Service("acts")
	for _, row := range v.ReadyRows(sv) {
		numbers = append(numbers, row.Number)
	}
	return numbers
}

func readyRowsAre(want ...int) func(*fsm.State) bool {
	return func(v *fsm.State) bool { return slices.Equal(readyNumbers(v), want) }
}

func TestReadinessChangesNothingButRouting(t *testing.T) {
	withReadyCluster(t, specWithImage("acts:1", withReady), func(c *readyCluster) {
		c.passIf(func(row fsm.Container) bool { return row.Number == 2 })
		c.waitUntil(2*time.Second, "only 2 is ready", readyRowsAre(2))
		before := len(c.commands())
		c.stopLeader()
		c.lead("b")
		c.holdsFor(2*time.Minute, "only 2 is ready, also under a new leader", readyRowsAre(2))
		if written := slices.DeleteFunc(c.commands()[before:], func(cmd fsm.Command) bool { return cmd.Kind() == fsm.KindDecide }); len(written) > 0 {
			t.Errorf("commands = %+v, want none", written)
		}
	})
}

func TestSlowProbesKeepAContainerReady(t *testing.T) {
	withReadyCluster(t, specWithImage("acts:1", withReady), func(c *readyCluster) {
		var probes atomic.Int32
		c.locked(func() {
			c.exec = func(row fsm.Container) (ExecResult, error) {
				return ExecResult{TimedOut: row.Number == 1 && probes.Add(1)%maxInconclusiveChecks != 0}, nil
			}
		})
		c.holdsFor(time.Minute, "two timeouts in a row change nothing", readyRowsAre(1, 2, 3))
		c.locked(func() {
			c.exec = func(row fsm.Container) (ExecResult, error) { return ExecResult{TimedOut: row.Number == 1}, nil }
		})
		c.waitUntil(5*time.Second, "1 is not ready", readyRowsAre(2, 3))
	})
}

func TestUncheckablePrimaryStaysReadyUntilItHasASuccessor(t *testing.T) {
	withReadyCluster(t, specWithImage("acts:1", withReady), func(c *readyCluster) {
		c.passIf(func(row fsm.Container) bool { return row.Number == 2 })
		c.waitUntil(2*time.Second, "only 2 is ready", readyRowsAre(2))
		primary, _ := c.View().Container("acts", 2)
		c.locked(func() { c.apiDown[primary.Node] = true })
		c.holdsFor(time.Minute, "2 is still ready", readyRowsAre(2))
		c.passIf(func(row fsm.Container) bool { return row.Number == 3 })
		c.waitUntil(2*time.Second, "only 3 is ready", func(v *fsm.State) bool {
			if len(readyNumbers(v)) > 1 {
				t.Fatalf("ready = %v, want at most one", readyNumbers(v))
			}
			return readyRowsAre(3)(v)
		})
	})
}

func TestContainerOnLostNodeIsNotReady(t *testing.T) {
	withReadyCluster(t, specWithImage("acts:1", withReady), func(c *readyCluster) {
		c.passIf(func(row fsm.Container) bool { return row.Node == "b" })
		c.waitUntil(2*time.Second, "one is ready", func(v *fsm.State) bool { return len(readyNumbers(v)) == 1 })
		c.locked(func() { c.apiDown["b"], c.gossip["b"] = true, "dead" })
		c.waitUntil(5*time.Second, "none is ready", readyRowsAre())
	})
}

func TestAddingReadinessDropsNoTraffic(t *testing.T) {
	withReadyCluster(t, specWithImage("acts:1"), func(c *readyCluster) {
		c.stopLeader()
		c.mustPropose(fsm.PutService{Spec: specWithImage("acts:1", withReady)})
		c.holdsFor(time.Second, "all are ready before the first probe", readyRowsAre(1, 2, 3))
		c.passIf(func(row fsm.Container) bool { return row.Number != 3 })
		c.lead("a")
		c.waitUntil(2*time.Second, "3 is not ready", readyRowsAre(1, 2))
		c.mustPropose(fsm.PutService{Spec: specWithImage("acts:1")})
		c.holdsFor(time.Minute, "all are ready without a check", readyRowsAre(1, 2, 3))
	})
}

func TestRollingUpdateKeepsReadyCapacity(t *testing.T) {
	for parallel := 1; parallel <= 2; parallel++ {
		withReadyCluster(t, specWithImage("acts:1", withReady), func(c *readyCluster) {
			c.passIf(func(row fsm.Container) bool { return row.Image == "acts:1" || nowMillis()-row.Since > 10_000 })
			c.mustPropose(fsm.PutService{Spec: specWithImage("acts:2", withReady, func(s *appspec.Spec) { s.Rollout.Parallel = parallel })})
			c.waitUntil(2*time.Minute, "all are updated", func(v *fsm.State) bool {
				if len(readyNumbers(v)) < 3 {
					t.Fatalf("ready = %v, want at least three\n%s", readyNumbers(v), c.dump())
				}
				return allRunning(3, "acts:2")(v)
			})
		})
	}
}

func TestUpdateWaitsForReadiness(t *testing.T) {
	withReadyCluster(t, specWithImage("acts:1", withReady), func(c *readyCluster) {
		c.passIf(func(row fsm.Container) bool { return row.Image == "acts:1" })
		c.mustPropose(fsm.PutService{Spec: specWithImage("acts:2", withReady)})
		c.holdsFor(5*time.Minute, "the old containers serve", func(v *fsm.State) bool {
			return revisionIs(2, fsm.Rolling)(v) && readyRowsAre(1, 2, 3)(v)
		})
		const want = "waiting for acts/4 to be ready: ready.command exited"
		if got := fmt.Sprint(Upcoming(c.View(), nowMillis(), nil)); !strings.Contains(got, want) {
			t.Errorf("upcoming = %s, want %q", got, want)
		}
		c.passIf(func(fsm.Container) bool { return true })
		c.waitUntil(time.Minute, "all are updated", allRunning(3, "acts:2"))
	})
}

func TestUpdateFinishesWithOnlyAPrimaryReady(t *testing.T) {
	withReadyCluster(t, specWithImage("acts:1", withReady), func(c *readyCluster) {
		var primary rowKey // guarded by the cluster's lock
		c.passIf(func(row fsm.Container) bool {
			if holder, ok := c.View().Container("acts", primary.number); !ok || rowKeyOf(holder) != primary {
				primary = rowKeyOf(row)
			}
			return rowKeyOf(row) == primary
		})
		c.waitUntil(2*time.Second, "one is ready", func(v *fsm.State) bool { return len(readyNumbers(v)) == 1 })
		c.mustPropose(fsm.PutService{Spec: specWithImage("acts:2", withReady)})
		c.waitUntil(5*time.Minute, "all are updated", allRunning(3, "acts:2"))
		c.waitUntil(time.Minute, "revision 2 is good", revisionIs(2, fsm.Good))
	})
}

func TestChecksOfTCPServiceUseAnotherPort(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if uri := r.URL.RequestURI(); uri != "/liveness" && uri != "/replica?lag=1MB" {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	defer server.Close()
	c := newFakeCluster(t, "a")
	c.mustPropose(fsm.PutService{Spec: specWithImage("db:1", func(s *appspec.Spec) {
		s.Protocol, s.Routes, s.Health.Timeout, s.Timeout = appspec.TCP, nil, appspec.Duration(20*time.Second), appspec.Duration(time.Minute)
		s.Health.Path, s.Health.Port = "/liveness", int(netip.MustParseAddrPort(server.Listener.Addr().String()).Port())
		s.Ready, s.Rollout.Check = &appspec.Probe{Path: "/primary"}, &appspec.Probe{Path: "/replica?lag=1MB"}
	})})
	owner := c.newControl("a")
	owner.prober = probe.New(nil)
	defer owner.prober.Close()
	row := fsm.Container{Service: "acts", Number: 1, Node: "a", Build: 1, LocalAddr: "127.0.0.1:5432"}
	if err := errors.Join(owner.Probe(t.Context(), row), owner.RunCheck(t.Context(), row, rolloutCheck)); err != nil {
		t.Errorf("health check and rollout check: %v, want both to pass", err)
	}
	if err := owner.RunCheck(t.Context(), row, readinessCheck); err == nil || err.Error() != "GET /primary returned 503" {
		t.Errorf("readiness check: %v, want 503", err)
	}
}
