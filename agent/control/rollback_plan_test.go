package control

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// planFixture is a state that the model has reached. From there on, the test acts as the nodes.
type planFixture struct {
	t   *testing.T
	s   *fsm.State
	now int64
}

var modelDB = clusterName(modelProject, "db") // the service, and its volume

func modelAfter(steps ...string) *clusterModel {
	m := newClusterModel(newModelStats())
	for _, step := range steps {
		m.runStep(step)
	}
	return m
}

func (f *planFixture) must(c fsm.Command) {
	f.t.Helper()
	next, _, err := fsm.Apply(f.s, f.s.Applied+1, f.s.Term, f.now, c)
	if err != nil {
		f.t.Fatalf("%T %+v: %v", c, c, err)
	}
	f.s = next
}

// follow applies the only action of a plan.
func (f *planFixture) follow(plan planFunc) {
	f.t.Helper()
	actions := plan(f.s, f.now)
	if len(actions) != 1 {
		f.t.Fatalf("plan = %+v, want one action", actions)
	}
	f.must(actions[0].Command)
}

func (f *planFixture) wait(d time.Duration) { f.now += d.Milliseconds() }

func (f *planFixture) volume() fsm.VolumeRecord { r, _ := f.s.Volume(modelDB); return r }

func (f *planFixture) record() fsm.BackupRecord { b, _ := f.s.BackupRecord(modelDB); return b }

func (f *planFixture) setDead(node string) {
	n, _ := f.s.Node(node)
	f.must(fsm.SetNodeStatus{ID: node, Seen: n.Index, Status: fsm.NodeDead})
}

func (f *planFixture) failCopy() {
	f.follow(planStandby)
	f.must(fsm.AbortStandby{ID: f.record().Run.ID, Reason: "disk full"})
}

func (f *planFixture) finishCopy() {
	f.follow(planStandby)
	run := f.record().Run
	f.must(fsm.ReportStandby{ID: run.ID, Node: run.To, Copied: true})
	f.follow(planStandby)
	f.must(fsm.ConfirmStandby{ID: run.ID, Node: run.From})
	f.must(fsm.FinishStandby{ID: run.ID, Node: run.To, Bytes: []int64{1}})
}

// failRestores fails that many attempts, and ends at the last failure.
func (f *planFixture) failRestores(count int) {
	for range count {
		f.wait(maxRollbackRetry)
		f.follow(planDataRollbacks)
		r, _ := f.s.RestoreOf(modelDB)
		f.must(fsm.AbortRestore{ID: r.ID, Reason: "no such snapshot"})
	}
}

// wantPlan compares a plan with short descriptions of its actions.
func (f *planFixture) wantPlan(plan planFunc, want []string) {
	f.t.Helper()
	var got []string
	for _, a := range plan(f.s, f.now) {
		text := commandName(a.Command)
		switch c := a.Command.(type) {
		case fsm.StopService:
			text = map[bool]string{true: "stop ", false: "start "}[c.Stopped] + c.Service
		case fsm.AdvanceDataRollback:
			text = strings.TrimSpace("advance " + c.Failure)
		case fsm.CancelCheckpoint:
			text = "cancel: " + c.Reason
		case fsm.BeginStandby:
			text = map[bool]string{true: "checkpoint copy", false: "ordinary copy"}[c.ForCheckpoint]
		}
		got = append(got, strings.NewReplacer(modelDB, "db", clusterName(modelProject, "web"), "web",
			f.volume().Node, "OWNER", f.record().Standby.Node, "STANDBY").Replace(text))
	}
	if !slices.Equal(got, want) {
		f.t.Errorf("plan = %q, want %q", got, want)
	}
}

// rollbackFixtures returns the first state of each phase, of a project whose web depends on db.
func rollbackFixtures() map[fsm.RollbackPhase]*fsm.State {
	m := modelAfter("apply db", "apply web single", "wait 8s", "apply web single after-db", "wait 20s",
		"deploy db migrate", "wait 20s", "rollback-data newest", "wait 20s")
	states := map[fsm.RollbackPhase]*fsm.State{}
	for _, e := range slices.Backward(m.log) {
		states[e.state.History(modelProject).Rollback.Phase] = e.state
	}
	return states
}

