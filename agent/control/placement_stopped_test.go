package control

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// newStoppableCluster returns a cluster with the Compose service web, whose ports are not the highest.
func newStoppableCluster(t *testing.T, level, replicas int, change func(*appspec.Spec)) *lifecycleCluster {
	c := newLifecycleCluster(t)
	c.apply(fsm.SetLevel{Level: level, Seen: c.s.Applied})

	spec := composeSpec("web")
	spec.Scale.Min, spec.Scale.Max = replicas, replicas
	change(&spec)
	c.apply(fsm.PutService{Spec: spec, Marks: appspec.SpecMarks{Compose: true}})
	c.advance(time.Minute)
	c.deploy(composeSpec("other"))
	return c
}

func (c *lifecycleCluster) slotsOf(service string) (slots []string) {
	for _, row := range c.s.Rows(service) {
		slots = append(slots, fmt.Sprintf("%d on %s:%d", row.Number, row.Node, row.Port))
	}
	return slots
}

func (c *lifecycleCluster) setStopped(service string, stopped bool) {
	c.apply(fsm.StopService{Service: service, Stopped: stopped})
	c.advance(time.Minute)
}

func TestStartedComposeServiceGetsItsNumbersNodesAndPorts(t *testing.T) {
	c := newStoppableCluster(t, fsm.SafeDefaultsLevel, 4, func(*appspec.Spec) {})
	row := c.s.Rows("web")[0] // its replacement leaves a gap in the numbers
	c.apply(fsm.Drain{Row: row.Row(), Deadline: c.now})
	c.advance(time.Minute)
	want := c.slotsOf("web")

	c.setStopped("other", true)
	c.setStopped("web", true)
	c.deploy(composeSpec("newcomer"))
	c.setStopped("web", false)

	if got := c.slotsOf("web"); len(want) != 4 || !slices.Equal(got, want) {
		t.Errorf("containers after stop and start = %v, want %v", got, want)
	}
	if sv, _ := c.s.Service("web"); len(sv.KeptStopped) > 0 {
		t.Errorf("stopped containers = %v, want none after the start", sv.KeptStopped)
	}
}

func TestStartDuringAStopWaitsForTheSameContainers(t *testing.T) {
	c := newStoppableCluster(t, fsm.SafeDefaultsLevel, 2, func(*appspec.Spec) {})
	want := c.slotsOf("web")

	c.apply(fsm.StopService{Service: "web", Stopped: true})
	for _, row := range c.s.Rows("web") {
		c.apply(fsm.Drain{Row: row.Row(), Deadline: c.now + 5000})
	}
	c.setStopped("web", false)

	if got := c.slotsOf("web"); !slices.Equal(got, want) {
		t.Errorf("containers after the start = %v, want %v", got, want)
	}
}

func TestContainerThatStayedDownStartsOnItsNodeAndPort(t *testing.T) {
	c := newStoppableCluster(t, fsm.SafeDefaultsLevel, 2, func(s *appspec.Spec) { s.Restart = "no" })
	want := c.slotsOf("web")

	c.failWeb()
	c.advance(time.Minute)
	c.wantWeb(1, 1)
	c.setStopped("web", false)

	if got := c.slotsOf("web"); !slices.Equal(got, want) {
		t.Errorf("containers after the start = %v, want %v", got, want)
	}
}

func TestStoppedContainerOnDrainedNodeIsGivenUp(t *testing.T) {
	c := newStoppableCluster(t, fsm.SafeDefaultsLevel, 1, func(*appspec.Spec) {})
	node := c.s.Rows("web")[0].Node

	c.setStopped("web", true)
	c.apply(fsm.DrainNode{ID: node, Deadline: c.now + 1e9})
	c.setStopped("web", false)

	if rows := c.s.Rows("web"); len(rows) != 1 || rows[0].Node == node {
		t.Errorf("containers = %v, want one that is not on %s", c.slotsOf("web"), node)
	}
}

func TestStoppedContainerStartsOnItsNodeAmongThoseThatShareVolumes(t *testing.T) {
	c := newStoppableCluster(t, fsm.SafeDefaultsLevel, 1, func(*appspec.Spec) {})
	c.apply(fsm.ShareVolumes{Node: "a", With: "b", Shared: true})
	c.apply(fsm.ShareVolumes{Node: "a", With: "c", Shared: true})
	want := c.slotsOf("web")

	c.setStopped("web", true)
	c.deploy(composeSpec("newcomer")) // it takes the node that web has left empty
	c.setStopped("web", false)

	if got := c.slotsOf("web"); !slices.Equal(got, want) {
		t.Errorf("containers after stop and start = %v, want %v", got, want)
	}
}

func TestStoppedContainerWithImageDataLeavesItsNodeOnlyIfAbandoned(t *testing.T) {
	for _, abandon := range []bool{false, true} {
		c := newStoppableCluster(t, fsm.SafeDefaultsLevel, 1, func(*appspec.Spec) {})
		old := c.s.Rows("web")[0]
		c.apply(fsm.ReportImageData{Node: old.Node, Service: "web", Number: old.Number, Created: old.Created,
			Path: "/store"})

		c.setStopped("web", true)
		c.apply(fsm.DrainNode{ID: old.Node, Deadline: c.now + 1e9, AbandonData: abandon})
		c.setStopped("web", false)

		rows := c.s.Rows("web")
		if len(rows) != 1 || (rows[0].Node != old.Node) != abandon || rows[0].HasImageData() == abandon {
			t.Errorf("abandon = %t: containers = %+v, want one that stays with its data on %s unless abandoned",
				abandon, rows, old.Node)
		}
	}
}

func TestStoppedContainersAreRememberedOnlyForComposeAtTheirLevel(t *testing.T) {
	c := newStoppableCluster(t, fsm.SafeDefaultsLevel-1, 1, func(*appspec.Spec) {})
	c.setStopped("web", true)
	c.apply(fsm.SetLevel{Level: fsm.SafeDefaultsLevel, Seen: c.s.Applied})
	c.setStopped("other", true)

	for _, sv := range c.s.Services {
		if len(sv.KeptStopped) > 0 {
			t.Errorf("stopped containers of %s = %v, want none", sv.Name, sv.KeptStopped)
		}
	}
}
