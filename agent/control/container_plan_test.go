package control

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"orch/fsm"
	"orch/fsm/appspec"
)

// A drain ends exactly when every node serves the new state and has no requests in flight.
func TestDrainWaitsForEveryNode(t *testing.T) {
	withThreeNodes(t, 3, func(c *fakeCluster, _ *Control) {
		victim := rowKey{"acts", 3, 1}
		c.locked(func() {
			c.inFlight["b"] = map[rowKey]int{victim: 1}
			c.lag["c"] = 5
		})
		drained := func(v *fsm.State) bool { r, ok := v.Container("acts", 3); return ok && r.Desired == fsm.Draining }
		c.mustPropose(fsm.ManualScale{Service: "acts", Count: 2})
		c.waitUntil(time.Second, "draining", drained)
		c.holdsFor(5*time.Second, "b has a request in flight, c an old state", drained)
		c.locked(func() { c.inFlight["b"] = nil })
		c.holdsFor(5*time.Second, "c has an old state", drained)
		c.locked(func() { c.lag["c"], c.apiDown["c"] = 0, true })
		c.holdsFor(2*time.Second, "c does not respond", drained)
		c.locked(func() { c.apiDown["c"] = false })
		took := c.waitUntil(time.Second, "stopped and gone", func(v *fsm.State) bool { return len(v.Containers) == 2 })
		if took > 2*drainInterval {
			t.Errorf("stop took %s, want at most two drain intervals", took)
		}
	})
}

func TestContainerDrainEndsAtDeadline(t *testing.T) {
	withThreeNodes(t, 2, func(c *fakeCluster, _ *Control) {
		c.locked(func() { c.inFlight["a"] = map[rowKey]int{{"acts", 2, 1}: 1} })
		c.mustPropose(fsm.ManualScale{Service: "acts", Count: 1})
		c.waitUntil(time.Second, "draining", healthyRows(1))
		p := Upcoming(c.View(), nowMillis(), nil)
		if len(p) != 1 || p[0].What != "stop acts/2" || p[0].DueMS < 29_000 || p[0].DueMS > 30_000 {
			t.Errorf("pending: %+v", p)
		}
		took := c.waitUntil(40*time.Second, "gone", func(v *fsm.State) bool { return len(v.Containers) == 1 })
		if took < 29*time.Second || took > 30500*time.Millisecond {
			t.Errorf("took %s of a drain of 30s", took)
		}
	})
}

// A drain that ends at its deadline names the node that delayed it, and how.
func TestDrainDeadlineNamesBlockingNode(t *testing.T) {
	row := fsm.Container{Service: "acts", Number: 1, Generation: 1, Node: "a", Desired: fsm.Draining,
		Observed: fsm.Running, DrainDeadline: 1, Index: 7}
	v := &fsm.State{Nodes: []fsm.Node{{ID: "a", Status: fsm.NodeAlive}, {ID: "b", Status: fsm.NodeAlive}}, Containers: []fsm.Container{row}}
	passed := Report{Serving: 7}
	for want, b := range map[string]*Report{
		"no requests in flight":                           nil,
		"node b was still routing with an outdated state": {Serving: 6},
		"requests from node b were still in flight":       {Serving: 7, Loads: []Load{{Service: "acts", Number: 1, Generation: 1, InFlight: 2}}},
		"node b did not report":                           {},
	} {
		reports := map[string]Report{"a": passed}
		switch {
		case b == nil:
			reports["b"] = passed
		case b.Serving > 0:
			reports["b"] = *b
		}
		plan := planDrain(v, reports, 1+routingGrace.Milliseconds())
		if len(plan) != 1 || !strings.Contains(plan[0].Command.(fsm.Stop).Reason+plan[0].Reason, want) {
			t.Errorf("%+v, want one for %q", plan, want)
		}
	}
}

