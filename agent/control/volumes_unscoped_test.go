package control

import (
	"slices"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

// releasedSpec is what an earlier release stored for a spec file with a volume and no scale
// section.
func releasedSpec(name string) appspec.Spec {
	spec := dataSpec(name, "", 1, "data")
	spec.Scale.Max = 10
	return spec
}

func (m *volumeModel) reportData(nodes ...string) {
	for _, id := range dataNodes {
		report := fsm.ReportVolumes{Node: id, Seen: m.s.Applied}
		if slices.Contains(nodes, id) {
			report.Directories = []fsm.FoundDirectory{{Key: "data"}}
		}
		m.tryApply(report)
	}
}

func TestServiceWithoutScopeReturnsToItsData(t *testing.T) {
	for name, c := range map[string]struct {
		away, back fsm.Command
		dataOn     []string
	}{
		"stop, with an old directory elsewhere": {fsm.StopService{Service: "db", Stopped: true}, fsm.StopService{Service: "db"}, []string{"a", "b"}},
		"delete":                                {fsm.RemoveService{Name: "db"}, fsm.PutService{Spec: releasedSpec("db")}, []string{"b"}},
	} {
		w := newVolumeModel(t, false, dataSpec("app", "", 1), releasedSpec("db"))
		w.runUntil("both run", func() bool { return w.settled() && w.s.Rows("db")[0].Node == "b" })
		w.reportData(c.dataOn...)
		w.tryApply(fsm.RemoveService{Name: "app"}) // so that another node is the emptiest
		w.tryApply(c.away)
		w.run(5)
		w.setStatus("b", fsm.NodeDead)
		w.tryApply(c.back)
		if w.run(5); len(w.s.Containers) > 0 || !w.upcomingContains("node b is down and has the data") {
			t.Fatalf("%s: want it to wait for b, and status to say why\n%s", name, w.dump())
		}
		w.setStatus("b", fsm.NodeAlive)
		if w.runUntil("it runs again", w.settled); w.s.Containers[0].Node != "b" {
			t.Errorf("%s: it runs on %s, want b", name, w.s.Containers[0].Node)
		}
	}
}

func TestStoppedServiceKeepsItsOwnDirectory(t *testing.T) {
	w := newVolumeModel(t, false)
	w.lowerLevel(fsm.VolumeLevel - 1)
	w.tryApply(fsm.PutService{Spec: dataSpec("one", "", 1, "data")})
	w.tryApply(fsm.PutService{Spec: dataSpec("two", "", 1, "data")})
	w.runUntil("both run", w.settled)
	w.tryApply(fsm.SetLevel{Level: fsm.VolumeLevel, Seen: w.s.Applied})
	w.reportData("a", "b")
	w.tryApply(fsm.StopService{Service: "two", Stopped: true})
	w.run(5)
	w.reportData("a", "b")
	if n, _ := w.s.Node("b"); !nodeInUse(w.s, n) {
		t.Error("node b may leave with the data of the stopped service")
	}
	w.tryApply(fsm.StopService{Service: "two"})
	if w.runUntil("both run again", w.settled); w.s.Rows("two")[0].Node != "b" || len(w.s.Volumes) > 0 {
		t.Errorf("want each service on its own directory\n%s", w.dump())
	}
}

func TestDrainOfAllDataNodesKeepsContainersInPlace(t *testing.T) {
	w := newVolumeModel(t, false, dataSpec("db", "", 2, "data"))
	w.runUntil("it runs", w.settled)
	w.drain("a", false)
	w.drain("b", false)
	if w.run(60); len(w.s.RowsOn("c")) > 0 {
		t.Errorf("want the containers kept in place\n%s", w.dump())
	}
}

func TestStalledMoveTargetDoesNotKeepServiceDown(t *testing.T) {
	w := newVolumeModel(t, false, dataSpec("db", appspec.ScopeCluster, 1, "db"))
	w.runUntil("it runs", w.settled)
	w.tryApply(fsm.MoveVolume{Key: "db", Seen: w.s.Applied, To: "b"})
	id := w.s.Volumes[0].Move.ID
	w.tryApply(fsm.ReportMove{ID: id, Node: "b", Copied: true})
	w.tryApply(fsm.FreezeMove{ID: id})
	w.tryApply(fsm.Observe{Node: "a", Service: "db", Number: 1, Generation: 1, Phase: fsm.Stopped})
	for range 5 {
		w.now += finalStallTimeout.Milliseconds() / 2
		if plan := planMoves(w.s, w.now); len(plan) > 0 {
			t.Fatalf("plan = %+v, want none while the target reports progress", plan)
		}
		w.tryApply(fsm.ReportMove{ID: id, Node: "b", Bytes: w.now})
	}
	abortPlan := planMoves(w.s, w.now+finalStallTimeout.Milliseconds())
	if len(abortPlan) != 1 {
		t.Fatalf("plan = %+v, want an abort", abortPlan)
	}
	frozen := w.s
	for _, end := range []fsm.Command{abortPlan[0].Command, fsm.MoveVolume{Key: "db", To: "a"}} {
		w.s = frozen
		if w.tryApply(end); w.s.Containers[0].Desired != fsm.Running || w.s.Containers[0].Node != "a" {
			t.Errorf("after %T: row = %+v, want it to start again on a", end, w.s.Containers[0])
		}
	}
}

func TestStoppedServicePrefersItsFormerNode(t *testing.T) {
	w := newVolumeModel(t, false, dataSpec("app", "", 1), dataSpec("web", "", 1))
	w.runUntil("both run", func() bool { return w.settled() && w.s.Rows("web")[0].Node == "b" })
	w.tryApply(fsm.RemoveService{Name: "app"})
	for _, want := range []string{"b", "a"} {
		w.tryApply(fsm.StopService{Service: "web", Stopped: true})
		w.run(5)
		w.tryApply(fsm.StopService{Service: "web"})
		if w.runUntil("it runs again", w.settled); w.s.Containers[0].Node != want {
			t.Errorf("it runs on %s, want %s", w.s.Containers[0].Node, want)
		}
		w.tryApply(fsm.StopService{Service: "web", Stopped: true})
		w.run(5)
		w.setStatus("b", fsm.NodeDead)
	}
}
