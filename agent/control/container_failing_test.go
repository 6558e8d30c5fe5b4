package control

import (
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// withRolledOutService runs a test once a service is rolled out. elect replaces the leader.
func withRolledOutService(t *testing.T, s appspec.Spec, test func(c *fakeCluster, elect func(node string))) {
	t.Helper()
	withRolledOut(t, fsm.PutService{Spec: s}, test)
}

func withRolledOut(t *testing.T, put fsm.PutService, test func(c *fakeCluster, elect func(node string))) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a", "b", "c")
		defer c.startDefaultRunners("a", "b", "c")()
		_, stop := c.startLeader("a")
		defer func() { stop() }()

		c.mustPropose(put)
		c.waitUntil(time.Minute, "rolled out", func(v *fsm.State) bool {
			return v.Services[0].Newest().Outcome == fsm.Good
		})

		test(c, func(node string) {
			stop()
			_, stop = c.startLeader(node)
		})
	})
}

func (c *fakeCluster) markFailing(number int, node string) {
	c.mustPropose(fsm.ReportFailing{Row: mustRow(c.t, c, number).Row(), Node: node, Failing: true})
}

func TestFailingRowsAreReplacedStartFirstAndTenMinutesApart(t *testing.T) {
	s := testSpec(4)
	s.Rollout.Parallel = 2
	withRolledOutService(t, s, func(c *fakeCluster, elect func(string)) {
		hasGenerations := func(want map[int]uint64) func(*fsm.State) bool {
			return func(v *fsm.State) bool {
				if len(v.Rotation("acts")) < 4 {
					c.t.Fatalf("fewer than 4 containers serve:\n%s", c.dump())
				}
				return maps.Equal(c.generations(), want)
			}
		}
		c.locked(func() { c.inFlight["b"] = map[rowKey]int{{"acts", 1, 1}: 1} })
		c.markFailing(1, "b")
		c.markFailing(2, "c")

		firstReplaced := hasGenerations(map[int]uint64{1: 2, 2: 1, 3: 1, 4: 1})
		if took := c.waitUntil(time.Minute, "acts/1 is replaced", firstReplaced); took < time.Duration(s.Drain) {
			c.t.Errorf("replaced after %s, want its request to be drained", took)
		}
		pending := Upcoming(c.View(), nowMillis(), nil)
		if !slices.ContainsFunc(pending, func(p Pending) bool { return p.What == "replace acts/2" && p.DueMS > 0 }) {
			c.t.Errorf("pending = %+v, want the replacement of acts/2", pending)
		}

		elect("b")
		c.holdsFor(9*time.Minute, "acts/2 waits without a stand-in", firstReplaced)
		c.waitUntil(time.Minute, "acts/2 is replaced", hasGenerations(map[int]uint64{1: 2, 2: 2, 3: 1, 4: 1}))
	})
}

func TestFailingRowWithoutStandInIsOnlyMarkedWhileItsReporterLives(t *testing.T) {
	s := testSpec(2)
	s.Rollout.Order = appspec.StopFirst
	withRolledOutService(t, s, func(c *fakeCluster, _ func(string)) {
		c.markFailing(1, "c")
		marked := c.View().Containers
		c.holdsFor(time.Minute, "no row changes", func(v *fsm.State) bool { return slices.Equal(v.Containers, marked) })

		c.locked(func() { c.gossip["c"], c.apiDown["c"] = "dead", true })
		c.waitUntil(time.Minute, "the mark is removed", func(v *fsm.State) bool { return !v.Containers[0].IsFailing() })
	})
}

func TestRecoveredRowLosesItsStandIn(t *testing.T) {
	withRolledOutService(t, testSpec(2), func(c *fakeCluster, _ func(string)) {
		unchanged := c.sameGenerations(c.generations())
		c.markFailing(1, "c")
		c.waitUntil(time.Minute, "a stand-in is placed", func(v *fsm.State) bool { return len(v.Containers) == 3 })

		c.mustPropose(fsm.ReportFailing{Row: mustRow(c.t, c, 1).Row(), Node: "c"})
		c.waitUntil(time.Minute, "nothing is replaced", unchanged)
	})
}

func TestFailingRowsBlockNoChange(t *testing.T) {
	for name, tt := range map[string]struct {
		command func(last fsm.Container) fsm.Command
		rows    int
	}{
		"update": {func(fsm.Container) fsm.Command {
			s := testSpec(3)
			s.Image = "acts:2"
			return fsm.PutService{Spec: s}
		}, 3},
		"scale down": {func(fsm.Container) fsm.Command {
			s := testSpec(2)
			s.Scale.Max = 2
			return fsm.PutService{Spec: s}
		}, 2},
		"drain": {func(last fsm.Container) fsm.Command {
			return fsm.DrainNode{ID: last.Node, Deadline: nowMillis() + time.Hour.Milliseconds()}
		}, 3},
	} {
		t.Run(name, func(t *testing.T) {
			withRolledOutService(t, testSpec(3), func(c *fakeCluster, _ func(string)) {
				c.markFailing(1, "a")
				c.markFailing(3, "a")
				c.mustPropose(tt.command(mustRow(c.t, c, 3)))

				c.waitUntil(time.Minute, "both failing containers are gone", func(v *fsm.State) bool {
					settled := len(v.Containers) == tt.rows && healthyRows(tt.rows)(v)
					return settled && !slices.ContainsFunc(v.Containers, fsm.Container.IsFailing)
				})
			})
		})
	}
}

// failAgain marks acts/1 once more after its replacement, so that it has to wait for the next.
func (c *fakeCluster) failAgain(rows int) {
	c.markFailing(1, "a")
	c.waitUntil(time.Minute, "acts/1 is replaced", func(v *fsm.State) bool {
		return firstRowReplaced(v) && len(v.Containers) == rows && healthyRows(rows)(v)
	})
	c.markFailing(1, "a")
}

func TestIncurableRowDoesNotStarveAnother(t *testing.T) {
	withRolledOutService(t, testSpec(4), func(c *fakeCluster, _ func(string)) {
		c.failAgain(4)
		c.markFailing(3, "a")

		c.waitUntil(11*time.Minute, "acts/3 is replaced", func(*fsm.State) bool { return c.generations()[3] == 2 })
	})
}

func TestScalingDownKeepsARowThatWorks(t *testing.T) {
	withRolledOutService(t, testSpec(2), func(c *fakeCluster, _ func(string)) {
		c.failAgain(2)
		s := testSpec(1)
		s.Scale.Max = 1
		c.mustPropose(fsm.PutService{Spec: s})

		c.holdsFor(time.Minute, "acts/2 serves", func(v *fsm.State) bool { return len(v.Rotation("acts")) == 2 })
		c.waitUntil(10*time.Minute, "only a new acts/1 is left", c.sameGenerations(map[int]uint64{1: 3}))
	})
}