// The drain of a TCP service's only container has no time for connections.
func TestDrainWithoutTimeWaitsForRoutingTables(t *testing.T) {
	row := fsm.Container{Service: "db", Number: 1, Node: "a", Desired: fsm.Draining, Observed: fsm.Running, DrainDeadline: 5000, Index: 7}
	v := &fsm.State{Nodes: []fsm.Node{{ID: "a", Status: fsm.NodeAlive}, {ID: "b", Status: fsm.NodeAlive}}, Containers: []fsm.Container{row}}
	connected := Report{Serving: 7, Loads: []Load{{Service: "db", Number: 1, InFlight: 1}}}
	if plan := planDrain(v, map[string]Report{"a": connected, "b": {Serving: 6}}, 5001); len(plan) != 0 {
		t.Errorf("plan = %+v, want no stop while b routes to the container", plan)
	}
	if plan := planDrain(v, map[string]Report{"a": connected, "b": {Serving: 7}}, 5001); len(plan) != 1 {
		t.Errorf("plan = %+v, want a stop that does not wait for the connection", plan)
	}
}

// No container is removed before its replacement is serving.
func TestLeaveMovesContainersStartFirst(t *testing.T) {
	for _, leaver := range []string{"a", "b"} { // the leader itself, and another
		t.Run(leaver, func(t *testing.T) {
			withThreeNodes(t, 5, func(c *fakeCluster, ctl *Control) {
				n, _ := c.View().Node(leaver)
				c.mustPropose(fsm.SetNodeStatus{ID: leaver, Seen: n.Index, Status: fsm.NodeDraining, Reason: "orchctl leave"})
				enough := true
				c.waitUntil(20*time.Second, "its rows are elsewhere", func(v *fsm.State) bool {
					enough = enough && len(v.Rotation("acts")) >= 5
					return len(v.RowsOn(leaver)) == 0
				})
				if !enough {
					t.Error("fewer than 5 rows were in rotation during the leave")
				}
				if leaver == "a" {
					c.waitUntil(3*time.Second, "leadership handed over", func(*fsm.State) bool {
						return slices.Contains(c.memberChanges(), "transfer b")
					})
					_, stop := c.startLeader("b") // the old term keeps running too
					defer stop()
				}
				c.waitUntil(5*time.Second, "left", func(v *fsm.State) bool { n, _ := v.Node(leaver); return n.Status == fsm.NodeLeft })
				if _, still := c.voters[leaver]; still {
					t.Error("the node is still a voter")
				}
				c.waitUntil(time.Second, "the stand-in has gone", func(v *fsm.State) bool { return len(v.Rows("acts")) == 5 })
				c.holdsFor(30*time.Second, "five elsewhere", healthyRows(5))
				for i, row := range c.View().Rows("acts") {
					if row.Number != i+1 || row.Port != 8000+i {
						t.Errorf("row %d has port %d", row.Number, row.Port)
					}
				}
			})
		})
	}
}

func TestLeaveOfTheLastNodeWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a")
		defer c.startDefaultRunners("a")()
		_, stop := c.startLeader("a")
		defer stop()
		c.mustPropose(fsm.PutService{Spec: testSpec(2)})
		c.waitUntil(time.Second, "healthy", healthyRows(2))
		n, _ := c.View().Node("a")
		c.mustPropose(fsm.SetNodeStatus{ID: "a", Seen: n.Index, Status: fsm.NodeDraining})
		c.holdsFor(time.Minute, "it keeps serving with no other node to move to", healthyRows(2))
		if p := Upcoming(c.View(), nowMillis(), nil); len(p) != 1 || p[0].What != "remove node a" || p[0].DueMS != noDueTime {
			t.Errorf("pending: %+v", p)
		}
	})
}

// A draining row is healthy but gets no requests.
func TestDrainingRowDoesNotCountAsStandIn(t *testing.T) {
	standIn := func(number int) fsm.Container {
		return fsm.Container{Service: "acts", Number: number, Desired: fsm.Running, Status: true, StandIn: true}
	}
	drains := fsm.Container{Service: "acts", Number: 2, Desired: fsm.Draining, Status: true, NextNode: "c"}
	s := replicaSet{wanted: 1, unproven: 1, kept: []fsm.Container{{Service: "acts", Number: 1, Desired: fsm.Running}}}
	s.standIns = []fsm.Container{standIn(5), standIn(4)}
	s.extra = append(slices.Clone(s.standIns), drains)
	if plan := s.planDrains(&fsm.State{}, 0); len(plan) != 1 {
		t.Errorf("one of two has to stay until acts/1 is healthy: %+v", plan)
	}
}

