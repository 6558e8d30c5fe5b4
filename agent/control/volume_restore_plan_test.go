package control

import (
	"slices"
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

const testRestoreAfter = time.Minute

// restoreModel runs the leader's plans for a service db whose volumes data and logs have
// if_lost: restore. The test acts as the target.
type restoreModel struct {
	*volumeModel
	owner, standby string
	clock          time.Time // the leader's monotonic clock
	firstSeen      map[lostOwner]time.Time
}

func newRestoreModel(t *testing.T) *restoreModel {
	spec := dataSpec("db", appspec.ScopeCluster, 1, "data", "logs")
	for i := range spec.Volumes {
		v := &spec.Volumes[i]
		v.IfLost, v.RestoreAfter, v.Backup = appspec.IfLostRestore, appspec.Duration(testRestoreAfter), &appspec.Backup{}
	}
	m := &restoreModel{volumeModel: newVolumeModel(t, false, spec), owner: "a", standby: "c", clock: time.Unix(1, 0)}
	m.runUntil("db runs", m.settled)
	m.confirm()
	m.must(fsm.BeginStandby{Key: "data", Seen: m.s.Applied, To: m.standby})
	id := m.s.Applied
	m.must(fsm.ReportStandby{ID: id, Node: m.standby, Copied: true}, fsm.FreezeStandby{ID: id}, fsm.ConfirmStandby{ID: id, Node: m.owner},
		fsm.FinishStandby{ID: id, Node: m.standby, Bytes: []int64{1, 1}})
	return m
}

func (m *restoreModel) must(commands ...fsm.Command) {
	m.t.Helper()
	for _, c := range commands {
		if !m.tryApply(c) {
			m.t.Fatalf("%T %+v was refused\n%s", c, c, m.dump())
		}
	}
}

// confirm makes the owner report its directories and its leases.
func (m *restoreModel) confirm() {
	m.owner = m.s.Volumes[0].Node
	report := fsm.ReportVolumes{Node: m.owner, Seen: m.s.Applied}
	for _, r := range m.s.Volumes {
		report.Directories = append(report.Directories, fsm.FoundDirectory{Key: r.Key, Epoch: r.Epoch})
		m.must(fsm.ConfirmLease{Key: r.Key, Node: r.Node, Epoch: r.Epoch, Delay: appspec.Duration(testRestoreAfter)})
	}
	m.must(report)
}

// wait runs the leader for a while, and returns the latest restore.
func (m *restoreModel) wait(d time.Duration) fsm.VolumeRestore {
	for end := m.clock.Add(d); m.clock.Before(end); {
		m.now, m.clock = m.now+1000, m.clock.Add(time.Second)
		m.runNodes()
		m.firstSeen = trackLostOwners(m.s, m.firstSeen, m.clock)
		watched := func(o lostOwner) time.Duration { return m.clock.Sub(m.firstSeen[o]) }
		for _, a := range slices.Concat(planRestores(m.s, m.now, watched), planDrain(m.s, nil, m.now)) {
			m.tryApply(a.Command)
		}
	}
	r, _ := m.s.LastRestore("data")
	return r
}

func (m *restoreModel) wantNoRestore(d time.Duration, upcoming string) {
	m.t.Helper()
	if r := m.wait(d); r.Active() || !m.upcomingContains(upcoming) {
		m.t.Fatalf("restore = %+v, want none, and a status with %q\n%s", r, upcoming, m.dump())
	}
}

// stage waits for a restore to begin, reports its data as complete, and lets the containers stop.
func (m *restoreModel) stage(within time.Duration) fsm.VolumeRestore {
	m.t.Helper()
	r := m.wait(within)
	m.must(fsm.ReportRestore{ID: r.ID, Node: r.Node})
	return m.wait(5 * time.Second)
}

func (m *restoreModel) wantRunningOn(node string) {
	m.t.Helper()
	m.wait(5 * time.Second)
	row := m.s.Containers[0]
	if row.Node != node || row.Desired != fsm.Running || row.Observed != fsm.Running || hasStaleVolume(m.s, row) {
		m.t.Fatalf("row = %+v, want it running on %s with its volumes\n%s", row, node, m.dump())
	}
}

func TestLostVolumesAreRestoredTogetherAfterTheDelay(t *testing.T) {
	m := newRestoreModel(t)
	m.setStatus(m.owner, fsm.NodeDead)
	m.wantNoRestore(testRestoreAfter-time.Second, "unless node "+m.owner+" comes back first")
	r := m.stage(2 * time.Second)
	m.must(fsm.FinishRestore{ID: r.ID, Node: m.standby})
	m.wantRunningOn(m.standby)

	// The copy is older than the restored volume, so it is not used a second time.
	m.setStatus(m.owner, fsm.NodeAlive)
	m.confirm()
	m.setStatus(m.owner, fsm.NodeDead)
	m.wantNoRestore(2*testRestoreAfter, "from before the volume's data were last replaced")
}

func TestAutomaticRestoreWaitsForTheWholeDelayAgain(t *testing.T) {
	for name, interrupt := range map[string]func(*restoreModel){
		"new leader whose cluster time has jumped": func(m *restoreModel) { m.firstSeen, m.now = nil, m.now+time.Hour.Milliseconds() },
		"owner was back between two passes": func(m *restoreModel) {
			m.setStatus(m.owner, fsm.NodeAlive)
			m.setStatus(m.owner, fsm.NodeDead)
			m.now += time.Hour.Milliseconds()
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := newRestoreModel(t)
			m.setStatus(m.owner, fsm.NodeDead)
			m.wait(testRestoreAfter / 2)
			interrupt(m)
			m.wantNoRestore(testRestoreAfter-time.Second, "must itself have seen")
			m.stage(2 * time.Second)
		})
	}
}

