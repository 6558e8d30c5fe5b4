package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"orch/fsm/appspec"
)

func threeNodes(t *testing.T, level int) *State {
	t.Helper()
	s := mustApply(t, &State{}, InitCluster{ClusterID: "c1", Level: level})
	for _, id := range []string{"n1", "n2", "n3"} {
		s = mustApply(t, s, PutNode{Node: Node{ID: id, RaftAddr: "raft-" + id, APIAddr: "api-" + id}})
	}
	return s
}

func withVolume(service string, maxContainers int, v appspec.Volume) PutService {
	v.Name, v.Target = "data", "/data"
	return PutService{Spec: appspec.Spec{Name: service, Image: "db:1", Private: true, Scale: appspec.Scale{Max: maxContainers}, Volumes: []appspec.Volume{v}}.WithDefaults()}
}

func runOn(t *testing.T, s *State, service, node string) *State {
	t.Helper()
	number := len(s.Rows(service)) + 1
	s = mustApply(t, s, Place{Service: service, Number: number, Node: node, Port: 8000 + len(s.Containers)})
	return mustApply(t, s, Observe{Node: node, Service: service, Number: number, Generation: 1, Phase: Running})
}

func reportData(t *testing.T, s *State, node string, keys ...string) *State {
	t.Helper()
	report := ReportVolumes{Node: node, Seen: s.Applied}
	for _, key := range keys {
		r, _ := s.Volume(key)
		report.Directories = append(report.Directories, FoundDirectory{Key: key, Epoch: r.Epoch})
	}
	return mustApply(t, s, report)
}

func applyError(s *State, c Command) error {
	_, _, err := Apply(s, s.Applied+1, 1, s.Stamp, c)
	return err
}

func TestVolumeDeclarationsThatConflict(t *testing.T) {
	cluster, replica, node := appspec.Volume{Scope: appspec.ScopeCluster}, appspec.Volume{Scope: appspec.ScopeReplica}, appspec.Volume{Scope: appspec.ScopeNode}
	for name, c := range map[string]struct {
		first, second PutService
		want          string // empty: accepted
	}{
		"cluster and node":        {withVolume("a", 3, node), withVolume("b", 1, cluster), "scope: node in service a"},
		"node and cluster":        {withVolume("a", 1, cluster), withVolume("b", 3, node), "scope cluster in service a"},
		"begin and cluster":       {withVolume("a", 1, cluster), withVolume("b", 3, appspec.Volume{IfLost: appspec.IfLostBegin}), "if_lost: begin here"},
		"replica and cluster":     {withVolume("a", 1, cluster), withVolume("b", 3, replica), "only one of the services"},
		"cluster becomes replica": {withVolume("a", 1, cluster), withVolume("a", 3, replica), "cannot change"},
		"replica becomes cluster": {withVolume("a", 3, replica), withVolume("a", 1, cluster), "cannot change"},
		"scaling up without a scope": {withVolume("a", 1, appspec.Volume{}), withVolume("a", 3, appspec.Volume{}),
			"one writer"},
		"scaling up with a scope":     {withVolume("a", 1, appspec.Volume{}), withVolume("a", 3, cluster), ""},
		"cluster and several":         {withVolume("a", 3, appspec.Volume{}), withVolume("b", 1, cluster), "runs several containers"},
		"the only user says begin":    {withVolume("a", 1, appspec.Volume{}), withVolume("a", 1, appspec.Volume{IfLost: appspec.IfLostBegin}), ""},
		"two users without any scope": {withVolume("a", 3, appspec.Volume{}), withVolume("b", 3, appspec.Volume{}), ""},
	} {
		err := applyError(runOn(t, mustApply(t, threeNodes(t, VolumeLevel), c.first), "a", "n1"), c.second)
		if c.want == "" && err != nil || c.want != "" && (!errors.Is(err, ErrVolumeConflict) || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: error = %v, want %q", name, err, c.want)
		}
	}
}

