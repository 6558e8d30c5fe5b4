package control

import (
	"strings"
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// runWithImageData runs a service until it has settled. If written is set, its rows then have data in /store.
func runWithImageData(t *testing.T, spec appspec.Spec, written bool) *volumeModel {
	w := newVolumeModel(t, false, spec)
	w.runUntil("it runs", w.settled)
	if written {
		w.reportImageData()
	}
	return w
}

func (m *volumeModel) reportImageData() {
	for _, row := range m.s.Containers {
		m.tryApply(fsm.ReportImageData{Node: row.Node, Service: row.Service, Number: row.Number, Created: row.Created,
			Path: "/store"})
	}
}

func TestDrainLeavesImageDataOnlyWhenAbandoned(t *testing.T) {
	for name, spec := range map[string]appspec.Spec{
		"one container":   dataSpec("db", "", 1),
		"replicas":        dataSpec("db", "", 3),
		"beside a volume": dataSpec("db", appspec.ScopeCluster, 1, "config"),
	} {
		t.Run(name, func(t *testing.T) {
			w := runWithImageData(t, spec, true)
			w.drain("a", false)
			w.run(600)
			if len(w.s.RowsOn("a")) != 1 || !w.upcomingContains("VOLUME of the image: db/1 (/store)") {
				t.Fatalf("want db/1 to stay on a, and status to say why\n%s", w.dump())
			}

			w.drain("a", true)
			w.runUntil("a is empty", w.settled)
		})
	}
}

func TestUnwrittenImageVolumeHoldsUpNoDrain(t *testing.T) {
	w := runWithImageData(t, dataSpec("db", "", 1), false)
	w.drain("a", false)
	w.runUntil("a is empty", w.settled)
}

func TestUpdateStartsNoContainerWithoutTheImageData(t *testing.T) {
	for name, c := range map[string]struct {
		written     bool
		order       string
		wantStandIn bool
	}{
		"written":           {true, "", false},
		"not written":       {false, "", true},
		"asked start-first": {true, appspec.StartFirst, true},
	} {
		t.Run(name, func(t *testing.T) {
			spec := dataSpec("db", "", 1)
			spec.Rollout.Order = c.order
			w := runWithImageData(t, spec, c.written)

			spec.Image = "y"
			w.tryApply(fsm.PutService{Spec: spec})
			hadStandIn := false
			w.runUntil("it is updated", func() bool {
				hadStandIn = hadStandIn || len(w.s.Containers) > 1
				return w.settled()
			})

			row := w.s.Containers[0]
			if hadStandIn != c.wantStandIn || row.Number != 1 || row.Node != "a" || row.HasImageData() != c.written {
				t.Errorf("had a stand-in = %t, want %t, and db/1 still on a\n%s", hadStandIn, c.wantStandIn, w.dump())
			}
		})
	}
}

func TestRebalancingMovesNoImageData(t *testing.T) {
	for _, written := range []bool{true, false} {
		spec := dataSpec("db", "", 3)
		spec.Rollout.Order = appspec.StartFirst
		w := runWithImageData(t, spec, false)
		w.drain("b", false)
		w.runUntil("b is empty", w.settled)
		if written {
			w.reportImageData()
		}

		w.tryApply(fsm.DrainNode{ID: "b"})
		w.run(600)
		if moved := len(w.s.RowsOn("b")) > 0; moved == written {
			t.Errorf("with data = %t: a container moved = %t\n%s", written, moved, w.dump())
		}
	}
}

func TestRebootPausesAContainerWithImageData(t *testing.T) {
	w := runWithImageData(t, dataSpec("db", "", 1), true)
	w.drain("a", false)
	step := previewRows(w.s, "a", w.now)
	if len(step.Moves) > 0 || len(step.Pauses) != 1 || !strings.Contains(step.Pauses[0], "VOLUME /store stays") {
		t.Errorf("step = %+v, want db to pause with its data", step)
	}
}

func TestContainerWithImageDataStaysWhileItsMachineBoots(t *testing.T) {
	m := newRebootModel(t, dataSpec("db", "", 1))
	m.reportImageData()
	m.bootTime = 5 * time.Minute

	m.begin("a")
	m.reach(fsm.RebootFinished, "")
	if row := m.s.Containers[0]; !m.settled() || row.Node != "a" || !row.HasImageData() {
		t.Errorf("want db/1 to run on a with its data\n%s", m.dump())
	}
}

func TestUpdateThatCannotRunLeavesNoImageData(t *testing.T) {
	good := dataSpec("db", "", 1)
	w := runWithImageData(t, good, true)

	broken := good
	broken.Command = []string{"/misspelled"}
	w.tryApply(fsm.PutService{Spec: broken})
	brokenBuild := w.s.Services[0].Newest().Build

	failures := 0
	for range 60 {
		row := w.s.Containers[0]
		if row.Build == brokenBuild && row.Observed == fsm.Pending {
			failures++
			w.tryApply(fsm.Observe{Node: row.Node, Service: "db", Number: 1, Generation: row.Generation,
				Phase: fsm.Stopped, Code: fsm.CauseCannotRun, Reason: fsm.ReasonCannotRun + row.Node + ": no such file"})
		}
		w.step()
	}

	w.tryApply(fsm.PutService{Spec: good})
	w.runUntil("the good version is back", w.settled)
	if row := w.s.Containers[0]; failures == 0 || row.Node != "a" || !row.HasImageData() {
		t.Errorf("after %d failed starts, want db/1 on a with its data\n%s", failures, w.dump())
	}
}

func TestContainerWithImageDataIsRepairedElsewhereIfItsNodeIsLost(t *testing.T) {
	w := runWithImageData(t, dataSpec("db", "", 1), true)
	w.setStatus("a", fsm.NodeDead)
	w.runUntil("it runs on another node", func() bool { return w.settled() && len(w.s.RowsOn("a")) == 0 })
}

// stopWithImageData stops a service whose container has data on node a.
func stopWithImageData(t *testing.T) *volumeModel {
	w := runWithImageData(t, dataSpec("db", "", 1), true)
	w.tryApply(fsm.StopService{Service: "db", Stopped: true})
	w.runUntil("it is stopped", func() bool { return len(w.s.Containers) == 0 })
	return w
}

func TestStoppedServiceStartsWithItsImageData(t *testing.T) {
	for name, whileStopped := range map[string]func(*volumeModel){
		"unchanged": func(*volumeModel) {},
		"updated": func(w *volumeModel) {
			spec := dataSpec("db", "", 1)
			spec.Image = "y"
			w.tryApply(fsm.PutService{Spec: spec})
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := stopWithImageData(t)
			w.drain("a", false)
			whileStopped(w)
			w.run(10)

			n, _ := w.s.Node("a")
			if !nodeInUse(w.s, n) || !w.upcomingContains("VOLUME of the image: db/1 (/store, stopped") {
				t.Errorf("want the drain to wait, and status to say why\n%s", w.dump())
			}

			w.tryApply(fsm.StopService{Service: "db"})
			for range 60 {
				w.step()
				if rows := w.s.Containers; len(rows) != 1 || rows[0].Node != "a" || !rows[0].HasImageData() {
					t.Fatalf("want only db/1, on a with its data\n%s", w.dump())
				}
			}
		})
	}
}

