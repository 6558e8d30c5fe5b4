package control

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/control/health"
	"orch/agent/control/probe"
	"orch/fsm"
	"orch/fsm/appspec"
	"orch/scripts/testkit/testutil"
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

func TestReasonQuotesWholeLinesFromTheEndOfTheOutput(t *testing.T) {
	const cause = "curl: (22) The requested URL returned error: 503"
	for output, want := range map[string]string{
		"":             "",
		"not\tready\n": "not ready",
		strings.Repeat("0 --:--:-- ", 20) + "\nretrying\n" + cause + "\n\n": "retrying " + cause,
	} {
		if got := lastLines(output); got != want {
			t.Errorf("lastLines(%q) = %q, want %q", output, got, want)
		}
	}
}

func TestProbeReasonsHaveNoSecretsOrEscapes(t *testing.T) {
	grpc := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/grpc")
		w.Header().Set("Grpc-Status", "14")
		w.Header().Set("Grpc-Message", "%1B[31mdenied:%0Ah%C3%BCnter2 horse")
	}))
	grpc.Config.Protocols = new(http.Protocols)
	grpc.Config.Protocols.SetUnencryptedHTTP2(true)
	grpc.Start()
	defer grpc.Close()
	notHTTP := testutil.Serve(t, func(c *net.TCPConn) {
		c.Read(make([]byte, 1))
		fmt.Fprint(c, "denied: hünter2 horse\r\n\r\n")
		io.Copy(io.Discard, c)
	})
	secrets := appspec.Spec{SecretEnv: map[string]string{"PASSWORD": "hünter2 horse"}}
	v := &fsm.State{}
	v.Services = []fsm.Service{{Name: "shop", Revisions: []fsm.Revision{{Spec: secrets}}}}
	for _, tc := range []struct {
		addr string
		spec appspec.Spec
		want string
	}{
		{grpc.Listener.Addr().String(), appspec.Spec{Protocol: appspec.HTTP2}, "gRPC health check returned Unavailable: denied: (secret)"},
		{notHTTP, appspec.Spec{Health: appspec.Health{Path: "/"}}, "malformed HTTP status code"},
	} {
		c := New(Config{DialAddr: func(*fsm.State, fsm.Container) string { return tc.addr }}, nil, nil, nil, nil, nil)
		if err := c.probePort(t.Context(), v, fsm.Container{Service: "shop"}, tc.spec, time.Minute); err == nil || err.Error() != tc.want {
			t.Errorf("probe result = %q, want %q", err, tc.want)
		}
		c.prober.Close()
	}
}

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

// socketCluster has one container on node a, and counts the connections of all nodes to it.
type socketCluster struct {
	*fakeCluster
	connections atomic.Int64
	// ownerFault, if set, replaces the owner's response to CheckFrom.
	ownerFault atomic.Pointer[func(context.Context) error]
	isBlind    atomic.Bool // the owner cannot see the sockets
	stopLeader func()
}

func (c *socketCluster) newControl(node string) *Control {
	ctl := c.fakeCluster.newControl(node)
	ctl.prober = probe.New(func(ctx context.Context, network, addr string) (net.Conn, error) {
		c.connections.Add(1)
		return c.net.dial(ctx, network, addr)
	})

	ctl.cfg.ListensOnNetwork = func(_ context.Context, row fsm.Container, _ int) bool {
		return !c.isBlind.Load() && c.net.container(rowAddr(row)) != nil
	}
	ctl.cfg.CheckFrom = func(ctx context.Context, row fsm.Container, check Check) error {
		if fault := c.ownerFault.Load(); fault != nil {
			return (*fault)(ctx)
		}
		return c.newControl(row.Node).RunCheck(ctx, row, check)
	}
	return ctl
}

func (c *socketCluster) elect(node string) {
	c.stopLeader()
	c.stopLeader = runControl(c.t, c.newControl(node), true)
}

func (c *socketCluster) connectionsInMinute() int64 {
	c.t.Helper()
	before := c.connections.Load()
	c.holdsFor(time.Minute, "it serves", firstGenerationsServe(1))
	return c.connections.Load() - before
}

