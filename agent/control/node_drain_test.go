package control

import (
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"orch/agent/control/health"
	"orch/fsm"
	"orch/fsm/appspec"
)

// planModel runs the leader's plans against nodes that follow the desired state. Containers also
// respond on dead nodes, as they do when only orchd has died.
type planModel struct {
	*volumeModel
	// fails selects the containers that exit right after starting.
	fails func(fsm.Container) bool
	// hungNode starts and stops nothing.
	hungNode string
}

func newPlanModel(t rapid.TB, specs ...appspec.Spec) *planModel {
	m := &planModel{volumeModel: newVolumeModel(t, false), fails: func(fsm.Container) bool { return false }}
	m.putServices(specs...)
	return m
}

func (m *planModel) putServices(specs ...appspec.Spec) {
	for _, spec := range specs {
		if !m.tryApply(fsm.PutService{Spec: spec}) {
			m.t.Fatalf("service %s was refused", spec.Name)
		}
		m.run(time.Minute)
	}
}

func (m *planModel) join(id string) {
	m.tryApply(fsm.PutNode{Node: fsm.Node{ID: id, Addr: id, APIAddr: "api-" + id, RaftAddr: "raft-" + id}})
}

// run takes steps of one second, and calls each check after every plan.
func (m *planModel) run(d time.Duration, checks ...func()) {
	for range d / time.Second {
		m.now += 1000
		observations, reports := map[rowKey]health.History{}, map[string]Report{}
		for _, row := range m.s.Containers {
			observed := fsm.Observe{Node: row.Node, Service: row.Service, Number: row.Number,
				Generation: row.Generation, Phase: fsm.Running}
			if row.Desired == fsm.Stopped || m.fails(row) {
				observed.Phase, observed.Reason = fsm.Stopped, "exit code 1"
			}
			if m.isUp(row.Node) && row.Node != m.hungNode {
				m.tryApply(observed)
			}
			observations[rowKeyOf(row)] = health.History{Verdict: health.Pass, WasHealthy: true}
		}
		for _, n := range m.s.Nodes {
			reports[n.ID] = Report{Serving: m.s.Applied}
		}
		for _, plan := range []func() []Action{
			func() []Action { return planHealth(m.s, observations, m.now, 0) },
			func() []Action { return planScale(m.s, m.now) },
			func() []Action { return planRollout(m.s, m.now) },
			func() []Action { return planRows(m.s, m.now) },
			func() []Action { return planDrain(m.s, reports, m.now) },
		} {
			for _, a := range plan() {
				m.tryApply(a.Command)
			}
			for _, check := range checks {
				check()
			}
		}
	}
}

// nodesOf lists the nodes of a service's containers, sorted.
func (m *planModel) nodesOf(service string) string {
	var nodes []string
	for _, row := range m.s.Rows(service) {
		nodes = append(nodes, row.Node)
	}
	slices.Sort(nodes)
	return strings.Join(nodes, " ")
}

func (m *planModel) wantNodes(service, want string) {
	m.t.Helper()
	if got := m.nodesOf(service); got != want {
		m.t.Fatalf("%s runs on %q, want %q\n%+v", service, got, want, m.s.Rows(service))
	}
}

// checkUnchanged returns a check that no container is added, removed or restarted from now on.
func (m *planModel) checkUnchanged() func() {
	before := m.s.Containers
	return func() {
		if !slices.EqualFunc(before, m.s.Containers, func(a, b fsm.Container) bool { return rowKeyOf(a) == rowKeyOf(b) && a.Desired == b.Desired }) {
			m.t.Fatalf("containers = %+v, want %+v", m.s.Containers, before)
		}
	}
}

// checkServing returns a check that at least n containers of a service are in rotation.
func (m *planModel) checkServing(service string, n int) func() {
	return func() {
		if got := len(m.s.Rotation(service)); got < n {
			m.t.Fatalf("%d containers of %s serve, want at least %d", got, service, n)
		}
	}
}

func (m *planModel) wantUpcoming(what, reason string) Pending {
	m.t.Helper()
	all := Upcoming(m.s, m.now, nil)
	i := slices.IndexFunc(all, func(p Pending) bool { return p.What == what && strings.Contains(p.Reason, reason) })
	if i < 0 {
		m.t.Fatalf("upcoming = %+v, want %q with %q", all, what, reason)
	}
	return all[i]
}

