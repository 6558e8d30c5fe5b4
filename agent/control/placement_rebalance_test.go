package control

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"orch/agent/control/health"
	"orch/fsm"
	"orch/fsm/appspec"
)

func rowsPerNode(v *fsm.State) map[string]int {
	on := map[string]int{}
	for _, r := range v.Rows("acts") {
		on[r.Node]++
	}
	return on
}

// The rows move one at a time and keep their numbers and ports. After an undrain, some slowly move
// back.
func TestDrainMovesContainersAndUndrainRebalances(t *testing.T) {
	withDeployedService(t, 6, nil, func(c *fakeCluster, stop func()) {
		c.mustPropose(fsm.DrainNode{ID: "b", Deadline: nowMillis() + 600_000})
		if p := Upcoming(c.View(), nowMillis(), nil); len(p) != 1 || p[0].What != "move remaining containers off node b" ||
			p[0].DueMS < 599_000 {
			t.Errorf("pending: %+v", p)
		}
		c.waitUntil(10*time.Second, "its rows are elsewhere", withRowBounds(t, 6, 7, func(v *fsm.State) bool { return len(v.RowsOn("b")) == 0 && allRunning(6, "acts:1")(v) }))
		c.holdsFor(time.Minute, "it gets no more", func(v *fsm.State) bool { return len(v.RowsOn("b")) == 0 })
		if got := c.memberChanges(); len(got) > 0 {
			t.Errorf("membership changes = %v, want none", got)
		}
		stop()
		_, stop = c.startLeader("c")
		defer stop()
		c.mustPropose(fsm.DrainNode{ID: "b"})
		took := c.waitUntil(time.Minute, "it has its share again", withRowBounds(t, 6, 7, func(v *fsm.State) bool { return rowsPerNode(v)["b"] == 2 && allRunning(6, "acts:1")(v) }))
		if took < 10*time.Second {
			t.Errorf("two rows moved back in %s, want them moved one at a time with a pause", took)
		}
		c.holdsFor(time.Minute, "and nothing moves any more", allRunning(6, "acts:1"))
	})
}

func TestDrainDeadlineMovesContainersWithoutStandIn(t *testing.T) {
	full := func(row fsm.Container) (string, bool) {
		if row.Number > 3 {
			return "no memory left", false
		}
		return "", false
	}
	withDeployedService(t, 3, full, func(c *fakeCluster, _ func()) {
		c.mustPropose(fsm.DrainNode{ID: "b", Deadline: nowMillis() + 60_000})
		c.holdsFor(59*time.Second, "no stand-in, no move", healthyRows(3))
		c.waitUntil(10*time.Second, "moved at the deadline", func(v *fsm.State) bool { return len(v.RowsOn("b")) == 0 && len(v.Rotation("acts")) == 3 })
	})
}

// Containers on a dead node cannot be stopped, so the deadline does not apply and they wait for
// their stand-ins one at a time.
func TestDrainOfDeadNodeIgnoresDeadline(t *testing.T) {
	withDeployedService(t, 6, nil, func(c *fakeCluster, _ func()) {
		c.locked(func() { c.gossip["b"], c.apiDown["b"] = "dead", true })
		c.waitUntil(2*time.Second, "dead", nodeHasStatus("b", fsm.NodeDead))
		c.mustPropose(fsm.DrainNode{ID: "b", Deadline: nowMillis() + 1})
		c.waitUntil(10*time.Second, "its rows are elsewhere", withRowBounds(t, 6, 7, func(v *fsm.State) bool { return len(v.RowsOn("b")) == 0 && allRunning(6, "acts:1")(v) }))
	})
}

// A serving container is not replaced by one that does not serve.
func TestDrainDeadlineDoesNotMoveToUnprovenBuild(t *testing.T) {
	withDeployedService(t, 3, nil, func(c *fakeCluster, _ func()) {
		c.mustPropose(fsm.PutService{Spec: specWithImage("broken")})
		c.mustPropose(fsm.DrainNode{ID: "b", Deadline: nowMillis() + 5_000})
		c.waitUntil(40*time.Second, "rolled back", func(v *fsm.State) bool {
			rolledBack := revisionIs(2, fsm.Failed)(v)
			return rolledBack || !withRowBounds(t, 3, 4, func(*fsm.State) bool { return true })(v)
		})
		c.waitUntil(10*time.Second, "and moved", func(v *fsm.State) bool { return len(v.RowsOn("b")) == 0 && allRunning(3, "acts:1")(v) })
	}, "broken")
}

func TestDrainOfTheOnlyNodeWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a")
		defer c.startDefaultRunners("a")()
		_, stop := c.startLeader("a")
		defer stop()
		c.mustPropose(fsm.PutService{Spec: testSpec(2)})
		c.waitUntil(time.Second, "healthy", healthyRows(2))
		c.mustPropose(fsm.DrainNode{ID: "a", Deadline: nowMillis() + 1000})
		c.holdsFor(time.Minute, "nowhere to go", healthyRows(2))
	})
}