func TestAutomaticRestoreEndsWhenTheOwnerReturns(t *testing.T) {
	m := newRestoreModel(t)
	m.setStatus(m.owner, fsm.NodeDead)
	r := m.stage(testRestoreAfter + time.Second)
	m.setStatus(m.owner, fsm.NodeAlive)
	m.runNodes()
	if m.tryApply(fsm.FinishRestore{ID: r.ID, Node: r.Node}) {
		t.Fatal("the restore replaced the data of an owner that is back")
	}
	m.wantRunningOn(m.owner)
}

func TestAutomaticRestoreUsesCopyFromBeforeAMove(t *testing.T) {
	m := newRestoreModel(t)
	m.must(fsm.MoveVolume{Key: "data", Seen: m.s.Applied, To: "b"})
	m.runUntil("the volumes have moved", m.settled)
	m.confirm()
	m.setStatus("b", fsm.NodeDead)
	r := m.stage(testRestoreAfter + time.Second)
	m.must(fsm.FinishRestore{ID: r.ID, Node: m.standby})
}

func TestStatusSaysWhyAVolumeIsNotRestored(t *testing.T) {
	for want, prepare := range map[string]func(*restoreModel){
		"is missing, or that node is down": func(m *restoreModel) { m.setStatus(m.standby, fsm.NodeDead) },
		"is down, drained or leaving":      func(m *restoreModel) { m.drain("b", false); m.drain("c", false) },
		"before it confirmed if_lost: restore": func(m *restoreModel) {
			m.must(fsm.MoveVolume{Key: "data", Seen: m.s.Applied, To: "b"})
			m.runUntil("the volumes have moved", m.settled)
			m.owner = "b"
		},
	} {
		m := newRestoreModel(t)
		prepare(m)
		m.setStatus(m.owner, fsm.NodeDead)
		m.wantNoRestore(2*testRestoreAfter, want)
	}
}

func TestFailedAutomaticRestoreIsRetriedLater(t *testing.T) {
	m := newRestoreModel(t)
	m.setStatus(m.owner, fsm.NodeDead)
	r := m.wait(testRestoreAfter + time.Second)
	for _, backoff := range []time.Duration{minRestoreRetry, 2 * minRestoreRetry} {
		m.must(fsm.AbortRestore{ID: r.ID, Node: r.Node, Reason: "no space"})
		m.wantNoRestore(backoff-time.Second, "the last attempt failed: no space")
		r = m.wait(time.Second)
	}
	m.stage(0)
}

// A restore waits for a target that reboots while the service runs, but not while it is stopped.
func TestRestoreWithLostTarget(t *testing.T) {
	m := newRestoreModel(t)
	volumes, _ := m.s.AutomaticRestore(m.s.Volumes[0])
	m.must(fsm.BeginRestore{Request: "r", Node: "b", Volumes: volumes})
	m.setStatus("b", fsm.NodeDead)
	m.wait(restoreTargetWait - time.Minute)
	m.wantRunningOn(m.owner)
	m.setStatus("b", fsm.NodeAlive)
	if r := m.stage(0); !m.s.RestoreIdle(r) {
		t.Fatalf("restore = %+v, want its containers stopped\n%s", r, m.dump())
	}
	m.setStatus("b", fsm.NodeDead)
	m.wantRunningOn(m.owner)
}
