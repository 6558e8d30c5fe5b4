package fsm

import (
	"testing"

	"orch/fsm/appspec"
)

// lastEvent returns the newest event.
func lastEvent(s *State) Event { return s.Events[len(s.Events)-1] }

func TestRelaunchResetsGenerationState(t *testing.T) {
	s := twoNodeCluster(t)
	began := actsRow(t, s, 1).Began
	s = mustApply(t, s, PutService{Spec: appspec.Spec{Name: "acts", Image: "acts:2"}.WithDefaults()})
	s = mustApply(t, s, Observe{Node: "n1", Service: "acts", Number: 1, Generation: 1, Phase: Running, LocalAddr: "172.17.0.2:8000"})
	s = mustApply(t, s, SetStatus{Row: actsRow(t, s, 1).Row(), Status: true})
	s = mustApply(t, s, BackOff{Row: actsRow(t, s, 1).Row(), RetryAt: s.Stamp + 5000, Failures: 1, Reason: "next try in 5s"})
	if r := actsRow(t, s, 1); r.Status || r.Since != s.Stamp || r.RetryAt == 0 || r.Failures != 1 {
		t.Errorf("a healthy row in a back-off: %+v", r)
	}
	s = mustApply(t, s, Observe{Node: "n1", Service: "acts", Number: 1, Generation: 1, Phase: Stopped, LocalAddr: "172.17.0.2:8000", PortTaken: true, Reason: "port 8000 is taken"})
	if r := actsRow(t, s, 1); !r.PortTaken || r.Image != "acts:1" || !r.Proven {
		t.Errorf("before its relaunch: %+v", r)
	}
	s = mustApply(t, s, Relaunch{Row: actsRow(t, s, 1).Row(), Node: "n1", Port: 8007, Reason: "port 8000 is taken"})
	want := Container{
		Service: "acts", Number: 1, Generation: 2, Node: "n1", Port: 8007, Desired: Running, Observed: Pending,
		Build: 1, Began: began, Proven: true, Image: "acts:1", Reason: "port 8000 is taken", Since: s.Stamp, Created: actsRow(t, s, 1).Created, Index: s.Applied,
	}
	if r := actsRow(t, s, 1); r != want {
		t.Errorf("after its relaunch\n%+v, want\n%+v", r, want)
	}
}

// A container that starts while its relaunch is backing off is treated like any new one.
func TestStartEndsBackOff(t *testing.T) {
	s := mustApply(t, twoNodeCluster(t), Place{Service: "acts", Number: 3, Node: "n1", Port: 8002})
	s = mustApply(t, s, BackOff{Row: actsRow(t, s, 3).Row(), RetryAt: s.Stamp + 60_000, Failures: 3, Reason: "node n1 has not started it within 1m15s"})
	s = mustApply(t, s, Observe{Node: "n1", Service: "acts", Number: 3, Generation: 1, Phase: Running})
	if r := actsRow(t, s, 3); r.RetryAt != 0 || r.Since != s.Stamp || r.Failures != 3 {
		t.Errorf("row = %+v, want no back-off, Since updated and 3 failures", r)
	}
}

// Observe keeps the current reason unless it has a new one, and reports a death only once.
func TestObserve(t *testing.T) {
	s := twoNodeCluster(t)
	s = mustApply(t, s, SetStatus{Row: actsRow(t, s, 1).Row(), Reason: "no answer yet"})
	observe := func(p Phase, addr, reason string) {
		s = mustApply(t, s, Observe{Node: "n1", Service: "acts", Number: 1, Generation: 1, Created: actsRow(t, s, 1).Created, Phase: p, LocalAddr: addr, Reason: reason})
	}
	observe(Running, "172.17.0.2:8000", "")
	if r := actsRow(t, s, 1); r.Reason != "no answer yet" || r.LocalAddr != "172.17.0.2:8000" {
		t.Errorf("observed without a reason: %+v", r)
	}
	observe(Stopped, "", "exit code 137")
	died := len(s.Events)
	if e := lastEvent(s); e.Kind != "died" || e.Reason != "exit code 137" {
		t.Errorf("last event = %+v, want died with the exit code", e)
	}
	observe(Stopped, "", "exit code 137, out of memory")
	if r := actsRow(t, s, 1); r.Reason != "exit code 137, out of memory" || len(s.Events) != died {
		t.Errorf("after a second report of the same exit: %+v, %d events after %d", r, len(s.Events), died)
	}
}