func TestUpgradeAdoptsDirectories(t *testing.T) {
	s := runOn(t, mustApply(t, threeNodes(t, 10), withVolume("db", 1, appspec.Volume{})), "db", "n2")
	before := s.Containers[0]
	s = mustApply(t, s, SetLevel{Level: VolumeLevel, Seen: s.Applied})
	if r, _ := s.Volume("data"); r.Node != "n2" || r.State != VolumeExpected || s.Containers[0] != before {
		t.Fatalf("record = %+v, row = %+v; want data expected on n2 and the row unchanged", r, s.Containers[0])
	}

	// The directory of a service that was deleted before the upgrade is found again.
	old := withVolume("wiki", 1, appspec.Volume{Scope: appspec.ScopeCluster})
	old.Spec.Volumes[0].Name = "pages"
	s = reportData(t, mustApply(t, s, old), "n1")
	if err := applyError(s, Place{Service: "wiki", Number: 1, Node: "n1", Port: 8100}); !errors.Is(err, ErrVolumeConflict) {
		t.Errorf("placing before all nodes have reported: %v, want a refusal", err)
	}
	s = reportData(t, reportData(t, s, "n2", "data"), "n3", "pages")
	if r, _ := s.Volume("pages"); r.Node != "n3" || r.State != VolumeExpected {
		t.Errorf("record = %+v, want it expected on n3", r)
	}
}

func TestDataOnSeveralNodesIsNotChosenSilently(t *testing.T) {
	s := mustApply(t, threeNodes(t, VolumeLevel), withVolume("db", 10, appspec.Volume{}))
	s = reportData(t, runOn(t, s, "db", "n1"), "n3", "data")
	change := withVolume("db", 1, appspec.Volume{Scope: appspec.ScopeCluster})
	for _, change.DataFrom = range []string{"", "n2"} {
		if err := applyError(s, change); !errors.Is(err, ErrVolumeAmbiguous) || !strings.Contains(err.Error(), "n1, n3") {
			t.Errorf("data from %q: error = %v, want one that names n1 and n3", change.DataFrom, err)
		}
	}
	if err := applyError(s, withVolume("db", 1, appspec.Volume{})); !errors.Is(err, ErrVolumeAmbiguous) {
		t.Errorf("scale.max: 1 without a scope: error = %v, want ErrVolumeAmbiguous", err)
	}
	change.DataFrom = "n3"
	if r, _ := mustApply(t, s, change).Volume("data"); r.Node != "n3" {
		t.Errorf("record = %+v, want it on n3", r)
	}
}

func TestRollbackDoesNotChooseAmongDirectories(t *testing.T) {
	s := mustApply(t, threeNodes(t, VolumeLevel), withVolume("db", 10, appspec.Volume{Scope: appspec.ScopeCluster}))
	s = mustApply(t, runOn(t, s, "db", "n1"), withVolume("db", 10, appspec.Volume{Scope: appspec.ScopeNode}))
	back := RollBack{Service: "db", Left: 2, To: 1}
	if r, _ := mustApply(t, s, back).Volume("data"); r.Node != "n1" {
		t.Errorf("with one directory: record = %+v, want it on n1", r)
	}
	if err := applyError(reportData(t, s, "n3", "data"), back); !errors.Is(err, ErrVolumeAmbiguous) || !strings.Contains(err.Error(), "--revision 1") {
		t.Errorf("with two directories: error = %v, want a refusal that names the revision", err)
	}
}

func TestVolumeOutlivesItsServiceAndItsNode(t *testing.T) {
	put := withVolume("db", 1, appspec.Volume{Scope: appspec.ScopeCluster})
	s := reportData(t, runOn(t, mustApply(t, threeNodes(t, VolumeLevel), put), "db", "n1"), "n1", "data")
	if err := applyError(s, RemoveVolume{Key: "data"}); !errors.Is(err, ErrVolumeConflict) {
		t.Errorf("removing a volume in use: %v, want a refusal", err)
	}
	s = mustApply(t, s, RemoveService{Name: "db"})
	s = mustApply(t, s, Stop{Row: s.Containers[0].Row()})
	s = mustApply(t, s, Observe{Node: "n1", Service: "db", Number: 1, Generation: 1, Phase: Stopped})
	s = mustApply(t, mustApply(t, s, RemoveNode{ID: "n1"}), put)
	place := Place{Service: "db", Number: 1, Node: "n2", Port: 8000}
	if err := applyError(s, place); !errors.Is(err, ErrVolumeConflict) {
		t.Fatalf("placing away from the data: %v, want a refusal", err)
	}
	mustApply(t, mustApply(t, s, MoveVolume{Key: "data", Seen: s.Applied, To: "n2", Abandon: true}), place)
}

