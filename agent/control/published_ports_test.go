package control

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"orch/fsm"
	"orch/fsm/appspec"
)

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