// A lost node's rows run elsewhere, and move back one at a time when it recovers.
func TestRecoveredNodeIsRebalanced(t *testing.T) {
	withDeployedService(t, 6, nil, func(c *fakeCluster, _ func()) {
		c.locked(func() { c.gossip["c"], c.apiDown["c"] = "dead", true })
		for _, r := range c.View().RowsOn("c") {
			c.net.stop(rowAddr(r))
		}
		c.waitUntil(5*time.Second, "its rows are elsewhere", func(v *fsm.State) bool { return len(v.RowsOn("c")) == 0 && len(v.Rotation("acts")) == 6 })
		c.holdsFor(30*time.Second, "where they stay", func(v *fsm.State) bool { return len(v.RowsOn("c")) == 0 })
		c.locked(func() { c.gossip["c"], c.apiDown["c"] = "alive", false })
		c.waitUntil(2*time.Second, "it is back", func(v *fsm.State) bool { n, _ := v.Node("c"); return n.Status == fsm.NodeAlive })
		c.holdsFor(8*time.Second, "no rows move back immediately", func(v *fsm.State) bool { return len(v.RowsOn("c")) == 0 })
		c.waitUntil(time.Minute, "its share is back", withRowBounds(t, 6, 7, func(v *fsm.State) bool { return rowsPerNode(v)["c"] == 2 && allRunning(6, "acts:1")(v) }))
	})
}

func TestBalancedClusterMovesNothing(t *testing.T) {
	withDeployedService(t, 5, nil, func(c *fakeCluster, _ func()) {
		before := c.generations()
		c.holdsFor(5*time.Minute, "nothing moves", c.sameGenerations(before))
		c.mustPropose(fsm.ManualScale{Service: "acts", Count: 4})
		c.waitUntil(time.Second, "four", healthyRows(4))
		delete(before, 5)
		c.waitUntil(time.Second, "without the fifth", c.sameGenerations(before))
		c.holdsFor(5*time.Minute, "nothing moves", c.sameGenerations(before))
	})
}

// A container with a volume moves only if its node is drained or lost, and the reason then says
// where the data is.
func TestContainerWithVolumeIsNotRebalanced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a", "b")
		defer c.startDefaultRunners("a", "b")()
		_, stop := c.startLeader("a")
		defer stop()
		s := testSpec(3)
		s.Volumes = []appspec.Volume{{Name: "data", Target: "/data"}}
		c.mustPropose(fsm.PutService{Spec: s})
		c.waitUntil(2*time.Second, "three", healthyRows(3))
		c.mustPropose(fsm.DrainNode{ID: "b", Deadline: nowMillis() + 1e6})
		if !slices.ContainsFunc(Upcoming(c.View(), nowMillis(), nil), func(p Pending) bool { return strings.HasSuffix(p.Reason, "its volume data stays on b") }) {
			t.Errorf("upcoming = %+v, want it to say where the data stays", Upcoming(c.View(), nowMillis(), nil))
		}
		c.waitUntil(time.Minute, "b is free", func(v *fsm.State) bool { return len(v.RowsOn("b")) == 0 && healthyRows(3)(v) })
		if !slices.ContainsFunc(c.View().Events, func(e fsm.Event) bool {
			return e.Kind == "renewing" && strings.HasSuffix(e.Reason, "its volume data stays on b")
		}) {
			t.Errorf("no event says where the data stays\n%s", c.dump())
		}
		c.mustPropose(fsm.DrainNode{ID: "b"})
		c.holdsFor(5*time.Minute, "nothing moves for balance", func(v *fsm.State) bool { return len(v.RowsOn("b")) == 0 })
	})
}

// Even if other services make a node look full, two containers of a service do not share a node
// while another node has none.
func TestPlacementSpreadsEachService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a")
		defer c.startDefaultRunners("a", "b", "c")()
		_, stop := c.startLeader("a")
		defer stop()
		put := func(name string, n int) {
			s := testSpec(n)
			s.Name, s.Routes = name, []string{"/" + name}
			c.mustPropose(fsm.PutService{Spec: s})
			c.waitUntil(2*time.Second, name+" serves", func(v *fsm.State) bool { return len(v.Rotation(name)) == n })
		}
		for _, name := range []string{"one", "two", "three"} {
			put(name, 1)
		}
		c.join("b")
		c.join("c")
		put("many", 3)
		on := map[string]int{}
		for _, r := range c.View().Rotation("many") {
			on[r.Node]++
		}
		if len(on) != 3 {
			t.Errorf("rows per node = %v, want one on each of three nodes", on)
		}
	})
}