func onePerNode(containers int) appspec.Spec {
	s := dataSpec("web", "", containers)
	s.Scale.PerNode = 1
	return s
}

func TestContainersOfADeadDaemonAreReplacedStartFirst(t *testing.T) {
	for name, spec := range map[string]appspec.Spec{
		"no volume":     dataSpec("web", "", 6),
		"a node volume": dataSpec("web", appspec.ScopeNode, 6, "cache"),
	} {
		t.Run(name, func(t *testing.T) {
			m := newPlanModel(t, spec)
			m.setStatus("c", fsm.NodeDead)
			if p := m.wantUpcoming("replace web/3", "unless node c comes back"); p.DueMS != replaceAfter.Milliseconds() {
				t.Errorf("due in %d ms, want %s", p.DueMS, replaceAfter)
			}
			m.run(replaceAfter-time.Second, m.checkUnchanged())
			m.run(time.Minute, m.checkServing("web", 6))
			m.wantNodes("web", "a a a b b b")
		})
	}
}

func TestRestartsOfADaemonReplaceNothing(t *testing.T) {
	m := newPlanModel(t, dataSpec("web", "", 3))
	unchanged := m.checkUnchanged()
	for range 3 {
		m.setStatus("c", fsm.NodeDead)
		m.run(replaceAfter*3/4, unchanged)
		m.setStatus("c", fsm.NodeAlive)
		m.run(5*time.Second, unchanged)
	}
}

func TestDeadDaemonKeepsContainersThatMustNotRunTwice(t *testing.T) {
	stopFirst := dataSpec("db", "", 2)
	stopFirst.Rollout.Order = appspec.StopFirst
	for name, c := range map[string]struct {
		spec   appspec.Spec
		reason string
	}{
		"cluster volume":        {dataSpec("db", appspec.ScopeCluster, 1, "data"), "its data is on that node"},
		"shared cluster volume": {dataSpec("db", appspec.ScopeCluster, 2, "data"), "its data is on that node"},
		"replica volume":        {dataSpec("db", appspec.ScopeReplica, 2, "data"), "its data is on that node"},
		"volume without scope":  {dataSpec("db", "", 2, "data"), "its data is on that node"},
		"stop-first":            {stopFirst, "rollout.order"},
	} {
		t.Run(name, func(t *testing.T) {
			m := newPlanModel(t, c.spec)
			m.setStatus("a", fsm.NodeDead)
			m.run(3*replaceAfter, m.checkUnchanged())
			m.wantUpcoming("keep db/1 on a", c.reason)
		})
	}
}

func TestDegradedContainerOnSharedStorageStaysBecauseItMayWrite(t *testing.T) {
	m := newPlanModel(t, dataSpec("db", appspec.ScopeCluster, 2, "data"))
	m.tryApply(fsm.ShareVolumes{Node: "a", With: "b", Shared: true})
	m.setStatus("a", fsm.NodeDead)
	m.run(3*replaceAfter, m.checkUnchanged())
	m.wantUpcoming("keep db/1 on a", "it may still write to its volume")
}

func TestDegradedContainerStaysWhileItsReplacementFails(t *testing.T) {
	m := newPlanModel(t, dataSpec("web", "", 1))
	m.fails = func(row fsm.Container) bool { return row.Node != "a" }
	m.setStatus("a", fsm.NodeDead)
	m.run(2*replaceAfter, m.checkServing("web", 1))
	m.wantUpcoming("replace web/1", "to become healthy (exit code 1)")
}

func TestScaleDownDoesNotLeaveOnlyADegradedContainer(t *testing.T) {
	spec := dataSpec("web", "", 2)
	m := newPlanModel(t, spec)
	m.setStatus("a", fsm.NodeDead)
	spec.Scale.Min, spec.Scale.Max = 1, 1
	m.tryApply(fsm.PutService{Spec: spec})
	m.run(2*replaceAfter, func() {
		if row, _ := m.s.TurnRow("web"); m.s.Degraded(row) {
			t.Fatalf("only a degraded container serves: %+v", m.s.Containers)
		}
	})
	if rows := m.s.Rows("web"); len(rows) != 1 || rows[0].Node == "a" {
		t.Errorf("containers = %+v, want one on a live node", rows)
	}
}