func TestRemovalWaitsForTheNode(t *testing.T) {
	s := reportData(t, threeNodes(t, VolumeLevel), "n1", "data")
	early := ReportVolumes{Node: "n1", Seen: s.Applied}
	s = mustApply(t, mustApply(t, s, RemoveVolume{Key: "data"}), early)
	if len(s.Directories) != 1 || s.Directories[0].Remove == 0 {
		t.Fatalf("directories = %+v, want the removal request to survive an earlier report", s.Directories)
	}
	if s = reportData(t, s, "n1"); len(s.Directories) != 0 {
		t.Errorf("directories = %+v, want none", s.Directories)
	}
}

func TestAbandoningMissingDataRestartsTheContainer(t *testing.T) {
	s := runOn(t, mustApply(t, threeNodes(t, VolumeLevel), withVolume("db", 1, appspec.Volume{Scope: appspec.ScopeCluster})), "db", "n1")
	s = reportData(t, reportData(t, s, "n1", "data"), "n1")
	s = mustApply(t, s, MoveVolume{Key: "data", Seen: s.Applied, To: "n1", Abandon: true})
	s = mustApply(t, s, Observe{Node: "n1", Service: "db", Number: 1, Generation: 1, Phase: Stopped})
	if row := s.Containers[0]; row.Generation != 2 || row.Desired != Running {
		t.Errorf("row = %+v, want a new container on the new directory", row)
	}
}

func TestRollbackKeepsTheScope(t *testing.T) {
	cluster, node := withVolume("db", 1, appspec.Volume{Scope: appspec.ScopeCluster}),
		withVolume("db", 3, appspec.Volume{Scope: appspec.ScopeNode})
	for _, puts := range [][2]PutService{{node, cluster}, {withVolume("db", 10, appspec.Volume{}), cluster},
		{cluster, node}} {
		s := mustApply(t, runOn(t, mustApply(t, threeNodes(t, VolumeLevel), puts[0]), "db", "n1"), puts[1])
		spec := mustApply(t, reportData(t, s, "n3", "data"), RollBack{Service: "db", Left: 2, To: 1, Failed: true}).Services[0].Spec
		if want := puts[1].Spec.Volumes[0].Scope; spec.Volumes[0].Scope != want || want == appspec.ScopeCluster && spec.Scale.Max != 1 {
			t.Errorf("back to %+v: volumes = %+v, scale.max = %d; want scope %s and no more writers", puts[0].Spec.Volumes, spec.Volumes, spec.Scale.Max, want)
		}
	}
}

func TestBeforeCommandOfARemovedNodeDoesNotBlockAnImport(t *testing.T) {
	s := mustApply(t, threeNodes(t, VolumeLevel), withVolume("db", 1, appspec.Volume{Scope: appspec.ScopeCluster}))
	s = mustApply(t, s, BeginTask{Service: "db", Build: 1, Node: "n1"})
	if s.VolumeImportable("data") == nil {
		t.Error("an import is allowed while the command runs")
	}
	if err := mustApply(t, s, RemoveNode{ID: "n1"}).VolumeImportable("data"); err != nil {
		t.Error(err)
	}
}