// A drained row that has already exited is removed as soon as it is told to stop. A running one
// stays out of rotation until it exits.
func TestDrainedRowIsRemovedOnceStopped(t *testing.T) {
	s := twoNodeCluster(t)
	s = mustApply(t, s, SetStatus{Row: actsRow(t, s, 1).Row(), Status: true})
	s = mustApply(t, s, Drain{Row: actsRow(t, s, 1).Row(), Deadline: 77, Reason: "fewer requests"})
	if r := actsRow(t, s, 1); r.DrainDeadline != 77 || r.Phase() != Draining || !r.Status || s.InRotation(r) {
		t.Errorf("while it drains: %+v", r)
	}
	s = mustApply(t, s, Stop{Row: actsRow(t, s, 1).Row()})
	if r := actsRow(t, s, 1); r.Status || r.Desired != Stopped || r.Phase() != Draining {
		t.Errorf("after Stop: %+v", r)
	}
	s = mustApply(t, s, Observe{Node: "n2", Service: "acts", Number: 2, Generation: 1, Phase: Stopped, Reason: "exit code 1"})
	s = mustApply(t, s, Drain{Row: actsRow(t, s, 2).Row()})
	if r := actsRow(t, s, 2); r.Phase() != Stopped {
		t.Errorf("phase = %s, want stopped for a row that was drained after it exited", r.Phase())
	}
	s = mustApply(t, s, Stop{Row: actsRow(t, s, 2).Row()})
	if _, exists := s.Container("acts", 2); exists || lastEvent(s).Kind != "stopped" {
		t.Errorf("stopping an exited row: exists = %v, last event = %+v", exists, lastEvent(s))
	}
}

// Applying a service that is being deleted keeps it, even with the same spec. Its manual replica
// count is clamped to the new limits.
func TestApplyCancelsDeletion(t *testing.T) {
	s := mustApply(t, twoNodeCluster(t), ManualScale{Service: "acts", Count: 9})
	sv, _ := s.Service("acts")
	spec := sv.Spec
	s = mustApply(t, s, RemoveService{Name: "acts"})
	s = mustApply(t, s, PutService{Spec: spec})
	if sv, _ = s.Service("acts"); sv.Removing || sv.Manual != 9 {
		t.Errorf("service = %+v, want it kept with 9 replicas", sv)
	}
	spec.Scale.Max = 4
	stale := PutService{Spec: spec, Seen: sv.Index - 1}
	if _, _, err := Apply(s, s.Applied+1, 1, s.Stamp, stale); err == nil {
		t.Error("a stale spec was accepted")
	}
	s = mustApply(t, s, PutService{Spec: spec, Seen: sv.Index})
	if sv, _ = s.Service("acts"); sv.Manual != 4 {
		t.Errorf("replicas = %d, want the new maximum of 4", sv.Manual)
	}
}

// Turn t goes to the (t mod n)-th row in rotation, by number. Rows on a node that has left are out
// of rotation, but those on a dead node are not.
func TestTurnRow(t *testing.T) {
	s := twoNodeCluster(t)
	if _, ok := s.TurnRow("acts"); ok {
		t.Error("a turn for a row that is not healthy")
	}
	for n := 1; n <= 2; n++ {
		s = mustApply(t, s, SetStatus{Row: actsRow(t, s, n).Row(), Status: true})
	}
	for i, want := range []int{1, 2, 1, 2} {
		if got, ok := s.TurnRow("acts"); !ok || got.Number != want {
			t.Errorf("turn %d goes to %d, want %d", i, got.Number, want)
		}
		s = mustApply(t, s, TakeTurns{Service: "acts", Node: "n1", Epoch: 1, Seq: uint64(i + 1), Count: 1})
	}
	for status, want := range map[NodeStatus]int{NodeDead: 2, NodeSuspect: 2, NodeDraining: 2, NodeLeft: 1} {
		n, _ := s.Node("n2")
		if next := mustApply(t, s, SetNodeStatus{ID: "n2", Seen: n.Index, Status: status}); len(next.Rotation("acts")) != want {
			t.Errorf("with n2 %s the rotation is %+v, want %d", status, next.Rotation("acts"), want)
		}
	}
}

