package control

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"orch/agent/control/health"
	"orch/fsm"
	"orch/fsm/appspec"
)

// replicaModel runs a database of three replicas. It fails the test if a plan stops a working
// replica while another is out, or puts two on a node.
type replicaModel struct {
	*volumeModel
	spec    appspec.Spec
	nodes   []string
	primary int
	passes  func(fsm.Container) bool // rollout.check
	stopped []int                    // the replicas that the plans have stopped, in order
}

func newReplicaModel(t rapid.TB, shared bool, spareNodes ...string) *replicaModel {
	spec := dataSpec("db", appspec.ScopeReplica, 3, "db")
	spec.Ready, spec.Rollout.Check = &appspec.Probe{Path: "/primary"}, &appspec.Probe{Path: "/readiness"}
	spec.Rollout.Parallel, spec.Scale.Min, spec.Scale.Max = 3, 3, 3
	m := &replicaModel{volumeModel: newVolumeModel(t, shared, spec), spec: spec, nodes: slices.Concat(dataNodes, spareNodes), primary: 1,
		passes: func(fsm.Container) bool { return true }}
	m.until("it runs", m.whole)
	for _, id := range spareNodes {
		m.join(id)
	}
	return m
}

func (m *replicaModel) join(id string) {
	m.tryApply(fsm.PutNode{Node: fsm.Node{ID: id, Addr: id, APIAddr: "api-" + id, RaftAddr: "raft-" + id}})
}

func (m *replicaModel) service() fsm.Service {
	sv, _ := m.s.Service("db")
	return sv
}

func (m *replicaModel) nodeOf(number int) string {
	row, _ := m.s.Container("db", number)
	return row.Node
}

func (m *replicaModel) update(image string) {
	m.spec.Image = image
	m.tryApply(fsm.PutService{Spec: m.spec})
}

// working lists the replicas that are healthy, on a live node, and pass the check.
func (m *replicaModel) working() (numbers []int) {
	for _, row := range m.s.Rows("db") {
		if r, _ := m.s.Volume(appspec.VolumeKey("db", row.Number)); row.Desired == fsm.Running && row.Status && row.Checked && m.isUp(row.Node) && !r.Missing {
			numbers = append(numbers, row.Number)
		}
	}
	return numbers
}

func (m *replicaModel) whole() bool {
	sv := m.service()
	return len(m.working()) == sv.Decision.Desired && len(m.s.Containers) == sv.Decision.Desired && sv.Newest().Outcome == fsm.Good
}

// tick simulates one second. Rows and moves are planned from the same state, as by concurrent loops.
func (m *replicaModel) tick() {
	m.now += 1000
	m.runNodes()
	m.write()
	observations, reports := map[rowKey]health.History{}, map[string]Report{}
	for _, row := range m.s.Containers {
		observations[rowKeyOf(row)] = health.History{Verdict: passIf(m.isUp(row.Node)), WasHealthy: true, Failures: 3}
		if ready, checked := row.Status && row.Number == m.primary, row.Status && m.passes(row); (ready != row.Ready || checked != row.Checked) && !m.lagging() {
			m.tryApply(fsm.SetReadiness{Row: row.Row(), Ready: ready, Checked: checked})
		}
	}
	for _, id := range m.nodes {
		reports[id] = Report{Serving: m.s.Applied}
	}
	m.commit(planHealth(m.s, observations, m.now, 0))
	m.commit(slices.Concat(planScale(m.s, m.now), planRollout(m.s, m.now)))
	m.commit(slices.Concat(planRows(m.s, m.now), planMoves(m.s, m.now)))
	m.commit(planDrain(m.s, reports, m.now))
}

func (m *replicaModel) commit(plan []Action) {
	for _, a := range plan {
		before, working := m.s, m.working()
		m.tryApply(a.Command)
		existing := map[int]bool{}
		for number := 1; number <= m.service().Decision.Desired; number++ {
			_, existing[number] = before.Volume(appspec.VolumeKey("db", number))
		}
		for _, row := range before.Containers {
			existing[row.Number] = true
		}
		for _, was := range before.Containers {
			if now, _ := m.s.Container("db", was.Number); was.Desired != fsm.Running || now.Desired == fsm.Running {
				continue
			}
			m.stopped = append(m.stopped, was.Number)
			for other, exists := range existing {
				if exists && slices.Contains(working, was.Number) && !slices.Contains(working, other) {
					m.t.Fatalf("%+v stops db/%d while db/%d is out\n%s", a.Command, was.Number, other, m.dump())
				}
			}
		}
	}
}