func TestBeforeCommandIsStoppedWhenItsVolumeIsAbandoned(t *testing.T) {
	for level, want := range map[int]bool{DeploymentLevel: true, IntegrityLevel: false} {
		s := mustApply(t, threeNodes(t, level), withVolume("db", 1, appspec.Volume{Scope: appspec.ScopeCluster}))
		s = mustApply(t, s, BeginTask{Service: "db", Build: 1, Node: "n1"})
		s = mustApply(t, s, MoveVolume{Key: "data", Seen: s.Applied, To: "n2", Abandon: true})
		if got := s.TaskWanted(s.Services[0]); got != want {
			t.Errorf("level %d: TaskWanted = %t, want %t", level, got, want)
		}
	}
}

// stopOnlyContainer stops the service of the only container, and removes that container.
func stopOnlyContainer(t *testing.T, s *State) *State {
	t.Helper()
	row := s.Containers[0]
	s = mustApply(t, s, StopService{Service: row.Service, Stopped: true})
	s = mustApply(t, s, Drain{Row: row.Row(), Reason: "stopped"})
	s = mustApply(t, s, Stop{Row: s.Containers[0].Row()})
	s = mustApply(t, s, Observe{Node: row.Node, Service: row.Service, Number: row.Number, Generation: row.Generation, Phase: Stopped})
	if len(s.Containers) > 0 {
		s = mustApply(t, s, Forget{Row: s.Containers[0].Row()})
	}
	return s
}

func TestVolumeAddedToAStoppedServiceIsNew(t *testing.T) {
	stopped := func(level int) *State {
		s := runOn(t, mustApply(t, threeNodes(t, level),
			withVolume("db", 1, appspec.Volume{Scope: appspec.ScopeCluster})), "db", "n2")
		return stopOnlyContainer(t, reportData(t, reportData(t, reportData(t, s, "n1"), "n2", "data"), "n3"))
	}
	change := withVolume("db", 1, appspec.Volume{Scope: appspec.ScopeCluster})
	change.Spec.Volumes = append(change.Spec.Volumes,
		appspec.Volume{Name: "wal", Target: "/wal", Scope: appspec.ScopeCluster})

	s := mustApply(t, stopped(ProjectLevel), change)
	if r, _ := s.Volume("wal"); !s.Claimable(r) {
		t.Errorf("record = %+v, want a new volume without an owner", r)
	}
	if r, _ := mustApply(t, reportData(t, stopped(ProjectLevel), "n3", "wal"), change).Volume("wal"); r.Node != "n3" || r.State != VolumeExpected {
		t.Errorf("record = %+v, want the existing directory on n3", r)
	}
	if r, _ := mustApply(t, stopped(ProjectLevel-1), change).Volume("wal"); r.Node != "n2" || r.State != VolumeExpected {
		t.Errorf("record = %+v, want it expected on n2, as a released level has it", r)
	}
}

func TestStoppedServiceKeepsTheDataOfAVolumeThatGetsAScope(t *testing.T) {
	s := runOn(t, mustApply(t, threeNodes(t, ProjectLevel), withVolume("db", 3, appspec.Volume{})), "db", "n2")
	if r, _ := mustApply(t, stopOnlyContainer(t, s), withVolume("db", 1, appspec.Volume{Scope: appspec.ScopeCluster})).Volume("data"); r.Node != "n2" || r.State != VolumeExpected {
		t.Errorf("record = %+v, want it expected on n2", r)
	}
}

// The leader may have planned the container before the stop.
func TestStoppedServiceGetsNoContainer(t *testing.T) {
	stoppedAt := func(level int) *State {
		return mustApply(t, mustApply(t, threeNodes(t, level), withVolume("db", 1, appspec.Volume{Scope: appspec.ScopeCluster})), StopService{Service: "db", Stopped: true})
	}
	place := Place{Service: "db", Number: 1, Node: "n1", Port: 8000}
	wantRefusal(t, stoppedAt(ProjectLevel), place, ErrStale, "has been stopped")
	mustApply(t, stoppedAt(ProjectLevel-1), place) // as the released levels do
}