func TestExpectsContainer(t *testing.T) {
	const now = 1_000_000
	type world struct {
		*State
		sv  *Service
		row *Container
	}
	// The row has just been renewed, and its container is starting.
	update := func(w world) {
		w.sv.Revisions = append(w.sv.Revisions, Revision{Number: 2, Build: 2, Spec: w.sv.Spec, Outcome: Rolling})
		w.row.Build = 2
	}
	firstStart := func(w world) { w.sv.Revisions[0].Outcome = Rolling }
	serving := func(w world) { w.row.Status, w.row.Proven, w.row.WasHealthy = true, true, true }
	paused := func(w world) { w.row.Proven, w.row.Paused, w.row.Desired = true, true, Stopped }
	noRows := func(w world) { w.Containers = nil }
	// An update has removed the row, because its volume is on another node.
	displaced := func(w world) {
		w.sv.Spec.Volumes = []appspec.Volume{{Name: "data", Target: "/data", Scope: appspec.ScopeCluster}}
		w.Nodes = append(w.Nodes, Node{ID: "n2", Status: NodeAlive})
		w.Volumes = []VolumeRecord{{Key: "data", Node: "n2", State: VolumeReady}}
		update(w)
		noRows(w)
	}
	preview := func(w world) { w.Projects = []Project{{Name: "p", Preview: Preview{Parent: "shop"}}} }
	unready := func(w world) {
		serving(w)
		w.sv.Revisions[0].Spec.Ready = &appspec.Probe{Path: "/"}
		w.sv.Spec.Ready = &appspec.Probe{Path: "/"}
	}
	for name, c := range map[string]struct {
		want bool
		edit func(world)
	}{
		"replaced":                {true, func(world) {}},
		"serving":                 {false, serving},
		"draining for an update":  {true, func(w world) { serving(w); w.row.Desired, w.row.NextNode = Draining, "n1" }},
		"first start":             {false, firstStart},
		"first start is replaced": {false, func(w world) { firstStart(w); w.row.Desired, w.row.NextNode = Draining, "n1" }},
		"first start has no rows": {false, func(w world) { firstStart(w); noRows(w); preview(w) }},
		"exited once":             {true, func(w world) { w.row.Failures = 1 }},
		"crash loop":              {false, func(w world) { w.row.Failures = 3 }},
		"never healthy":           {false, func(w world) { w.Stamp += 600_000 }},
		"update will roll back":   {true, func(w world) { update(w); w.row.Failures = 5 }},
		"update has failed":       {false, func(w world) { update(w); w.row.Failures, w.sv.Revisions[1].Outcome = 5, Failed }},
		"rollback crashes too":    {false, func(w world) { update(w); w.row.Failures, w.row.Build, w.sv.Revisions[1].Build = 5, 1, 1 }},
		"exited":                  {false, func(w world) { w.row.Proven, w.row.Observed = true, Stopped }},
		"relaunched":              {false, func(w world) { w.row.Proven, w.row.Failures, w.row.Restarts = true, 1, Restarts{Count: 1, At: now} }},
		"unhealthy":               {false, func(w world) { serving(w); w.row.Status = false }},
		"node is dead":            {false, func(w world) { w.Nodes[0].Status = NodeDead }},
		"paused for a volume":     {true, paused},
		"paused for a reboot":     {false, func(w world) { paused(w); w.Nodes[0].Rebooting = true }},
		"resumed":                 {true, func(w world) { w.row.Proven = true }},
		"resumed after a crash":   {true, func(w world) { w.row.Proven, w.row.Failures, w.row.Restarts = true, 1, Restarts{Count: 1, At: 5} }},
		"not ready yet":           {true, unready},
		"no longer ready":         {false, func(w world) { unready(w); w.Events = []Event{{At: now, Kind: "unready", Service: "web", Number: 1}} }},
		"another is unready": {false, func(w world) {
			unready(w)
			other := *w.row
			other.Number = 2
			w.Containers, w.Events = append(w.Containers, other), []Event{{At: now, Kind: "unready", Service: "web", Number: 2}}
		}},
		"stopped by hand":          {false, func(w world) { w.sv.Stopped = true }},
		"started by hand":          {true, func(w world) { noRows(w); w.sv.LastNodes = []string{"n1"} }},
		"cannot be placed":         {false, noRows},
		"update cannot be placed":  {false, func(w world) { update(w); noRows(w) }},
		"follows its volume":       {true, displaced},
		"volume is missing":        {false, func(w world) { displaced(w); w.Volumes[0].Missing = true }},
		"volume is on a dead node": {false, func(w world) { displaced(w); w.Nodes[1].Status = NodeDead }},
		"has failed to follow it":  {false, func(w world) { displaced(w); w.sv.Revisions[1].Outcome = Failed }},
		"asleep":                   {true, func(w world) { noRows(w); w.sv.Stopped, w.sv.Asleep = true, true }},
		"asleep and removed":       {false, func(w world) { w.sv.Stopped, w.sv.Asleep, w.sv.Removing = true, true, true }},
		"woken":                    {true, func(w world) { noRows(w); preview(w) }},
		"woken while still ending": {true, func(w world) { preview(w); w.row.Desired = Draining }},
	} {
		spec := appspec.Spec{Name: "web", Project: "p"}.WithDefaults()
		s := &State{Level: NewestLevel, Stamp: now, Nodes: []Node{{ID: "n1", Status: NodeAlive}},
			Services:   []Service{{Name: "web", Spec: spec, Revisions: []Revision{{Number: 1, Build: 1, Spec: spec, Outcome: Good, Ended: 1}}}},
			Containers: []Container{{Service: "web", Number: 1, Generation: 2, Node: "n1", Build: 1, Desired: Running, Observed: Running, Began: now - 1}},
		}
		if c.edit(world{s, &s.Services[0], &s.Containers[0]}); s.ExpectsContainer(s.Services[0]) != c.want {
			t.Errorf("%s: want %t", name, c.want)
		}
	}
}
