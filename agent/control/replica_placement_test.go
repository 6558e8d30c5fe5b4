package control

import (
	"slices"
	"strings"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

func TestDrainStopsReplicaThatHasNowhereToGo(t *testing.T) {
	for _, shared := range []bool{false, true} {
		m := newReplicaModel(t, shared)
		m.drain("b", false)
		m.wait(10)
		m.drain("c", false)
		m.wait(60)
		m.wantStopped(2)
		m.wantUpcoming("orchctl node undrain b")
		m.wantUpcoming("db/3 keeps running: replicas stop one at a time, and db/2 is not running")
		if slices.ContainsFunc(Upcoming(m.s, m.now, nil), func(p Pending) bool { return strings.HasSuffix(p.What, "off node b") }) {
			t.Errorf("the drain of b has not finished\n%s", m.dump())
		}
		m.tryApply(fsm.DrainNode{ID: "b"})
		m.until("c is empty", func() bool { return len(m.s.RowsOn("c")) == 0 })
		m.tryApply(fsm.DrainNode{ID: "c"})
		m.until("all run", m.whole)
		m.wantStopped(2, 3)
		m.wantOnePerNode()
	}
}

func TestTwoDrainsShareOneSpareNode(t *testing.T) {
	m := newReplicaModel(t, false, "d")
	m.drain("a", false)
	m.drain("b", false)
	m.until("both are empty", func() bool { return len(m.s.RowsOn("a"))+len(m.s.RowsOn("b")) == 0 })
	if m.wait(10); m.nodeOf(1) != "d" || !slices.Equal(m.working(), []int{1, 3}) {
		t.Errorf("want db/1 on d, and db/2 stopped\n%s", m.dump())
	}
}

func TestLeaveWaitsForANodeThatTakesTheReplica(t *testing.T) {
	m := newReplicaModel(t, false)
	m.setStatus("b", fsm.NodeDraining)
	m.wait(60)
	m.wantStopped()
	m.wantUpcoming("db/2 cannot move: every eligible node has a replica of db already")
	m.nodes = append(m.nodes, "d")
	m.join("d")
	m.until("db/2 is on d", func() bool { return m.nodeOf(2) == "d" && m.whole() })
}

// report makes the owners of these replicas report their data, or that the directory is missing.
func (m *replicaModel) report(present bool, numbers ...int) {
	for _, number := range numbers {
		r, _ := m.s.Volume(appspec.VolumeKey("db", number))
		c := fsm.ReportVolumes{Node: r.Node, Seen: m.s.Applied}
		if present {
			c.Directories = []fsm.FoundDirectory{{Key: r.Key, Epoch: r.Epoch, Written: true}}
		}
		m.tryApply(c)
	}
}

func TestReplicaBeginsEmptyOnlyWhileTheOthersAreUp(t *testing.T) {
	for _, test := range []struct {
		name, ifLost string
		fault        func(*replicaModel)
		to           string
	}{
		{"missing directory", appspec.IfLostBegin, func(m *replicaModel) { m.report(false, 2) }, "b"},
		{"removed node", appspec.IfLostBegin, func(m *replicaModel) {
			m.setStatus("b", fsm.NodeLeft)
			m.join("d")
		}, "d"},
		{"removed node without another", appspec.IfLostBegin, func(m *replicaModel) {
			m.setStatus("b", fsm.NodeLeft)
		}, ""},
		{"not asked for", "", func(m *replicaModel) { m.report(false, 2) }, ""},
		{"dead node", appspec.IfLostBegin, func(m *replicaModel) { m.setStatus("b", fsm.NodeDead); m.join("d") }, ""},
		{"two missing", appspec.IfLostBegin, func(m *replicaModel) { m.report(false, 2, 3) }, ""},
		{"another is down", appspec.IfLostBegin, func(m *replicaModel) { m.report(false, 2); m.setStatus("c", fsm.NodeDead) }, ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			m := newReplicaModel(t, false)
			m.spec.Volumes = []appspec.Volume{{Name: "db", Target: "/db", Scope: appspec.ScopeReplica,
				IfLost: test.ifLost}}
			m.update("x")
			m.report(true, 1, 2, 3)
			test.fault(m)
			plan := planEmptyReplica(m.s)
			if len(plan) != min(1, len(test.to)) || test.to != "" && plan[0].Command.(fsm.MoveVolume).To != test.to {
				t.Fatalf("plan = %+v, want a new volume on %q", plan, test.to)
			}
			if test.to == "" {
				return
			}
			m.commit(plan)
			m.commit(planHealth(m.s, nil, m.now, 0))
			m.disks[m.dir(test.to, "db.2")] = m.written["db.2"] // it copies from the others
			m.nodes = append(m.nodes, "d")
			m.until("it runs again", func() bool { return m.nodeOf(2) == test.to && m.whole() })
			if history := m.s.VolumeHistory(m.spec, 2, func(string) bool { return false }); history != "lost" {
				t.Errorf("history = %q, want lost", history)
			}
		})
	}
}