func TestRestoreWaitsForTheConfirmedLease(t *testing.T) {
	declare := func(s *State, delay time.Duration) *State {
		v := appspec.Volume{Scope: appspec.ScopeCluster, Backup: &appspec.Backup{}}
		if delay > 0 {
			v.IfLost, v.RestoreAfter = appspec.IfLostRestore, appspec.Duration(delay)
		}
		return mustApply(t, s, withVolume("db", 1, v))
	}
	s := runOn(t, declare(threeNodes(t, BackupLevel), 0), "db", "n1")
	record, _ := s.Volume("data")
	confirm := func(delay time.Duration) ConfirmLease {
		return ConfirmLease{Key: "data", Node: "n1", Epoch: record.Epoch, Delay: appspec.Duration(delay)}
	}
	want := func(when string, want time.Duration) {
		t.Helper()
		if got, ok := s.LeaseDelay("data"); ok != (want > 0) || ok && got != want {
			t.Fatalf("%s: LeaseDelay = %s, %t; want %s", when, got, ok, want)
		}
	}

	s = declare(s, time.Hour)
	want("turned on, which the owner may not know", 0)
	otherNode, otherEpoch := confirm(time.Hour), confirm(time.Hour)
	otherNode.Node, otherEpoch.Epoch = "n2", record.Epoch+1
	for _, stale := range []ConfirmLease{otherNode, otherEpoch, confirm(time.Minute), confirm(0)} {
		if err := applyError(s, stale); !errors.Is(err, ErrStale) {
			t.Errorf("%+v: %v, want ErrStale", stale, err)
		}
	}
	s = mustApply(t, mustApply(t, s, confirm(time.Hour)), confirm(time.Hour))
	want("confirmed", time.Hour)
	s = declare(s, time.Minute)
	want("shortened, which the owner may not know", time.Hour)
	s = mustApply(t, s, confirm(time.Minute))
	want("shortened and confirmed", time.Minute)
	s = declare(s, time.Hour)
	want("lengthened", time.Hour)
	s = declare(s, 0)
	want("turned off", 0)
	s = declare(mustApply(t, s, confirm(0)), time.Minute)
	want("turned on after the owner has dropped its lease", 0)

	s = mustApply(t, s, confirm(time.Minute))
	s = mustApply(t, reportData(t, s, "n1", "data"), SetNodeStatus{ID: "n1", Seen: s.Nodes[0].Index, Status: NodeDead})
	record, _ = s.Volume("data")
	s = mustApply(t, s, MoveVolume{Key: "data", Seen: record.Index, To: "n2", Abandon: true})
	want("with a new owner", 0)
}

// gunicorn resets the connections in its listen backlog when it stops, so they get time to be served.
func TestPauseWaitsForTheConnectionsOfAComposeService(t *testing.T) {
	for _, c := range []struct {
		level   int
		project string
		want    int64
	}{{18, "shop", 2000}, {18, "", 0}, {17, "shop", 0}} {
		spec := appspec.Spec{Name: "web", Protocol: appspec.TCP, Drain: appspec.Duration(time.Minute),
			Project: c.project}
		row := Container{Service: "web", Number: 1, Desired: Running, Observed: Running}
		d := &draft{State: State{Level: c.level, Services: []Service{{Name: "web", Spec: spec}}, Containers: []Container{row}}}
		d.pause(row, "its volume moves")
		if got := d.Containers[0].DrainDeadline; got != c.want {
			t.Errorf("%+v: the drain lasts %d ms", c, got)
		}
	}
}

var testVolumeKeys = []string{"a", "a", "b", "c.1", "c.2"}

func drawVolumeSpec(t *rapid.T, name string) appspec.Spec {
	s := appspec.Spec{Name: name, Image: oneOf(t, "a:1", "a:2"), Private: true,
		Scale: appspec.Scale{Max: oneOf(t, 1, 1, 3)}}
	for _, volume := range oneOf(t, []string{"a"}, []string{"a"}, []string{"b"}, []string{"a", "b"}, []string{"c"}, nil) {
		scope := oneOf(t, appspec.ScopeCluster, appspec.ScopeCluster, appspec.ScopeCluster, "", appspec.ScopeNode)
		if volume == "c" {
			scope = appspec.ScopeReplica
		}
		s.Volumes = append(s.Volumes, appspec.Volume{Name: volume, Target: "/" + volume, Scope: scope})
	}
	return s.WithDefaults()
}

