package control

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

const (
	calledPort    = 9137
	slowPortDelay = 2 * time.Minute // longer than the default of rollout.healthy_within
)

// uncheckedSpec has neither a route nor a health check. Its image says when its containers listen on calledPort.
func uncheckedSpec(image string) appspec.Spec {
	s := appspec.Spec{Name: "acts", Image: image, Private: true, Health: appspec.Health{Type: appspec.HealthNone}}
	s.Rollout.Steady = appspec.Duration(time.Second)
	return s.WithDefaults()
}

// callersCluster has two nodes, so that the leader also asks another node for sockets.
type callersCluster struct {
	*fakeCluster
	isSilent   atomic.Bool // no node responds to CheckFrom
	stopLeader func()
}

func (c *callersCluster) listensOnPort(_ context.Context, row fsm.Container, port int) (listens, known bool, _ error) {
	container := c.net.container(rowAddr(row))
	switch kind, _, _ := strings.Cut(row.Image, ":"); {
	case kind == "hidden":
		return false, false, nil
	case kind == "closed", port != calledPort, container == nil:
		return false, true, nil
	case kind == "first": // as if it held a lock
		return !row.StandIn, true, nil
	case kind == "slow":
		return time.Since(container.started) >= slowPortDelay, true, nil
	}
	return true, true, nil
}

func (c *callersCluster) newControl(node string) *Control {
	ctl := c.fakeCluster.newControl(node)
	ctl.cfg.ListensOnPort = c.listensOnPort
	ctl.cfg.CheckFrom = func(ctx context.Context, row fsm.Container, check Check) error {
		if c.isSilent.Load() {
			return errAPIDown
		}
		return c.newControl(row.Node).RunCheck(ctx, row, check)
	}
	return ctl
}

func (c *callersCluster) elect(node string) {
	c.stopLeader()
	c.stopLeader = runControl(c.t, c.newControl(node), true)
}

// rollOut returns how long an update takes.
func (c *callersCluster) rollOut(image string) time.Duration {
	c.t.Helper()
	c.mustPropose(fsm.PutService{Spec: uncheckedSpec(image)})
	return c.waitUntil(5*time.Minute, image+" is rolled out", isRolledOut(image))
}

func isRolledOut(image string) func(*fsm.State) bool {
	return func(v *fsm.State) bool {
		newest := v.Services[0].Newest()
		return newest.Outcome == fsm.Good && newest.Spec.Image == image && allPass(1)(v)
	}
}

func (c *callersCluster) call(port int) {
	c.mustPropose(fsm.ReportCall{Node: "a", Service: "acts", Port: port})
}

func withCallersCluster(t *testing.T, test func(c *callersCluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &callersCluster{fakeCluster: newFakeCluster(t, "a", "b"), stopLeader: func() {}}
		defer c.startDefaultRunners("a", "b")()
		c.elect("a")
		defer func() { c.stopLeader() }()

		c.rollOut("quick:1")
		test(c)
	})
}

func TestCalledPortsDelayNoOtherUpdate(t *testing.T) {
	for name, tt := range map[string]struct {
		image  string
		called int
	}{
		"it listens at once":           {"quick:2", calledPort},
		"nobody calls the closed port": {"closed:2", 0},
		"the old one was closed too":   {"closed:2", 9999},
		"its node sees no sockets":     {"hidden:2", calledPort},
	} {
		withCallersCluster(t, func(c *callersCluster) {
			usual := c.rollOut("quick:control")
			if tt.called != 0 {
				c.call(tt.called)
			}

			if took := c.rollOut(tt.image); took > usual+defaultInterval {
				t.Errorf("%s: the update took %s of virtual time, and %s without callers", name, took, usual)
			}
		})
	}
}

func (c *callersCluster) servesCallers(v *fsm.State) bool {
	isClosed := func(row fsm.Container) bool {
		listens, _, _ := c.listensOnPort(c.t.Context(), row, calledPort)
		return !listens
	}
	hasClosed := slices.ContainsFunc(v.Rotation("acts"), isClosed)

	// The network is live, so a container of an outdated view may have been drained and stopped since.
	isOutdated := c.View().Applied != v.Applied
	return len(v.Rotation("acts")) > 0 && (!hasClosed || isOutdated)
}

