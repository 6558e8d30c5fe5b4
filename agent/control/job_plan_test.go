package control

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// jobModel adds the plan for the job shop/backup, and a wall clock that starts at noon.
type jobModel struct {
	*planModel
	spec    appspec.Spec
	wall    time.Time
	result  fsm.JobStatus // with which runs end at once; empty lets them hang
	started []string      // the wall-clock time of each start
}

func newJobModel(t *testing.T, spec appspec.Spec, schedule string, timeout time.Duration) *jobModel {
	spec.Jobs = map[string]appspec.Job{"backup": {Schedule: schedule, Command: []string{"backup"}, Timeout: appspec.Duration(timeout)}}
	m := &jobModel{planModel: newPlanModel(t, spec), spec: spec, wall: time.Date(2026, 6, 1, 12, 0, 0, 0, time.UTC), result: fsm.JobSucceeded}
	m.pass()
	return m
}

func (m *jobModel) job() fsm.JobState {
	sv, _ := m.s.Service("shop")
	return sv.Job("backup")
}

func (m *jobModel) lastRun() fsm.JobRun { return m.job().Runs[len(m.job().Runs)-1] }

// pass proposes each action twice, as two leaders might, and lets the nodes act.
func (m *jobModel) pass() {
	plan := planJobs(m.s, m.now, m.wall)
	for _, a := range slices.Concat(plan, plan) {
		m.tryApply(a.Command)
	}
	run, active := m.job().ActiveRun()
	if !active || !m.isUp(run.Node) {
		return
	}
	if run.Status == fsm.JobPending && m.tryApply(fsm.ClaimJob{Service: "shop", Job: "backup", Run: run.ID, Node: run.Node, Claim: "a"}) {
		m.started = append(m.started, m.wall.Format("02T15:04"))
	}
	if m.result != "" {
		m.tryApply(fsm.EndJob{Service: "shop", Job: "backup", Run: run.ID, Node: run.Node, Status: m.result})
	}
}

// wantStarts lets time pass in steps of a minute, and checks which runs start.
func (m *jobModel) wantStarts(d time.Duration, want string) {
	m.t.Helper()
	m.started = nil
	for range d / time.Minute {
		m.now, m.wall = m.now+time.Minute.Milliseconds(), m.wall.Add(time.Minute)
		m.pass()
	}
	if got := strings.Join(m.started, " "); got != want {
		m.t.Fatalf("runs started at %q, want %q\n%+v", got, want, m.job())
	}
}

func TestJobFollowsTheWallClock(t *testing.T) {
	m := newJobModel(t, dataSpec("shop", "", 1), "0 3 * * *", 0)
	m.wantStarts(15*time.Hour+10*time.Minute, "02T03:00") // and none for the past
	m.wall = m.wall.Add(-time.Hour)
	m.wantStarts(2*time.Hour, "")
	m.wall = m.wall.Add(10 * 24 * time.Hour) // as after an outage
	m.wantStarts(24*time.Hour, "12T04:11 13T03:00")

	m.wall = m.wall.AddDate(1, 0, 0) // a wrong clock takes the next run early, but blocks no others
	m.wantStarts(time.Minute, "13T04:11")
	m.wall = m.wall.AddDate(-1, 0, 0)
	m.wantStarts(48*time.Hour, "15T03:00")
}

func TestChangedScheduleDoesNotFireForThePast(t *testing.T) {
	m := newJobModel(t, dataSpec("shop", "", 1), "0 3 * * *", 0)
	unchanged := m.checkUnchanged()
	m.wantStarts(2*time.Hour, "")
	m.spec.Jobs = map[string]appspec.Job{"backup": {Schedule: "0 13 * * *", Command: []string{"backup"}}}
	m.putServices(m.spec)
	m.wantStarts(24*time.Hour, "02T13:00")
	m.spec.Jobs = nil
	m.putServices(m.spec)
	m.wantStarts(24*time.Hour, "")
	if unchanged(); len(m.s.Services[0].Jobs) != 0 {
		t.Errorf("records = %+v after the job was removed", m.s.Services[0].Jobs)
	}
}

func TestSuspendedJobRunsOnlyOnRequest(t *testing.T) {
	m := newJobModel(t, dataSpec("shop", "", 1), "0 * * * *", 0)
	unchanged, active := m.checkUnchanged(), m.spec.Jobs
	m.spec.Jobs = map[string]appspec.Job{"backup": {Schedule: "0 * * * *", Command: []string{"backup"}, Suspend: true}}
	m.putServices(m.spec)
	m.wantStarts(150*time.Minute, "")
	m.tryApply(fsm.RequestJob{Service: "shop", Job: "backup", ID: "by-hand"})
	m.wantStarts(time.Hour, "01T14:31")
	m.spec.Jobs = active
	m.putServices(m.spec)
	m.wantStarts(time.Hour, "01T16:00")
	unchanged()
}

func TestRunsDoNotOverlapAndAreMadeUpOnce(t *testing.T) {
	m := newJobModel(t, dataSpec("shop", "", 1), "*/10 * * * *", 0)
	m.result = ""
	m.wantStarts(45*time.Minute, "01T12:10")
	m.result = fsm.JobSucceeded
	m.wantStarts(10*time.Minute, "01T12:47 01T12:50")
	m.tryApply(fsm.StopService{Service: "shop", Stopped: true})
	m.run(time.Minute)
	m.wantStarts(30*time.Minute, "")
	m.tryApply(fsm.StopService{Service: "shop"})
	m.wantStarts(time.Minute, "") // until the service is up
	m.run(time.Minute)
	m.wantStarts(5*time.Minute, "01T13:27 01T13:30")
}