// drawVolumeCommand draws what users, nodes and the leader may propose about volumes, in any order.
func drawVolumeCommand(t *rapid.T, s *State) Command {
	service, node, key := oneOf(t, testServices...), oneOf(t, testNodes[:3]...), oneOf(t, testVolumeKeys...)
	record, _ := s.Volume(key)
	if moving := filter(s.Volumes, VolumeRecord.Moving); len(moving) > 0 && drawUniform(t, 2) == 0 {
		m := oneOf(t, moving...).Move
		finish := FinishMove{ID: m.ID, Node: m.To, Copied: oneOf(t, testVolumeKeys, testVolumeKeys, nil)}
		for _, row := range s.Containers {
			if row.Paused && row.Observed != Stopped && drawUniform(t, 2) == 0 {
				return Observe{Node: row.Node, Service: row.Service, Number: row.Number, Generation: row.Generation, Phase: Stopped}
			}
		}
		if drawUniform(t, 12) == 0 {
			return AbortMove{ID: m.ID, Reason: drawReason(t)}
		}
		return oneOf[Command](t, ReportMove{ID: m.ID, Node: m.To, Copied: true}, FreezeMove{ID: m.ID}, finish)
	}
	switch n := drawUniform(t, 24); {
	case n < 3:
		return PutService{Spec: drawVolumeSpec(t, service), DataFrom: oneOf(t, "", node)}
	case n < 7:
		return Place{Service: service, Number: 1 + drawUniform(t, 2), Node: oneOf(t, node, record.Node), Port: 8000 + drawUniform(t, 50)}
	case n < 12 && len(s.Containers) > 0:
		return drawRowCommand(t, s, oneOf(t, s.Containers...))
	case n < 15:
		return MoveVolume{Key: key, Seen: maybeStale(t, record.Index), To: node, Abandon: drawUniform(t, 8) == 0}
	case n < 17:
		report := ReportVolumes{Node: node, Seen: maybeStale(t, s.Applied)}
		for _, r := range s.Volumes {
			if (r.Node == node) == (drawUniform(t, 10) > 0) {
				report.Directories = append(report.Directories, FoundDirectory{Key: r.Key, Epoch: r.Epoch})
			}
		}
		return report
	}
	sv, _ := s.Service(service)
	n, _ := s.Node(node)
	return oneOf[Command](t,
		RemoveVolume{Key: key, Node: oneOf(t, "", node)}, ExpectVolume{Key: key}, RemoveService{Name: service},
		ImportVolume{Key: key, Node: node, Epoch: record.Epoch, Incoming: fmt.Sprint("import-", s.Applied)},
		StopService{Service: service, Stopped: drawUniform(t, 3) == 0}, ShareVolumes{Node: "n1", With: "n2", Shared: true},
		SetNodeStatus{ID: node, Seen: n.Index, Status: oneOf(t, NodeAlive, NodeAlive, NodeDead)}, RemoveNode{ID: oneOf(t, node, "n4", "n4", "n4")},
		RollBack{Service: service, Left: sv.Newest().Number, To: sv.Newest().Number - 1},
		BeginTask{Service: service, Build: sv.Newest().Build, Node: node}, EndTask{Service: service, Build: sv.Task.Build, Attempt: sv.Task.Attempt, Node: sv.Task.Node, Good: true},
	)
}

// eachVolumeStep draws a log and calls check with the states around each command that was accepted.
func eachVolumeStep(t *rapid.T, check func(before, after *State, c Command)) {
	eachVolumeStepAt(t, oneOf(t, VolumeLevel, BackupLevel), check)
}