// The stand-in starts on the only node that the container can move to, and must not count there.
func TestLeaveWithOneFreeNodeFinishes(t *testing.T) {
	m := newPlanModel(t, onePerNode(2))
	m.setStatus("b", fsm.NodeDraining)
	m.run(time.Minute, m.checkServing("web", 2), func() {
		if reason := DrainObstacles(m.s, "b", m.now); reason != "" {
			t.Fatalf("obstacle = %q, want none", reason)
		}
	})
	m.wantNodes("web", "a c")
}

func TestLeaveBlockedByPerNodeReportsReasonAndResumes(t *testing.T) {
	for name, c := range map[string]struct {
		cure func(*planModel)
		want int
	}{
		"a node joins":     {func(m *planModel) { m.join("d") }, 3},
		"fewer containers": {func(m *planModel) { m.putServices(onePerNode(2)) }, 2},
		"a higher limit":   {func(m *planModel) { m.putServices(dataSpec("web", "", 3)) }, 3},
	} {
		t.Run(name, func(t *testing.T) {
			m := newPlanModel(t, onePerNode(3))
			m.setStatus("b", fsm.NodeDraining)
			m.run(time.Minute, m.checkUnchanged())
			m.wantUpcoming("remove node b", "web cannot move: every other eligible node is at scale.per_node (1)")
			c.cure(m)
			m.run(time.Minute, m.checkServing("web", 2))
			if len(m.s.RowsOn("b")) > 0 || len(m.s.Containers) != c.want {
				t.Errorf("web runs on %q, want %d containers and none on b", m.nodesOf("web"), c.want)
			}
		})
	}
}

func TestBlockedContainerIsRestartedOnItsDrainedNode(t *testing.T) {
	m := newPlanModel(t, onePerNode(3))
	m.tryApply(fsm.DrainNode{ID: "b", Deadline: m.now + 1000})
	m.fails = func(row fsm.Container) bool { return row.Node == "b" && row.Generation == 1 }
	m.run(time.Minute)
	m.wantNodes("web", "a b c")
	m.checkServing("web", 3)()
}

func TestBlockedDrainReportsObstacle(t *testing.T) {
	t.Run("labels", func(t *testing.T) {
		m := newPlanModel(t)
		m.tryApply(fsm.LabelNode{ID: "a", Set: map[string]string{"disk": "ssd"}})
		spec := dataSpec("web", "", 1)
		spec.Nodes = map[string]string{"disk": "ssd"}
		m.putServices(spec)
		m.tryApply(fsm.DrainNode{ID: "a", Deadline: m.now + 600_000})
		m.wantUpcoming("move remaining containers off node a",
			"web cannot move: waiting for a node that is alive, not drained and labelled disk=ssd")
	})
	t.Run("a stand-in that fails", func(t *testing.T) {
		m := newPlanModel(t, dataSpec("web", "", 1))
		m.fails = func(row fsm.Container) bool { return row.Node != "a" }
		m.setStatus("a", fsm.NodeDraining)
		m.run(10 * time.Second)
		m.wantUpcoming("remove node a", "web cannot move: waiting for web/2 on b to become healthy (exit code 1)")
	})
}

// A leaving node becomes empty if and only if the others can take its containers. Otherwise the
// obstacle is reported.
func TestLeaveFinishesOrReportsObstacle(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		perNode := rapid.IntRange(1, 2).Draw(t, "per node")
		spec := dataSpec("web", "", rapid.IntRange(1, 3*perNode).Draw(t, "containers"))
		spec.Scale.PerNode, spec.Rollout.Parallel = perNode, rapid.IntRange(1, 3).Draw(t, "parallel")
		m := newPlanModel(t, spec)
		node := rapid.SampledFrom(dataNodes).Draw(t, "node")
		m.setStatus(node, fsm.NodeDraining)
		m.run(time.Minute, m.checkServing("web", spec.Scale.Min))
		fits, empty, reason := spec.Scale.Min <= 2*perNode, len(m.s.RowsOn(node)) == 0, DrainObstacles(m.s, node, m.now)
		if empty != fits || (reason == "") != fits || len(m.s.Containers) != spec.Scale.Min {
			t.Fatalf("web runs on %q with obstacle %q; the other nodes can take all: %t", m.nodesOf("web"), reason, fits)
		}
	})
}