// acts/1 is down and waits for the new build to be proven, and acts/2 has to leave its node.
func TestStandInCoversOnlyOneRow(t *testing.T) {
	v := &fsm.State{Nodes: []fsm.Node{{ID: "a", Status: fsm.NodeDraining, DrainDeadline: 1e9}, {ID: "b", Status: fsm.NodeAlive}}}
	v.Services = []fsm.Service{{Name: "acts", Spec: testSpec(2), Decision: fsm.Decision{Desired: 2},
		Revisions: []fsm.Revision{{Number: 1, Build: 1}, {Number: 2, Build: 2}}}}
	row := func(number int, build uint64, node string, healthy bool) fsm.Container {
		return fsm.Container{Service: "acts", Number: number, Generation: 1, Node: node, Port: 7999 + number,
			Build: build, Desired: fsm.Running, Observed: fsm.Running, Status: healthy, Proven: true}
	}
	v.Containers = []fsm.Container{row(1, 1, "b", false), row(2, 2, "a", true), row(3, 2, "b", true)}
	v.Containers[2].StandIn = true
	if plan := planRows(v, 0); len(plan) != 0 {
		t.Errorf("plan = %+v, want none: the only stand-in covers acts/1", plan)
	}
	v.Containers[0].Status = true
	if plan := planRows(v, 0); len(plan) != 1 || plan[0].Command.(fsm.Renew).Row.Number != 2 {
		t.Errorf("acts/1 serves again: %+v", plan)
	}
}

// acts/1 has crashed, and acts/2 has to leave its node. acts/2 moves once acts/1 serves again. If
// acts/1 keeps crashing, it gets its own stand-in.
func TestCrashLoopingRowGetsItsOwnStandIn(t *testing.T) {
	v := &fsm.State{Nodes: []fsm.Node{{ID: "a", Status: fsm.NodeDraining, DrainDeadline: 1e9}, {ID: "b", Status: fsm.NodeAlive}}}
	v.Services = []fsm.Service{{Name: "acts", Spec: testSpec(2), Decision: fsm.Decision{Desired: 2},
		Revisions: []fsm.Revision{{Number: 1, Build: 1}}}}
	row := func(number int, node string) fsm.Container {
		return fsm.Container{Service: "acts", Number: number, Generation: 1, Node: node, Port: 7999 + number,
			Build: 1, Desired: fsm.Running, Observed: fsm.Running, Status: number > 1, Proven: true, StandIn: number > 2}
	}
	v.Containers = []fsm.Container{row(1, "b"), row(2, "a"), row(3, "b")}
	if plan := planRows(v, 0); len(plan) != 0 {
		t.Errorf("plan = %+v, want none: acts/3 covers acts/1", plan)
	}
	v.Containers[0].Status = true
	if plan := planRows(v, 0); len(plan) != 1 || plan[0].Command.(fsm.Renew).Row.Number != 2 {
		t.Errorf("acts/1 serves again: %+v", plan)
	}
	v.Containers[0].Status, v.Containers[0].Failures = false, crashLoopRestarts
	if plan := planRows(v, 0); len(plan) != 1 || !plan[0].Command.(fsm.Place).StandIn {
		t.Errorf("acts/1 keeps crashing: %+v", plan)
	}
	v.Containers = append(v.Containers, row(4, "b"))
	if plan := planRows(v, 0); len(plan) != 1 || plan[0].Command.(fsm.Renew).Row.Number != 2 {
		t.Errorf("both have a stand-in: %+v", plan)
	}
}

