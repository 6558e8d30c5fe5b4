package control

import (
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

func TestPlanStandbyForCheckpoints(t *testing.T) {
	const timeout = 20 * time.Second
	begin := func(f *planFixture) {
		f.must(fsm.BeginCheckpoint{Project: modelProject, Request: "r", Volumes: []string{modelDB},
			Timeout: appspec.Duration(timeout)})
	}
	m := modelAfter("apply db", "wait 8s")
	first, _ := m.s.BackupRecord(modelDB)
	due := first.Standby.At + backupInterval.Milliseconds()
	for _, tc := range []struct {
		name    string
		prepare func(*planFixture)
		want    []string
	}{
		{"no checkpoint", func(*planFixture) {}, nil},
		{"it is copied at once", begin, []string{"checkpoint copy"}},
		{"a copy that is due serves for it", func(f *planFixture) { f.now = due; begin(f) }, []string{"ordinary copy"}},
		{"so does a requested one", func(f *planFixture) { begin(f); f.must(fsm.RequestStandby{Key: modelDB}) },
			[]string{"ordinary copy"}},
		{"a failed copy waits", func(f *planFixture) {
			begin(f)
			f.failCopy()
			f.wait(minStandbyRetry - time.Second)
		}, nil},
		{"and is repeated", func(f *planFixture) { begin(f); f.failCopy(); f.wait(minStandbyRetry) },
			[]string{"checkpoint copy"}},
		{"timeout", func(f *planFixture) { begin(f); f.wait(timeout) },
			[]string{"cancel: it was not copied within 20s"}},
		{"timeout after a failure", func(f *planFixture) { begin(f); f.failCopy(); f.wait(timeout) },
			[]string{"cancel: it was not copied within 20s: disk full"}},
		{"timeout without the owner", func(f *planFixture) { begin(f); f.setDead(f.volume().Node); f.wait(timeout) },
			[]string{"cancel: it was not copied within 20s: volume db is on OWNER, which is down"}},
		{"no timeout once it is copied", func(f *planFixture) { begin(f); f.finishCopy(); f.wait(timeout) }, nil},
		{"a third does not overwrite the first before that is stored", func(f *planFixture) {
			for _, request := range []string{"first", "second"} {
				f.must(fsm.BeginCheckpoint{Project: modelProject, Request: request, Volumes: []string{modelDB},
					Timeout: appspec.Duration(timeout)})
				f.finishCopy()
			}
			begin(f)
		}, nil},
		{"the next backup is not earlier", func(f *planFixture) { begin(f); f.finishCopy(); f.now = due - 1 }, nil},
		{"nor later", func(f *planFixture) { begin(f); f.finishCopy(); f.now = due }, []string{"ordinary copy"}},
		{"nor later after a failure", func(f *planFixture) { f.now = due - 1; begin(f); f.failCopy(); f.now = due },
			[]string{"ordinary copy"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			f := &planFixture{t, m.s, m.now}
			tc.prepare(f)
			f.wantPlan(planStandby, tc.want)
		})
	}
}

func TestCheckpointOfAVolumeWithoutABackup(t *testing.T) {
	m := modelAfter("apply db", "wait 8s")
	f := &planFixture{t, m.s, m.now}
	sv, _ := f.s.Service(modelDB)
	sv.Spec.Volumes = []appspec.Volume{{Name: modelDB, Target: sv.Spec.Volumes[0].Target, Scope: appspec.ScopeCluster}}
	f.must(fsm.PutService{Spec: sv.Spec})
	f.must(fsm.BeginCheckpoint{Project: modelProject, Request: "r", Volumes: []string{modelDB},
		NewBackups: []string{modelDB}, Timeout: appspec.Duration(time.Minute)})
	id := f.s.Applied
	f.wantPlan(planStandby, []string{"checkpoint copy"})
	f.finishCopy()

	f.wait(takeoverGrace)
	f.wantPlan(planStandby, nil)
	f.must(fsm.ReportCheckpoint{Project: modelProject, ID: id, Key: modelDB, Node: f.record().Standby.Node,
		Backup: "4f1c", Series: 1})
	f.follow(planStandby)
	if standby := f.record().Standby; standby.ID != 0 {
		t.Errorf("standby copy = %+v, want it dropped once the checkpoint is stored", standby)
	}
}