// A service is spread even if every node has the same total.
func TestBalanceSpreadsEachService(t *testing.T) {
	const now = 1e9
	v := &fsm.State{}
	for _, id := range []string{"a", "b", "c"} {
		v.Nodes = append(v.Nodes, fsm.Node{ID: id, Status: fsm.NodeAlive})
	}
	for service, nodes := range map[string][]string{"many": {"a", "a", "b"}, "one": {"b"}, "two": {"c"}, "three": {"c"}} {
		good := fsm.Revision{Number: 1, Build: 1, Outcome: fsm.Good}
		v.Services = append(v.Services, fsm.Service{Name: service, Spec: testSpec(1), Revisions: []fsm.Revision{good},
			Decision: fsm.Decision{Desired: len(nodes)}})
		for i, node := range nodes {
			v.Containers = append(v.Containers, fsm.Container{Service: service, Number: i + 1, Node: node,
				Port: 8000 + i, Build: 1, Status: true, Proven: true, Desired: fsm.Running, Observed: fsm.Running})
		}
	}
	slices.SortFunc(v.Services, func(a, b fsm.Service) int { return strings.Compare(a.Name, b.Name) })
	slices.SortFunc(v.Containers, func(a, b fsm.Container) int {
		return cmp.Or(strings.Compare(a.Service, b.Service), a.Number-b.Number)
	})
	if got, want := nextRebalance(v, now), (rebalanceMove{"many", 2, "c"}); got != want {
		t.Errorf("%+v moves, want %+v", got, want)
	}
}

// The wanted number of rows serves at all times, across any sequence of rollouts, drains and
// scaling, and however slowly the nodes follow.
func TestPlansKeepEnoughContainersServing(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newRandomState(t)
		for _, n := range w.s.Nodes {
			_ = w.apply(fsm.SetNodeStatus{ID: n.ID, Seen: w.index, Status: fsm.NodeAlive})
			_ = w.apply(fsm.DrainNode{ID: n.ID})
		}
		served := func(sv fsm.Service) int { return len(w.s.Rotation(sv.Name)) }
		observe := func(row fsm.Container, always bool) {
			phase := fsm.Running
			if row.Desired == fsm.Stopped {
				phase = fsm.Stopped
			}
			if !always && rapid.IntRange(0, 2).Draw(t, "slow") == 0 {
				return
			}
			_ = w.apply(fsm.Observe{Node: row.Node, Service: row.Service, Number: row.Number, Generation: row.Generation, Phase: phase})
		}
		pass := func(always bool, plans ...func() []Action) {
			w.now += 300
			for _, row := range w.s.Containers {
				observe(row, always)
			}
			for _, plan := range plans {
				for _, a := range plan() {
					_ = w.apply(a.Command)
				}
			}
		}
		health := func() []Action {
			observations := map[rowKey]health.History{}
			for _, r := range w.s.Containers {
				observations[rowKeyOf(r)] = health.History{Verdict: health.Pass, WasHealthy: true}
			}
			return planHealth(w.s, observations, w.now, 0)
		}
		drain := func() []Action {
			return planDrain(w.s, map[string]Report{"a": {Serving: w.index}, "b": {Serving: w.index}, "c": {Serving: w.index}}, w.now)
		}
		scale := func() []Action { return planScale(w.s, w.now) }
		rollout := func() []Action { return planRollout(w.s, w.now) }
		rows := func() []Action { return planRows(w.s, w.now) }
		for quiet := 0; quiet < 3; quiet++ { // reach a stable state first
			before := w.s.Changed
			pass(true, health, scale, rollout, rows, drain)
			if w.s.Changed != before {
				quiet = -1
			}
		}
		enough := map[string]int{}
		for range 20 {
			switch rapid.IntRange(0, 15).Draw(t, "event") {
			case 0:
				service := fmt.Sprint("s", rapid.IntRange(0, 1).Draw(t, "service"))
				if spec, ok := w.s.Service(service); ok {
					spec.Spec.Image += "x"
					_ = w.apply(fsm.PutService{Spec: spec.Spec})
				}
			case 1:
				n := rapid.IntRange(0, 2).Draw(t, "node")
				_ = w.apply(fsm.DrainNode{ID: w.s.Nodes[n].ID, Deadline: w.now + 1e9})
				_ = w.apply(fsm.DrainNode{ID: w.s.Nodes[(n+1)%3].ID})
				_ = w.apply(fsm.DrainNode{ID: w.s.Nodes[(n+2)%3].ID})
			case 2:
				_ = w.apply(fsm.ManualScale{Service: "s0", Count: rapid.IntRange(1, 6).Draw(t, "count")})
				pass(false, scale)
			}
			for _, sv := range w.s.Services {
				enough[sv.Name] = min(served(sv), sv.Decision.Desired)
			}
			for _, plan := range rapid.Permutation([]func() []Action{health, rollout, rows, drain}).Draw(t, "order") {
				pass(false, plan)
				for _, sv := range w.s.Services {
					if n := served(sv); n < enough[sv.Name] {
						t.Fatalf("%s: %d rows serve, down from %d, with %d wanted\n%+v",
							sv.Name, n, enough[sv.Name], sv.Decision.Desired, w.s.Rows(sv.Name))
					}
				}
			}
		}
	})
}