func TestSchedulerAssignsNodesAndPorts(t *testing.T) {
	v := &fsm.State{
		Nodes: []fsm.Node{{ID: "a", Status: fsm.NodeAlive}, {ID: "b", Status: fsm.NodeAlive},
			{ID: "c", Status: fsm.NodeSuspect}, {ID: "d", Status: fsm.NodeDraining}},
		Containers: []fsm.Container{
			{Service: "acts", Number: 1, Node: "a", Port: 8000}, {Service: "acts", Number: 2, Node: "c", Port: 8998},
		},
	}
	p := newScheduler(v)
	var nodes []string
	for range 4 {
		n, _ := p.pickNode("", "acts")
		nodes = append(nodes, n)
	}
	if !slices.Equal(nodes, []string{"b", "a", "b", "a"}) {
		t.Errorf("nodes %v", nodes)
	}
	if n, _ := p.pickNode("a", "acts"); n != "b" {
		t.Errorf("except a: %s", n)
	}
	var ports []int
	for range 3 {
		ports = append(ports, p.allocatePort(8500))
	}
	if !slices.Equal(ports, []int{8999, 8500, 8501}) {
		t.Errorf("ports %v", ports)
	}
	for range 2000 {
		p.allocatePort(8500)
	}
	if got := p.allocatePort(8500); got != 0 {
		t.Errorf("port = %d with all ports in use, want 0", got)
	}
	if got := newScheduler(&fsm.State{}).allocatePort(8500); got != 8500 {
		t.Errorf("first port %d", got)
	}
	if n, ok := newScheduler(&fsm.State{}).pickNode("", "acts"); ok {
		t.Errorf("picked node %q in an empty cluster", n)
	}
}

// Scaling down never removes the last healthy container.
func TestScaleDownKeepsLastHealthyContainer(t *testing.T) {
	v := &fsm.State{Nodes: []fsm.Node{{ID: "a", Status: fsm.NodeAlive}}}
	sv := fsm.Service{Name: "acts", Spec: testSpec(1), Decision: fsm.Decision{Desired: 1}}
	v.Services = []fsm.Service{sv}
	for n := 1; n <= 3; n++ {
		v.Containers = append(v.Containers, fsm.Container{
			Service: "acts", Number: n, Generation: 1, Node: "a", Port: 7999 + n, Desired: fsm.Running, Observed: fsm.Running, Status: n == 3,
		})
	}
	plan := planRows(v, 0)
	if len(plan) != 1 || plan[0].Command.(fsm.Drain).Row.Number != 2 {
		t.Fatalf("plan %+v", plan)
	}
	v.Containers[0].Status = true
	plan = planRows(v, 0)
	if len(plan) != 2 || plan[0].Command.(fsm.Drain).Row.Number != 3 {
		t.Fatalf("with another healthy one: %+v", plan)
	}
}

// One of the two rows to keep is in backoff.
func TestScaleDownKeepsEnoughHealthyRows(t *testing.T) {
	v := &fsm.State{Nodes: []fsm.Node{{ID: "a", Status: fsm.NodeAlive}}}
	v.Services = []fsm.Service{{Name: "acts", Spec: testSpec(2), Decision: fsm.Decision{Desired: 2}}}
	for n := 1; n <= 4; n++ {
		v.Containers = append(v.Containers, fsm.Container{
			Service: "acts", Number: n, Generation: 1, Node: "a", Port: 7999 + n, Desired: fsm.Running, Observed: fsm.Running, Status: true, Proven: true,
		})
	}
	inBackoff := &v.Containers[1]
	inBackoff.Status, inBackoff.Observed, inBackoff.Failures = false, fsm.Stopped, 3
	plan := planRows(v, 0)
	if len(plan) != 1 || plan[0].Command.(fsm.Drain).Row.Number != 4 {
		t.Fatalf("two have to serve: %+v", plan)
	}
	inBackoff.Status, inBackoff.Observed = true, fsm.Running
	if plan = planRows(v, 0); len(plan) != 2 {
		t.Fatalf("both serve again: %+v", plan)
	}
}

// publisher returns a stopped service that publishes ports.
func publisher(ports ...int) fsm.PutService {
	spec := appspec.Spec{Name: "web", Image: "web:1", Private: true}.WithDefaults()
	for _, p := range ports {
		spec.Ports = append(spec.Ports, appspec.PublishedPort{Public: p, Container: 80})
	}
	return fsm.PutService{Spec: spec, Stopped: true}
}

// offPublishedPorts checks that exactly rows 1 to n exist and serve, none on a published port.
func offPublishedPorts(n int) func(*fsm.State) bool {
	return func(v *fsm.State) bool {
		misplaced := func(row fsm.Container) bool { return v.PortOwner(row.Port) != "" || row.Number > n }
		return len(v.Rotation("acts")) == n && !slices.ContainsFunc(v.Rows("acts"), misplaced)
	}
}

