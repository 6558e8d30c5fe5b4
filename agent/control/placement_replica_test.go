package control

import (
	"slices"
	"strings"
	"testing"

	"orch/agent/control/health"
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

// upgradedReplicas runs more replicas than the three nodes take from level 14 on.
func upgradedReplicas(t *testing.T, replicas int) (*volumeModel, appspec.Spec) {
	spec := dataSpec("db", appspec.ScopeReplica, replicas, "db")
	m := newVolumeModel(t, false)
	m.lowerLevel(appspec.ComposeLevel)
	m.tryApply(fsm.PutService{Spec: spec})
	m.runUntil("it runs", m.settled)
	m.run(20)
	m.tryApply(fsm.SetLevel{Level: fsm.BackupLevel, Seen: m.s.Applied})
	return m, spec
}

func TestReplicasThatShareANodeSurviveCrashesAndUpdates(t *testing.T) {
	m, spec := upgradedReplicas(t, 5)
	for _, row := range m.s.Containers {
		m.tryApply(fsm.Observe{Node: row.Node, Service: "db", Number: row.Number, Generation: row.Generation, Phase: fsm.Stopped})
	}
	m.runUntil("all five are restarted", m.settled)
	spec.Image = "y"
	m.tryApply(fsm.PutService{Spec: spec})
	m.runUntil("all five are updated", func() bool {
		return m.settled() && !slices.ContainsFunc(m.s.Containers, func(row fsm.Container) bool { return row.Image != "y" })
	})
}

func TestDrainThatCannotFinishStopsNoReplica(t *testing.T) {
	m, _ := upgradedReplicas(t, 6)
	m.drain("a", false)
	m.run(60)
	if countHealthy(m.s.Containers) != 6 || !m.upcomingContains("cannot move: every eligible node has a replica of db already") {
		t.Errorf("want six replicas, and status to say that two cannot move\n%s", m.dump())
	}
}

func TestOneOfTwoReplicasStartsOnANodeWithRoomForOne(t *testing.T) {
	m, spec := upgradedReplicas(t, 6)
	spec.Scale.PerNode = 1
	m.tryApply(fsm.PutService{Spec: spec})
	m.tryApply(fsm.StopService{Service: "db", Stopped: true})
	m.runUntil("it has stopped", func() bool { return len(m.s.Containers) == 0 })
	m.tryApply(fsm.StopService{Service: "db"})
	if m.run(30); len(m.s.Containers) != 3 {
		t.Errorf("want one replica on each node\n%s", m.dump())
	}
}

func TestStoppedReplicaGetsTheNewNodeFirst(t *testing.T) {
	m := newReplicaModel(t, false)
	m.drain("b", false)
	m.wait(10)
	m.drain("a", false)
	m.nodes = append(m.nodes, "d")
	m.join("d")
	m.until("db/2 runs on d, and a is empty", func() bool {
		return m.nodeOf(2) == "d" && slices.Equal(m.working(), []int{2, 3}) && len(m.s.RowsOn("a")) == 0
	})
}

// newBeginModel runs replicas that have data and if_lost: begin.
func newBeginModel(t *testing.T, spareNodes ...string) *replicaModel {
	m := newReplicaModel(t, false, spareNodes...)
	m.spec.Volumes = []appspec.Volume{{Name: "db", Target: "/db", Scope: appspec.ScopeReplica,
		IfLost: appspec.IfLostBegin}}
	m.update("x")
	m.report(true, 1, 2, 3)
	return m
}

func TestDrainLeavesTheSpareNodeToALostReplica(t *testing.T) {
	m := newBeginModel(t, "d")
	m.setStatus("c", fsm.NodeLeft)
	m.drain("a", false)
	m.wantUpcoming("replicas stop one at a time, and db/3 is on node c (left)")
	if plan := planMoves(m.s, m.now); len(plan) != 1 || plan[0].Command.(fsm.MoveVolume).Key != "db.3" {
		t.Errorf("plan = %+v, want only db.3 to go to d", plan)
	}
}

func TestReplicaDoesNotBeginEmptyIfTheOthersAreEmpty(t *testing.T) {
	m := newBeginModel(t)
	for _, key := range []string{"db.2", "db.3"} {
		r, _ := m.s.Volume(key)
		m.tryApply(fsm.ReportVolumes{Node: r.Node, Seen: m.s.Applied, Directories: []fsm.FoundDirectory{{Key: key, Epoch: r.Epoch, Empty: true}}})
	}
	m.report(false, 1)
	m.wantUpcoming("waiting: no other replica has data")
}

func TestDrainAvoidsTheNodeOfAScaledDownReplica(t *testing.T) {
	m := newReplicaModel(t, false, "d")
	scale := func(replicas int) {
		m.spec.Scale.Min, m.spec.Scale.Max = replicas, replicas
		m.update("x")
		m.until("it is scaled", func() bool { return len(m.s.Containers) == replicas && m.whole() })
	}
	scale(2)
	m.drain("b", false)
	m.until("db/2 has moved", func() bool { return m.nodeOf(2) != "b" && m.whole() })
	scale(3)
	m.wantOnePerNode()
}

func TestStartFailureNamesHealthPort(t *testing.T) {
	s := appspec.Spec{Name: "db", Image: "x", Protocol: appspec.TCP, Health: appspec.Health{Port: 8008}}.WithDefaults()
	const want = "TCP connection: refused; does it listen on health.port 8008?"
	if got := startFailureReason(fsm.Container{}, s, health.History{Reason: "refused"}); got != want {
		t.Errorf("reason = %q, want %q", got, want)
	}
}

func TestLeavingNodeGetsNoSecondReplica(t *testing.T) {
	m := newReplicaModel(t, true)
	m.drain("a", false)
	m.wait(10)
	m.setStatus("b", fsm.NodeDraining)
	m.wait(10)
	m.wantOnePerNode()
}