func TestSlowServerGetsNoCallsUntilItListens(t *testing.T) {
	withCallersCluster(t, func(c *callersCluster) {
		c.call(calledPort)
		c.mustPropose(fsm.PutService{Spec: uncheckedSpec("slow:2")})
		c.holdsFor(time.Minute, "callers are served", c.servesCallers)

		c.isSilent.Store(true)
		c.holdsFor(5*time.Second, "callers are served while a node is silent", c.servesCallers)
		c.isSilent.Store(false)

		c.elect("b")
		c.holdsFor(2*slowPortDelay, "callers are served under a new leader", c.servesCallers)
		c.waitUntil(time.Minute, "rolled out", isRolledOut("slow:2"))
		if restarts := c.View().Rows("acts")[0].Restarts.Count; restarts > 0 {
			t.Errorf("restarts = %d, want none", restarts)
		}
	})
}

func TestUpdateThatNeverListensOnACalledPortIsRolledBack(t *testing.T) {
	for healthyWithin, limit := range map[time.Duration]time.Duration{0: 10 * time.Minute, time.Minute: time.Minute} {
		withCallersCluster(t, func(c *callersCluster) {
			spec := uncheckedSpec("closed:2")
			spec.Rollout.HealthyWithin = appspec.Duration(healthyWithin)
			c.call(calledPort)
			c.mustPropose(fsm.PutService{Spec: spec.WithDefaults()})
			c.holdsFor(limit+10*time.Second, "the old one serves", onlyFirstBuildServes)

			r := c.View().Services[0].Revisions[1]
			namesWayOut := strings.Contains(r.Reason, "port 9137") && strings.Contains(r.Reason, "stop-first")
			if r.Outcome != fsm.Failed || !namesWayOut {
				t.Errorf("the update is %s (%s), want it failed with the port and the way out", r.Outcome, r.Reason)
			}
		})
	}
}

func TestSlowServerMayBeTooBusyForOneCheck(t *testing.T) {
	withCallersCluster(t, func(c *callersCluster) {
		spec := uncheckedSpec("slow:2")
		spec.Health.Type, spec.Health.Path = appspec.HealthHTTP, "/health"
		c.delayChecks(0)
		c.call(calledPort)
		c.mustPropose(fsm.PutService{Spec: spec})
		c.holdsFor(time.Minute, "callers are served", c.servesCallers)

		c.delayChecks(time.Hour)
		c.holdsFor(2*time.Duration(spec.Health.Timeout)+defaultInterval, "callers are served", c.servesCallers)
		c.delayChecks(0)
		c.waitUntil(2*slowPortDelay, "rolled out", isRolledOut("slow:2"))
	})
}

func TestRolloutCheckHasItsTimeAfterACalledPort(t *testing.T) {
	spec := uncheckedSpec("slow:2")
	spec.Rollout.Check = &appspec.Probe{Path: "/ready"}
	sv := fsm.Service{Spec: spec, Revisions: []fsm.Revision{{Number: 2, Build: 2, Spec: spec}},
		CalledPorts: []fsm.CalledPort{{Port: calledPort}}}
	row := fsm.Container{Build: 2, Desired: fsm.Running, Status: true, Since: slowPortDelay.Milliseconds()}

	want := (slowPortDelay + time.Duration(spec.Rollout.HealthyWithin)).Milliseconds()
	if got, waits := checkDeadline(sv, row); got != want || !waits {
		t.Errorf("deadline = %d, %t, want %d", got, waits, want)
	}
}

// drain begins to move the container, and returns the condition that it has moved.
func (c *callersCluster) drain() func(*fsm.State) bool {
	node := c.View().Rows("acts")[0].Node
	c.mustPropose(fsm.DrainNode{ID: node, Deadline: c.View().Stamp + time.Hour.Milliseconds()})
	return func(v *fsm.State) bool { return allPass(1)(v) && v.Rows("acts")[0].Node != node }
}