func TestVolumeOfAStoppedServiceStaysWithItsImageData(t *testing.T) {
	w := runWithImageData(t, dataSpec("db", appspec.ScopeCluster, 1, "config"), true)
	w.tryApply(fsm.StopService{Service: "db", Stopped: true})
	w.runUntil("it is stopped", func() bool { return len(w.s.Containers) == 0 })
	w.drain("a", false)
	w.run(60)

	w.tryApply(fsm.StopService{Service: "db"})
	w.run(60)
	if rows := w.s.Containers; len(rows) != 1 || rows[0].Node != "a" || !rows[0].HasImageData() {
		t.Errorf("want only db/1, on a with its data\n%s", w.dump())
	}
}

func TestImageDataOfAStoppedServicePinNoVolumeOnAnotherNode(t *testing.T) {
	v := &fsm.State{
		Nodes: []fsm.Node{{ID: "a"}, {ID: "b"}},
		Services: []fsm.Service{{
			Name: "db", Spec: dataSpec("db", appspec.ScopeCluster, 1, "config"), Stopped: true,
			KeptStopped: []fsm.StoppedContainer{{Number: 1, Node: "a", ImageData: "/store"}},
		}},
	}

	for node, want := range map[string]bool{"a": true, "b": false} {
		v.Volumes = []fsm.VolumeRecord{{Key: v.Services[0].Spec.Volumes[0].Key(1), Node: node}}
		if got := movesImageDataUser(v, v.Volumes[0]); got != want {
			t.Errorf("the volume on %s is pinned: %t, want %t", node, got, want)
		}
	}
}

func TestStoppedServiceLeavesImageDataThatIsGivenUp(t *testing.T) {
	for name, giveUp := range map[string]func(*volumeModel){
		"abandoned": func(w *volumeModel) { w.drain("a", true) },
		"lost":      func(w *volumeModel) { w.setStatus("a", fsm.NodeDead) },
	} {
		t.Run(name, func(t *testing.T) {
			w := stopWithImageData(t)
			giveUp(w)
			if n, _ := w.s.Node("a"); nodeInUse(w.s, n) {
				t.Errorf("a is still in use\n%s", w.dump())
			}

			w.tryApply(fsm.StopService{Service: "db"})
			w.runUntil("it runs elsewhere", func() bool { return w.settled() && len(w.s.RowsOn("a")) == 0 })
		})
	}
}

func TestStoppedServiceWithoutImageDataHoldsUpNoDrain(t *testing.T) {
	w := runWithImageData(t, dataSpec("db", "", 1), false)
	w.tryApply(fsm.StopService{Service: "db", Stopped: true})
	w.runUntil("it is stopped", func() bool { return len(w.s.Containers) == 0 })

	w.drain("a", false)
	if n, _ := w.s.Node("a"); nodeInUse(w.s, n) || len(w.s.Services[0].KeptStopped) > 0 {
		t.Errorf("want a to be free, and nothing remembered\n%s", w.dump())
	}
}

func TestStartDuringAStopWaitsForTheImageData(t *testing.T) {
	w := runWithImageData(t, dataSpec("db", "", 1), true)
	w.tryApply(fsm.StopService{Service: "db", Stopped: true})
	w.tryApply(fsm.Drain{Row: w.s.Containers[0].Row(), Deadline: w.now + 5000})
	w.tryApply(fsm.StopService{Service: "db"})
	w.run(60)

	if rows := w.s.Containers; len(rows) != 1 || rows[0].Number != 1 || !rows[0].HasImageData() {
		t.Errorf("want db/1 with its data\n%s", w.dump())
	}
}