func TestBlockedContainerIsUpdatedOnItsDrainedNode(t *testing.T) {
	spec := onePerNode(3)
	m := newPlanModel(t, spec)
	m.tryApply(fsm.DrainNode{ID: "b", Deadline: m.now + 1000})
	m.run(time.Minute)
	spec.Image += "1"
	m.tryApply(fsm.PutService{Spec: spec})
	m.run(5*time.Minute, m.checkServing("web", 3))
	if sv, _ := m.s.Service("web"); sv.Newest().Outcome != fsm.Good {
		t.Errorf("the update is %s, want it good; upcoming = %+v", sv.Newest().Outcome, Upcoming(m.s, m.now, nil))
	}
	m.wantNodes("web", "a b c")
}

func TestDrainRemainderEndsOnlyWhenTheDataHasMoved(t *testing.T) {
	for _, stopped := range []bool{false, true} {
		m := newVolumeModel(t, false, dataSpec("db", appspec.ScopeCluster, 1, "data"))
		m.runUntil("it runs", m.settled)
		source, _ := m.s.Volume("data")
		if stopped { // no container shows that the node is still needed
			m.tryApply(fsm.StopService{Service: "db", Stopped: true})
			m.runUntil("it has stopped", func() bool { return len(m.s.Containers) == 0 })
		}
		m.drain(source.Node, false)
		remainder := func() string {
			n, _ := m.s.Node(source.Node)
			return DrainRemainder(m.s, n)
		}
		if got := remainder(); !strings.Contains(got, "copied first") {
			t.Errorf("stopped = %v: remainder at the start = %q, want it to name the copy", stopped, got)
		}
		m.runUntil("nothing remains", func() bool { return remainder() == "" })
		if now, _ := m.s.Volume("data"); now.Node == source.Node || now.Moving() || len(m.s.RowsOn(source.Node)) > 0 {
			t.Errorf("stopped = %v: nothing remains on %s, but:\n%s", stopped, source.Node, m.dump())
		}
	}
}

// The node has no container, so only the command shows that it is still needed.
func TestDrainRemainderNamesARunningMigration(t *testing.T) {
	web := dataSpec("web", "", 1)
	web.Before = []string{"migrate"}
	m := newVolumeModel(t, false, web)
	sv, _ := m.s.Service("web")
	if !m.tryApply(fsm.BeginTask{Service: "web", Build: sv.Newest().Build, Node: "a"}) {
		t.Fatalf("the command did not begin:\n%s", m.dump())
	}
	m.drain("a", false)
	n, _ := m.s.Node("a")
	if got, want := DrainRemainder(m.s, n), "the before command of web is running"; got != want {
		t.Errorf("remainder = %q, want %q", got, want)
	}
	m.runUntil("nothing remains", func() bool { return DrainRemainder(m.s, n) == "" })
}

func TestNodeLeavesOnlyAfterItsOldCopyIsSetAside(t *testing.T) {
	w := newVolumeModel(t, false, dataSpec("db", appspec.ScopeCluster, 1, "db"))
	w.runUntil("it runs", w.settled)
	source := w.s.Volumes[0].Node
	report := func(node string, found ...fsm.FoundDirectory) {
		w.tryApply(fsm.ReportVolumes{Node: node, Seen: w.s.Applied, Directories: found})
	}
	leaves := func() bool {
		return slices.ContainsFunc(planVoters(w.s, nil, nil, Config{Now: func() int64 { return w.now }}), func(c membershipChange) bool { return c.kind == markLeft })
	}
	report(source, fsm.FoundDirectory{Key: "db", Epoch: w.s.Volumes[0].Epoch})
	w.setStatus(source, fsm.NodeDraining)
	w.runUntil("the volume has moved", w.settled)
	if leaves() {
		t.Fatal("the node leaves before the new owner has confirmed the data")
	}
	if !slices.ContainsFunc(Upcoming(w.s, w.now, nil), func(p Pending) bool { return strings.Contains(p.Reason, "old copy to be set aside: db") }) {
		t.Errorf("pending = %+v, want the reason why the node stays", Upcoming(w.s, w.now, nil))
	}
	report(w.s.Volumes[0].Node, fsm.FoundDirectory{Key: "db", Epoch: w.s.Volumes[0].Epoch})
	if leaves() {
		t.Fatal("the node leaves with the old copy under the volume's name")
	}
	report(source, fsm.FoundDirectory{Key: "db"}) // another directory of that name is never set aside
	if !leaves() {
		t.Errorf("the node stays without the old copy:\n%s", w.dump())
	}
}