func TestDrainWaitsForCalledPorts(t *testing.T) {
	withCallersCluster(t, func(c *callersCluster) {
		c.call(calledPort)
		c.rollOut("slow:2")
		c.waitUntil(time.Minute, "the stand-in is gone", func(v *fsm.State) bool { return len(v.Rows("acts")) == 1 })

		hasMoved := c.drain()
		c.holdsFor(2*slowPortDelay+10*time.Second, "callers are served", c.servesCallers)
		c.waitUntil(10*time.Second, "moved", hasMoved)
	})
}

func TestDrainEndsIfOnlyOneContainerEverListens(t *testing.T) {
	withCallersCluster(t, func(c *callersCluster) {
		c.rollOut("first:2")
		c.call(calledPort)
		c.waitUntil(5*time.Minute, "moved", c.drain())
	})
}

func TestWhichCalledPortsAreAwaited(t *testing.T) {
	type update struct {
		old, new *appspec.Spec
		sv       *fsm.Service
	}
	published := func(port int) []appspec.PublishedPort {
		return []appspec.PublishedPort{{Public: 7000, Container: port}}
	}
	keep := func(update) {}

	for name, tt := range map[string]struct {
		port    int
		edit    func(update)
		awaited bool
	}{
		"undeclared":           {calledPort, keep, true},
		"declared":             {8000, keep, true},
		"gRPC":                 {50051, keep, true},
		"declared from now on": {calledPort, func(u update) { u.new.ContainerPort = calledPort }, true},
		"another is published": {calledPort, func(u update) { u.new.Ports = published(7000) }, true},
		"high and published":   {45000, func(u update) { u.old.Ports, u.new.Ports = published(45000), published(45000) }, true},

		"ephemeral":            {45000, keep, false},
		"a debugger":           {9229, keep, false},
		"checked anyway":       {8000, func(u update) { u.new.Health.Type = appspec.HealthTCP }, false},
		"called long ago":      {calledPort, func(u update) { u.sv.CalledPorts[0].At -= time.Hour.Milliseconds() }, false},
		"container_port moves": {calledPort, func(u update) { u.new.ContainerPort = 9138 }, false},
		"no longer published":  {calledPort, func(u update) { u.old.Ports = published(calledPort) }, false},
		"a variable moves it": {calledPort, func(u update) {
			u.old.Env, u.new.Env = map[string]string{"BIND": ":9137"}, map[string]string{"BIND": ":19137"}
		}, false},

		"a rollback":      {calledPort, func(u update) { u.sv.Revisions[1].From = 1 }, false},
		"a first version": {calledPort, func(u update) { u.sv.Revisions[0].Outcome = fsm.Failed }, false},
		"a repair":        {calledPort, func(u update) { u.sv.Revisions[1].Outcome = fsm.Good }, false},
		"ready":           {calledPort, func(u update) { u.new.Ready = &appspec.Probe{Path: "/primary"} }, false},
		"stop-first":      {calledPort, func(u update) { u.new.Rollout.Order = appspec.StopFirst }, false},
		"a replica volume": {calledPort, func(u update) {
			u.new.Volumes = []appspec.Volume{{Name: "data", Target: "/data", Scope: appspec.ScopeReplica}}
		}, false},
		"a worker": {calledPort, func(u update) {
			u.sv.Listening, u.sv.Revisions[1].Marks.AllowsWorker = fsm.ListeningNever, true
		}, false},
	} {
		const now = 1e12
		sv := fsm.Service{Name: "acts", CalledPorts: []fsm.CalledPort{{Port: tt.port, At: now}}, Revisions: []fsm.Revision{
			{Number: 1, Build: 1, Spec: uncheckedSpec("api:1"), Outcome: fsm.Good},
			{Number: 2, Build: 2, Spec: uncheckedSpec("api:2"), Outcome: fsm.Rolling},
		}}
		tt.edit(update{&sv.Revisions[0].Spec, &sv.Revisions[1].Spec, &sv})
		sv.Spec = sv.Newest().Spec

		v := &fsm.State{Level: fsm.SafeDefaultsLevel, Services: []fsm.Service{sv}}
		ports := calledPortsToAwait(v, sv, fsm.Container{Service: "acts", Build: 2}, now)
		if slices.Contains(ports, tt.port) != tt.awaited {
			t.Errorf("%s: awaited ports = %v, want port %d awaited: %t", name, ports, tt.port, tt.awaited)
		}
	}
}