func TestRowsLeavePublishedPortsAcrossLeaders(t *testing.T) {
	withDeployedService(t, 3, nil, func(c *fakeCluster, stop func()) {
		c.mustPropose(publisher(8000, 8002, 8003))
		if !slices.ContainsFunc(Upcoming(c.View(), nowMillis(), nil), func(p Pending) bool { return p.What == "move acts/3 off port 8002" }) {
			t.Errorf("upcoming = %+v, want the move of acts/3", Upcoming(c.View(), nowMillis(), nil))
		}
		c.locked(func() { c.inFlight["b"] = map[rowKey]int{{"acts", 1, 1}: 1} })
		c.waitUntil(10*time.Second, "acts/1 drains", withRowBounds(t, 3, 4, func(v *fsm.State) bool { return v.Rows("acts")[0].NextPort != 0 }))
		stop()
		c.locked(func() { clear(c.inFlight) })
		_, stop = c.startLeader("c")
		defer stop()
		c.waitUntil(20*time.Second, "the ports are free", withRowBounds(t, 3, 4, offPublishedPorts(3)))
		c.holdsFor(time.Minute, "each moved once", c.sameGenerations(map[int]uint64{1: 2, 2: 1, 3: 2}))
	})
}

func TestStopFirstRowLeavesPublishedPortWithoutStandIn(t *testing.T) {
	withDeployedService(t, 1, nil, func(c *fakeCluster, _ func()) {
		c.mustPropose(fsm.PutService{Spec: specWithImage("acts:1", func(s *appspec.Spec) { s.Rollout.Order = appspec.StopFirst })})
		c.mustPropose(publisher(8000))
		c.waitUntil(10*time.Second, "the port is free", withRowBounds(t, 0, 1, offPublishedPorts(1)))
	})
}

func TestRolloutLeavesOwnPublishedPort(t *testing.T) {
	withDeployedService(t, 1, nil, func(c *fakeCluster, _ func()) {
		c.mustPropose(fsm.PutService{Spec: specWithImage("acts:2", func(s *appspec.Spec) { s.Ports = publisher(8000, 8001).Spec.Ports })})
		c.waitUntil(10*time.Second, "the port is free", withRowBounds(t, 1, 2, offPublishedPorts(1)))
		c.holdsFor(time.Minute, "it was replaced once", c.sameGenerations(map[int]uint64{1: 2}))
	})
}

func TestStartingRowKeepsPublishedPortUntilItExits(t *testing.T) {
	withDeployedService(t, 1, nil, func(c *fakeCluster, stop func()) {
		stop()
		c.mustPropose(publisher(8000))
		c.mustPropose(fsm.SetStatus{Row: c.View().Rows("acts")[0].Row()})
		if plan := planRows(c.View(), nowMillis()); len(plan) > 0 {
			t.Errorf("plan = %+v, want no action", plan)
		}
		row := c.View().Rows("acts")[0]
		c.mustPropose(fsm.Observe{Node: row.Node, Service: "acts", Number: 1, Generation: 1, Phase: fsm.Stopped})
		plan := planHealth(c.View(), nil, nowMillis(), 0)
		if len(plan) != 1 || plan[0].Command.(fsm.Relaunch).Port != 8001 {
			t.Errorf("plan = %+v, want a relaunch on port 8001", plan)
		}
	})
}

func TestAllocatedPortsAreNeitherUsedNorPublished(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		port := rapid.OneOf(rapid.IntRange(firstPort, firstPort+5), rapid.IntRange(appspec.MaxPort-5, appspec.MaxPort))
		taken := rapid.SliceOfNDistinct(port, 2, 8, rapid.ID).Draw(t, "ports")
		v := &fsm.State{
			Services:   []fsm.Service{{Name: "web", Spec: publisher(taken[2:]...).Spec}},
			Containers: []fsm.Container{{Service: "web", Number: 1, Port: taken[0], NextPort: taken[1]}},
		}
		sr, base := newScheduler(v), port.Draw(t, "base")
		for range 10 {
			got := sr.allocatePort(base)
			if got < firstPort || got > appspec.MaxPort || slices.Contains(taken, got) {
				t.Fatalf("allocated port %d, want one in the range other than %v", got, taken)
			}
			taken = append(taken, got)
		}
	})
}