func (m *replicaModel) wantOnePerNode() {
	m.t.Helper()
	for _, id := range m.nodes {
		if len(m.s.RowsOn(id)) > 1 {
			m.t.Fatalf("two replicas on %s\n%s", id, m.dump())
		}
	}
}

func (m *replicaModel) until(what string, ok func() bool) {
	m.t.Helper()
	for i := 0; i == 0 || !ok(); i++ {
		if i == 1000 {
			m.t.Fatalf("timed out waiting for: %s\n%s", what, m.dump())
		}
		m.tick()
	}
}

func (m *replicaModel) wait(seconds int) {
	for range seconds {
		m.tick()
	}
}

func (m *replicaModel) wantStopped(want ...int) {
	m.t.Helper()
	if !slices.Equal(m.stopped, want) {
		m.t.Fatalf("stopped replicas = %v, want %v\n%s", m.stopped, want, m.dump())
	}
}

func (m *replicaModel) wantUpcoming(text string) {
	m.t.Helper()
	if !m.upcomingContains(text) {
		m.t.Fatalf("status does not say %q\n%s", text, m.dump())
	}
}

func TestPlansNeverTakeASecondReplicaOut(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := newReplicaModel(t, rapid.Bool().Draw(t, "shared"), []string{"d", "e"}[:rapid.IntRange(0, 2).Draw(t, "spare nodes")]...)
		failing := map[int]bool{}
		m.passes = func(row fsm.Container) bool { return !failing[row.Number] && row.Image != "bad" }
		m.lagging = func() bool { return rapid.IntRange(0, 5).Draw(t, "lags") == 5 }
		scaled := false
		for range rapid.IntRange(5, 30).Draw(t, "events") {
			node, number := rapid.SampledFrom(m.nodes).Draw(t, "node"), rapid.IntRange(1, 3).Draw(t, "replica")
			switch key := appspec.VolumeKey("db", number); rapid.IntRange(0, 11).Draw(t, "what") {
			case 0:
				m.update(rapid.SampledFrom([]string{"y", "z", "bad"}).Draw(t, "image"))
			case 1:
				m.tryApply(fsm.PutService{Spec: m.spec, Restart: fmt.Sprint(m.s.Applied)})
			case 2, 3:
				m.drain(node, false)
			case 4:
				m.tryApply(fsm.DrainNode{ID: node})
			case 5:
				m.setStatus(node, rapid.SampledFrom([]fsm.NodeStatus{fsm.NodeDead, fsm.NodeDraining}).Draw(t, "status"))
			case 6:
				m.setStatus(node, fsm.NodeAlive)
			case 7:
				row, _ := m.s.Container("db", number)
				m.tryApply(fsm.Observe{Node: row.Node, Service: "db", Number: number, Generation: row.Generation, Phase: fsm.Stopped})
			case 8:
				if m.s.CheckReplicaTarget(key, node) == nil {
					m.tryApply(fsm.MoveVolume{Key: key, Seen: m.s.Applied, To: node})
				}
			case 9:
				failing[number] = !failing[number]
			case 10:
				m.spec.Scale.Min, m.spec.Scale.Max, scaled = number, number, true
				m.update(m.spec.Image)
			case 11:
				m.primary = number
			}
			m.wait(rapid.IntRange(0, 15).Draw(t, "seconds"))
			if !scaled { // a replica that was scaled away returns to its volume, wherever that is
				m.wantOnePerNode()
			}
		}
		clear(failing)
		m.primary = min(m.primary, m.spec.Scale.Max) // an update finishes only with a primary
		m.lagging = func() bool { return false }
		for _, id := range m.nodes {
			m.setStatus(id, fsm.NodeAlive)
			m.tryApply(fsm.DrainNode{ID: id})
		}
		m.update("last")
		m.until("all replicas are updated", func() bool { return m.whole() && m.service().Spec.Image == "last" })
	})
}

func TestReplicasStartTogetherOnSeparateNodes(t *testing.T) {
	m := &replicaModel{volumeModel: newVolumeModel(t, true, dataSpec("db", appspec.ScopeReplica, 4, "db")), nodes: dataNodes}
	m.commit(planScale(m.s, m.now))
	m.commit(planRows(m.s, m.now))
	if len(m.s.Containers) != 3 {
		t.Fatalf("want three replicas after one pass\n%s", m.dump())
	}
	m.wantOnePerNode()
	m.wantUpcoming("every eligible node has a replica of db already: add a node, or allow more on each with scale.per_node: 2")
}