func withDatabase(t *testing.T, leader string, spec appspec.Spec, test func(c *socketCluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &socketCluster{fakeCluster: newFakeCluster(t, "a", "b"), stopLeader: func() {}}
		defer c.startDefaultRunners("a", "b")()
		setHealthCommand(c.fakeCluster, func(fsm.Container) (ExecResult, error) { return ExecResult{}, ErrNoHealthCommand })
		c.elect(leader)
		defer func() { c.stopLeader() }()

		c.mustPropose(fsm.PutService{Spec: spec})
		c.waitUntil(time.Minute, "it serves", healthyRows(1))
		if node := mustRow(t, c.fakeCluster, 1).Node; node != "a" {
			t.Fatalf("the container is on node %s, want a", node)
		}

		test(c)
	})
}

func databaseSpec() appspec.Spec {
	s := composeSpec("acts")
	s.Protocol = appspec.TCP
	return s
}

func TestGuessedCheckConnectsOnlyUntilItHasPassed(t *testing.T) {
	fallback := databaseSpec()
	fallback.Health.Type, fallback.Health.Fallback = appspec.HealthImage, appspec.HealthTCP

	for name, tt := range map[string]struct {
		spec            appspec.Spec
		leader, another string
	}{
		"on the leader":      {databaseSpec(), "a", "b"},
		"on a follower":      {databaseSpec(), "b", "a"},
		"a fallback":         {fallback, "a", "a"},
		"taken for HTTP/1.1": {composeSpec("acts"), "b", "a"},
	} {
		t.Run(name, func(t *testing.T) {
			withDatabase(t, tt.leader, tt.spec, func(c *socketCluster) {
				idle := c.connectionsInMinute()
				c.elect(tt.another)
				if afterElection := c.connectionsInMinute(); idle != 0 || afterElection != 0 {
					c.t.Errorf("%d connections while idle and %d under a new leader, want none", idle, afterElection)
				}

				addr := rowAddr(mustRow(c.t, c.fakeCluster, 1))
				c.net.stop(addr)
				c.waitUntil(3*time.Second, "the closed port is noticed", func(v *fsm.State) bool {
					return v.Containers[0].Health() == fsm.RowPortClosed
				})

				c.net.start(addr)
				c.waitUntil(3*time.Second, "back in rotation", healthyRows(1))
			})
		})
	}
}

func TestGuessedCheckConnectsIfOwnerSeesNoSockets(t *testing.T) {
	failWith := func(fault func(context.Context) error) func(*socketCluster) {
		return func(c *socketCluster) { c.ownerFault.Store(&fault) }
	}

	for name, disturb := range map[string]func(*socketCluster){
		"a remote engine":    func(c *socketCluster) { c.isBlind.Store(true) },
		"an earlier release": failWith(func(context.Context) error { return errProbeUnavailable }),
		"no response": failWith(func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		}),
		"a dead orchd": func(c *socketCluster) {
			c.locked(func() { c.gossip["a"], c.apiDown["a"] = "dead", true })
			c.waitUntil(time.Minute, "the node is dead", func(v *fsm.State) bool { return isDown(v.Nodes[0].Status) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			withDatabase(t, "b", databaseSpec(), func(c *socketCluster) {
				disturb(c)
				if n := c.connectionsInMinute(); n < 55 {
					c.t.Errorf("%d connections in a minute, want one each second", n)
				}

				c.net.stop(rowAddr(mustRow(c.t, c.fakeCluster, 1)))
				c.waitUntil(3*time.Second, "the closed port is noticed", healthyRows(0))
			})
		})
	}
}

func TestWrittenTCPCheckKeepsConnecting(t *testing.T) {
	spec := databaseSpec()
	spec.Health.Silence = 0

	withDatabase(t, "b", spec, func(c *socketCluster) {
		if n := c.connectionsInMinute(); n < 55 {
			c.t.Errorf("%d connections in a minute, want one each second", n)
		}
	})
}