// The node may only be partitioned, with the run still going.
func TestRunOnDeadNodeBlocksTheNext(t *testing.T) {
	for _, timeout := range []time.Duration{0, time.Hour} {
		m := newJobModel(t, dataSpec("shop", "", 3), "*/10 * * * *", timeout)
		m.result = ""
		m.wantStarts(10*time.Minute, "01T12:10")
		first := m.lastRun()
		m.setStatus(first.Node, fsm.NodeDead)
		m.run(2 * replaceAfter)
		m.wantStarts(55*time.Minute, "")
		if timeout == 0 {
			m.wantStarts(2*time.Hour, "")
			m.setStatus(first.Node, fsm.NodeLeft)
		}
		m.now += time.Hour.Milliseconds()
		m.wantStarts(2*time.Minute, m.wall.Add(2*time.Minute).Format("02T15:04"))
		if lost, _ := m.job().Run(first.ID); lost.Status != fsm.JobLost {
			t.Errorf("timeout %s: first run = %+v, want it lost", timeout, lost)
		}
	}
}

func TestPendingRunMovesOffADeadNode(t *testing.T) {
	m := newJobModel(t, dataSpec("shop", "", 3), "@daily", 0)
	m.tryApply(fsm.RequestJob{Service: "shop", Job: "backup", ID: "r"})
	m.tryApply(planJobs(m.s, m.now, m.wall)[0].Command)
	first := m.lastRun()
	m.setStatus(first.Node, fsm.NodeDead)
	m.wantStarts(5*time.Minute, "01T12:01")
	m.tryApply(fsm.RequestJob{Service: "shop", Job: "backup", ID: "r"}) // a retry
	m.wantStarts(5*time.Minute, "")
	if m.tryApply(fsm.ClaimJob{Service: "shop", Job: "backup", Run: first.ID, Node: first.Node, Claim: "b"}) || m.lastRun().Request != "r" {
		t.Errorf("runs = %+v, want only the requested one, on another node", m.job().Runs)
	}
}

func TestJobUsesTheServingRevision(t *testing.T) {
	m := newJobModel(t, dataSpec("shop", "", 1), "* * * * *", 0)
	m.spec.Image = "shop:2"
	m.tryApply(fsm.PutService{Spec: m.spec})
	m.run(3 * time.Second)
	if m.wantStarts(time.Minute, "01T12:01"); m.lastRun().Revision != 1 {
		t.Errorf("run during the rollout = %+v, want revision 1", m.lastRun())
	}
	m.run(time.Minute)
	if m.wantStarts(time.Minute, "01T12:02"); m.lastRun().Revision != 2 {
		t.Errorf("run after the rollout = %+v, want revision 2", m.lastRun())
	}
}

func TestRunHoldsItsVolume(t *testing.T) {
	m := newJobModel(t, dataSpec("shop", appspec.ScopeCluster, 1, "data"), "* * * * *", 0)
	m.result = ""
	m.wantStarts(time.Minute, "01T12:01")
	record, _ := m.s.Volume("data")
	if m.lastRun().Node != record.Node {
		t.Fatalf("run = %+v, want it on %s", m.lastRun(), record.Node)
	}
	m.drain(record.Node, false)
	m.volumeModel.run(120)
	if r, _ := m.s.Volume("data"); r.Move.Phase != fsm.MoveCopied || !strings.Contains(freezeObstacle(m.s, r.Move), "shop/backup") {
		t.Fatalf("volume = %+v, want its move to wait for the run", r)
	}
	m.result = fsm.JobSucceeded
	m.wantStarts(3*time.Minute, "") // the move goes first
	m.volumeModel.run(120)
	m.result = ""
	if m.wantStarts(time.Minute, "01T12:05"); m.lastRun().Node == record.Node {
		t.Fatalf("run = %+v, want it on the volume's new node", m.lastRun())
	}
	m.spec.Volumes = nil
	m.putServices(m.spec)
	if err := m.s.VolumeRemovable("data", ""); !errors.Is(err, fsm.ErrVolumeConflict) || !strings.Contains(err.Error(), "shop/backup") {
		t.Errorf("VolumeRemovable = %v, want a conflict with the run", err)
	}
}

func TestFrequentJobAddsEventsOnlyWhenItsResultChanges(t *testing.T) {
	m := newJobModel(t, dataSpec("shop", "", 1), "* * * * *", 0)
	before, index := len(m.s.Events), m.s.Services[0].Index
	for _, m.result = range []fsm.JobStatus{fsm.JobSucceeded, fsm.JobFailed, fsm.JobSucceeded} {
		for range 100 {
			m.wantStarts(time.Minute, m.wall.Add(time.Minute).Format("02T15:04"))
		}
		if failing := m.job().Failure.ID != 0; failing != (m.result == fsm.JobFailed) {
			t.Errorf("failing = %v after a run that %s", failing, m.result)
		}
	}
	if added := m.s.Events[before:]; len(added) != 2 || len(m.job().Runs) != 5 || m.s.Services[0].Index != index {
		t.Errorf("events = %+v and job = %+v, want 2 events, 5 runs and an unchanged service", added, m.job())
	}
}