func TestReplicasThatShareANodeStayAfterUpgrade(t *testing.T) {
	spec := dataSpec("db", appspec.ScopeReplica, 4, "db")
	m := newVolumeModel(t, false)
	m.lowerLevel(appspec.ComposeLevel)
	m.tryApply(fsm.PutService{Spec: spec})
	m.runUntil("it runs", m.settled)
	m.run(20)
	before := m.s.Containers
	m.tryApply(fsm.SetLevel{Level: fsm.BackupLevel, Seen: m.s.Applied})
	m.run(60)
	if !slices.Equal(m.s.Containers, before) || len(replicaNotes(m.s)) != 1 {
		t.Fatalf("want no change and one note, got the notes %v\n%s", replicaNotes(m.s), m.dump())
	}
	m.tryApply(fsm.StopService{Service: "db", Stopped: true})
	m.runUntil("it has stopped", func() bool { return len(m.s.Containers) == 0 })
	m.tryApply(fsm.StopService{Service: "db"})
	m.runUntil("all four run again", m.settled)
}

func TestPrimaryIsUpdatedLast(t *testing.T) {
	m := newReplicaModel(t, false)
	m.update("y")
	m.until("one is stopped", func() bool { return len(m.stopped) == 1 })
	m.primary = 3
	m.until("it is updated", m.whole)
	m.wantStopped(2, 1, 3)
}

func TestOnlyReadyReplicaIsNotKeptForItsConnections(t *testing.T) {
	m := newReplicaModel(t, false)
	m.drain(m.nodeOf(1), false)
	plan := planRows(m.s, m.now)
	if len(plan) != 1 || plan[0].Command.(fsm.Drain).Deadline != m.now {
		t.Errorf("plan = %+v, want one Drain that ends at once", plan)
	}
}

func TestFailedRolloutCheckRollsReplicasBack(t *testing.T) {
	m := newReplicaModel(t, false)
	m.passes = func(row fsm.Container) bool { return row.Image == "x" || row.Number == 2 }
	m.update("y")
	m.until("the second is stopped", func() bool { return len(m.stopped) == 2 })
	m.wait(5)
	m.wantUpcoming("unless db/3 passes rollout.check by then")
	m.until("it is rolled back", func() bool { return m.whole() && m.service().Spec.Image == "x" })
	m.wantStopped(2, 3, 3, 2)
}

func TestBriefFailureOfRolloutCheckDoesNotRollBack(t *testing.T) {
	m := newReplicaModel(t, false)
	m.update("y")
	m.until("one is stopped", func() bool { return len(m.stopped) == 1 })
	m.setStatus(m.nodeOf(3), fsm.NodeDead)
	m.wait(2 * int(time.Duration(m.spec.Rollout.HealthyWithin).Seconds()))
	m.wantUpcoming("replicas stop one at a time, and db/3 is on node c (dead)")
	m.passes = func(row fsm.Container) bool { return row.Number != 2 }
	m.wait(5)
	if image := m.service().Spec.Image; image != "y" {
		t.Errorf("image = %s, want y\n%s", image, m.dump())
	}
}

func TestRolloutCheckGatesServicesWithoutReplicas(t *testing.T) {
	for _, order := range []string{"", appspec.StopFirst} {
		spec := dataSpec("db", "", 3)
		spec.Rollout.Check, spec.Rollout.Order = &appspec.Probe{Path: "/warm"}, order
		m := newVolumeModel(t, false, spec)
		run := func(seconds int, passing ...int) (updated int) {
			for range seconds {
				m.step()
				for _, row := range m.s.Containers {
					m.tryApply(fsm.SetReadiness{Row: row.Row(), Checked: row.Image == "x" || slices.Contains(passing, row.Number)})
				}
			}
			return len(slices.DeleteFunc(m.s.Rows("db"), func(row fsm.Container) bool { return row.Image != "y" }))
		}
		run(20)
		spec.Image = "y"
		m.tryApply(fsm.PutService{Spec: spec})
		first := map[string]int{"": 4, appspec.StopFirst: 1}[order]
		if updated := run(20); updated != 1 {
			t.Fatalf("order %q: %d updated while none passes, want 1\n%s", order, updated, m.dump())
		}
		if updated := run(20, first); updated != 2 {
			t.Fatalf("order %q: %d updated while one passes, want 2\n%s", order, updated, m.dump())
		}
		if updated := run(3*int(time.Duration(spec.Rollout.HealthyWithin).Seconds()), first); updated != 0 {
			t.Fatalf("order %q: %d still updated, want a rollback\n%s", order, updated, m.dump())
		}
	}
}