func TestPlanDataRollbacks(t *testing.T) {
	const unsaved = "advance the present data could not be saved: "
	stopping, saving := fsm.RollbackStopping, fsm.RollbackSaving
	restoring, starting := fsm.RollbackRestoring, fsm.RollbackStarting
	nothing := func(*planFixture) {}
	late := func(f *planFixture) { f.wait(rollbackPatience) }
	step := func(f *planFixture) { f.follow(planDataRollbacks) }
	failCopies := func(f *planFixture, count int) {
		for range count {
			f.wait(minStandbyRetry)
			f.failCopy()
		}
	}
	states := rollbackFixtures()
	for _, tc := range []struct {
		name    string
		phase   fsm.RollbackPhase
		prepare func(*planFixture)
		want    []string
	}{
		{"a dependent stops first", stopping, nothing, []string{"stop web"}},
		{"its dependency waits for its containers", stopping, step, nil},
		{"but not forever", stopping, func(f *planFixture) { step(f); late(f) }, []string{"stop db"}},

		{"the copy is awaited", saving, late, nil},
		{"two failed copies", saving, func(f *planFixture) { failCopies(f, 2) }, nil},
		{"three failed copies", saving, func(f *planFixture) { failCopies(f, 3) }, []string{unsaved + "disk full"}},
		{"the owner is briefly down", saving, func(f *planFixture) { f.setDead(f.volume().Node) }, nil},
		{"the owner stays down", saving, func(f *planFixture) { f.setDead(f.volume().Node); late(f) },
			[]string{unsaved + "volume db is on OWNER, which is down"}},
		{"the data are missing", saving, func(f *planFixture) {
			f.must(fsm.ReportVolumes{Node: f.volume().Node, Seen: f.s.Applied})
			late(f)
		}, []string{unsaved + "volume db is missing on OWNER"}},
		{"the owner is not needed after the copy", saving, func(f *planFixture) {
			f.finishCopy()
			f.setDead(f.volume().Node)
			late(f)
		}, nil},
		{"the node of the copy stays down", saving, func(f *planFixture) {
			f.finishCopy()
			f.setDead(f.record().Standby.Node)
			late(f)
		}, []string{unsaved + "node STANDBY is down"}},
		{"the copy is lost", saving, func(f *planFixture) {
			f.finishCopy()
			f.must(fsm.ReportCheckpoint{Project: modelProject, ID: f.s.History(modelProject).Rollback.Index,
				Key: modelDB, Node: f.record().Standby.Node, Error: "it is gone", Lost: true})
		}, []string{unsaved + "it is gone"}},

		{"a restore begins", restoring, nothing, []string{"beginrestore"}},
		{"only once", restoring, step, nil},
		{"a failed restore waits", restoring, func(f *planFixture) {
			f.failRestores(2)
			f.wait(2*minRestoreRetry - time.Second)
		}, nil},
		{"and is repeated", restoring, func(f *planFixture) { f.failRestores(2); f.wait(2 * minRestoreRetry) },
			[]string{"beginrestore"}},
		{"three failed restores", restoring, func(f *planFixture) { f.failRestores(3) },
			[]string{"advance volume db could not be restored: no such snapshot"}},
		{"there is no giving up once data are replaced", restoring, func(f *planFixture) {
			state := *f.s
			state.Histories, f.s = slices.Clone(state.Histories), &state
			state.Histories[0].Rollback.Replaced = true
			f.failRestores(8)
			f.wait(maxRollbackRetry)
		}, []string{"beginrestore"}},

		{"a dependency starts first", starting, nothing, []string{"start db"}},
		{"its dependent waits until it serves", starting, step, nil},
		{"but not forever", starting, func(f *planFixture) { step(f); late(f) }, []string{"start web"}},
		{"it ends although nothing serves", starting, func(f *planFixture) { step(f); late(f); step(f) },
			[]string{"advance"}},
	} {
		t.Run(fmt.Sprint(tc.phase, "/", tc.name), func(t *testing.T) {
			f := &planFixture{t, states[tc.phase], states[tc.phase].Stamp}
			tc.prepare(f)
			f.wantPlan(planDataRollbacks, tc.want)
		})
	}
}

// The revision that a rollback with data leaves may be the last good one, although it no longer fits the data.
func TestFailedUpdateReturnsToTheCodeOfRestoredData(t *testing.T) {
	m := modelAfter("apply db", "wait 20s", "deploy db migrate", "wait 40s", "stop db",
		"wait 3s", "rollback-data newest", "wait 8s", "apply db crash", "start db", "until rollback")
	sv, _ := m.s.Service(modelDB)
	if got, want := sv.Spec.Image, sv.Revisions[0].Spec.Image; got != want || sv.Newest().Number != 5 {
		t.Errorf("revision %d has image %s, want revision 5 with %s\n%s", sv.Newest().Number, got, want, m.describe(30))
	}
}

func TestAtomicIsFinishedOnceWithinTheScopeOfItsUser(t *testing.T) {
	for user, want := range map[string]struct{ event, image string }{
		"admin": {fsm.EventAtomicRolledBack, "web:1"},
		"ci":    {fsm.EventAtomicRefused, "web:2"},
	} {
		v := &fsm.State{}
		commit := func(now int64, c fsm.Command) {
			t.Helper()
			var err error
			if v, _, err = fsm.Apply(v, v.Applied+1, 1, now, c); err != nil {
				t.Fatalf("%T: %v", c, err)
			}
		}
		commit(0, fsm.InitCluster{ClusterID: "c1", Level: fsm.NewestLevel})
		web := appspec.Spec{Name: "web", Project: "shop", Image: "web:1", Private: true}.WithDefaults()
		web.Mounts = []appspec.Mount{{Source: "/srv", Target: "/srv"}}
		commit(0, fsm.PutService{Spec: web})
		web.Image, web.Mounts = "web:2", nil
		v.Trust.Users = []fsm.User{{Name: "ci", Role: fsm.RoleDeploy, Projects: "shop"}}
		commit(0, fsm.PutService{Spec: web, By: "admin",
			Deployment: &fsm.DeploymentRequest{ID: "a", Command: fsm.CommandApply, Remaining: []string{"worker"}}})
		worker := web
		worker.Name = "worker"
		commit(0, fsm.PutService{Spec: worker, By: user, // it continues the admin's deployment
			Deployment: &fsm.DeploymentRequest{ID: "b", Command: fsm.CommandApply, Atomic: true, Wait: 60e9}})
		v.Trust.Users = nil // the scope outlasts its user

		early, due := planAtomic(v, 59_999), planAtomic(v, 60_000)
		if len(early) != 0 || len(due) != 1 {
			t.Fatalf("%s: plans = %+v and %+v, want one action at the deadline", user, early, due)
		}
		commit(60_000, due[0].Command)
		sv, _ := v.Service("web")
		if e := v.Events[len(v.Events)-1]; e.Kind != want.event || sv.Spec.Image != want.image {
			t.Errorf("%s: image %s after %+v, want %+v", user, sv.Spec.Image, e, want)
		}
		if again := planAtomic(v, 120_000); len(again) != 0 {
			t.Errorf("%s: plan = %+v, want no second attempt", user, again)
		}
	}
}