func eachVolumeStepAt(t *rapid.T, level int, check func(before, after *State, c Command)) {
	s := &State{Level: level}
	for _, id := range testNodes[:3] {
		s, _, _ = Apply(s, s.Applied+1, 1, 0, PutNode{Node: Node{ID: id, RaftAddr: "raft-" + id, APIAddr: "api-" + id}})
	}
	for range 60 + drawUniform(t, 120) {
		draw, elapsed := drawVolumeCommand, int64(100)
		if level >= BackupLevel && drawUniform(t, 3) > 0 {
			draw, elapsed = drawRestoreCommand, 4000
		}
		c := draw(t, s)
		next, _, err := Apply(s, s.Applied+1, 1, s.Stamp+elapsed, c)
		if broken := Check(next); broken != nil {
			t.Fatalf("after %#v: %v", c, broken)
		}
		next.Events = nil // they would be most of each snapshot that a test compares
		if err == nil {
			check(s, next, c)
		}
		s = next
	}
}

// A volume changes its location only together with its epoch, and only by a finished move of idle
// containers, by a restore, or because the user replaced its data.
func TestVolumeHasOneOwner(t *testing.T) {
	finished, restored := 0, 0
	rapid.Check(t, func(t *rapid.T) {
		eachVolumeStep(t, func(before, after *State, c Command) {
			for _, was := range before.Volumes {
				now, kept := after.Volume(was.Key)
				if _, removed := c.(RemoveVolume); !kept || was.Node == "" || removed {
					continue
				}
				if now.Epoch == was.Epoch {
					if !before.SameLocation(was.Node, now.Node) || now.State == VolumeNew && was.State != VolumeNew {
						t.Fatalf("%#v turned %+v into %+v within one epoch", c, was, now)
					}
					continue
				}
				if _, ok := c.(FinishRestore); ok {
					checkRestoreSwitch(t, before, was, now)
					restored++
					continue
				}
				move, _ := c.(MoveVolume)
				_, imported := c.(ImportVolume)
				_, moved := c.(FinishMove)
				if now.Epoch < was.Epoch || !move.Abandon && !(before.VolumeIdle(was.Key) && (imported || moved)) {
					t.Fatalf("%#v turned %+v into %+v; rows %+v", c, was, now, before.VolumeRows(was.Key))
				}
				if moved && was.State != VolumeNew && now.Incoming == "" {
					t.Fatalf("%#v moved %+v without its data", c, was)
				}
				if moved {
					finished++
				}
			}
		})
	})
	if finished == 0 || restored == 0 {
		t.Errorf("the logs finished %d moves and %d restores, want some of each", finished, restored)
	}
}

// A generation starts only at the location that owns its volumes, never while they are frozen, and
// never as a second writer.
func TestContainersStartOnTheCurrentEpoch(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		eachVolumeStep(t, func(before, after *State, c Command) {
			for _, row := range after.Containers {
				old, existed := before.Container(row.Service, row.Number)
				if existed && old.Generation == row.Generation {
					continue
				}
				for _, r := range after.RowVolumes(row) {
					if r.Frozen() || !after.SameLocation(r.Node, row.Node) {
						t.Fatalf("%#v started %+v on %+v", c, row, r)
					}
				}
				sv, _ := after.Service(row.Service)
				if _, single := after.SingleWriter(sv.Spec); single && !existed && len(after.Rows(row.Service)) > 1 {
					t.Fatalf("%#v placed a second writer: %+v", c, after.Rows(row.Service))
				}
			}
		})
	})
}

func TestVolumeCommandsAreIdempotentAndLeaveOldStatesAlone(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var published []*State
		var written [][]byte
		eachVolumeStep(t, func(_, after *State, c Command) {
			published, written = append(published, after), append(written, snapshotBytes(t, after))
			twice, _, _ := Apply(after, after.Applied+1, 1, after.Stamp, c)
			if twice.Changed != after.Changed && !sameContent(t, after, twice) {
				t.Fatalf("%#v changes the state again:\n%s\n%s", c, snapshotBytes(t, after), snapshotBytes(t, twice))
			}
		})
		for i, s := range published {
			if !bytes.Equal(written[i], snapshotBytes(t, s)) {
				t.Fatalf("state %d was written to after it was published", i)
			}
		}
	})
}
