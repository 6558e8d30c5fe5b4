package control

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"orch/fsm"
	"orch/fsm/appspec"
)

const testRebootDeadline = 10 * time.Minute

// rebootModel adds the plan of a reboot, and machines that obey it, to another model.
type rebootModel struct {
	*volumeModel
	others      func() // one second of the other plans
	boots       map[string]int
	bootTime    time.Duration
	downSince   map[string]int64
	impairments map[string]string
}

func withReboots(m *volumeModel, others func()) *rebootModel {
	return &rebootModel{m, others, map[string]int{}, 30 * time.Second, map[string]int64{}, map[string]string{}}
}

func newRebootModel(t rapid.TB, specs ...appspec.Spec) *rebootModel {
	m := newVolumeModel(t, false, specs...)
	m.runUntil("the services run", m.settled)
	return withReboots(m, m.step)
}

func (m *rebootModel) observe() RebootObservation {
	seen := RebootObservation{map[string]string{}, dataNodes, map[string]string{}, m.impairments}
	for _, id := range dataNodes {
		if m.isUp(id) {
			seen.BootIDs[id] = fmt.Sprint("boot", m.boots[id])
		} else {
			seen.UnhealthyVoters[id] = "is dead"
		}
	}
	return seen
}

func (m *rebootModel) begin(nodes ...string) []RebootStep {
	steps, accepted := PreviewReboot(m.s, m.observe(), nodes, m.now)
	m.tryApply(fsm.BeginReboot{Accepted: accepted, Request: fsm.RebootRequest{
		ID: fmt.Sprint(m.s.Applied), Nodes: nodes, DeadlineMS: testRebootDeadline.Milliseconds(), TrafficDelayMS: 10_000}})
	return steps
}

func (m *rebootModel) second() {
	m.others()
	for _, a := range planReboot(m.s, m.observe(), m.now) {
		m.tryApply(a.Command)
	}
	for _, id := range dataNodes {
		if r := m.s.Reboot; r.Phase == fsm.RebootBooting && r.Node() == id && r.BootID == m.observe().BootIDs[id] && m.bootTime > 0 {
			m.boots[id], m.downSince[id] = m.boots[id]+1, m.now
			m.setStatus(id, fsm.NodeDead)
		}
		if since, down := m.downSince[id]; down && m.now-since >= m.bootTime.Milliseconds() {
			delete(m.downSince, id)
			m.setStatus(id, fsm.NodeAlive)
		}
	}
}

// reach runs until the reboot is in a phase, for a reason that contains text.
func (m *rebootModel) reach(phase fsm.RebootPhase, text string) {
	m.t.Helper()
	for m.s.Reboot.Phase != phase || !strings.Contains(m.s.Reboot.Reason, text) {
		if !m.s.Reboot.Active() || m.now > m.s.Reboot.Deadline()+5000 {
			m.t.Fatalf("reboot = %+v, want %s with %q\n%s", m.s.Reboot, phase, text, m.dump())
		}
		m.second()
	}
}

func (m *rebootModel) wantBoots(a, b, c int) {
	m.t.Helper()
	if m.boots["a"] != a || m.boots["b"] != b || m.boots["c"] != c {
		m.t.Fatalf("boots = %v, want a: %d, b: %d, c: %d", m.boots, a, b, c)
	}
}

func TestRebootMovesContainersAndKeepsVolumes(t *testing.T) {
	everywhere := dataSpec("everywhere", "", 3)
	everywhere.Scale.PerNode = 1
	m := newRebootModel(t, dataSpec("db", appspec.ScopeCluster, 1, "db"), everywhere, dataSpec("files", "", 3, "files"), dataSpec("web", "", 3))
	files := m.s.Rows("files")
	m.others = func() {
		m.step()
		r := m.s.Reboot
		running := slices.ContainsFunc(m.s.RowsOn(r.Node()), func(row fsm.Container) bool { return row.Observed != fsm.Stopped })
		if countHealthy(m.s.Rows("web")) < 3 || m.s.Volumes[0].Moving() || r.Phase == fsm.RebootBooting && running {
			t.Fatalf("want three of web, no volume move, and no container on a machine that boots\n%s", m.dump())
		}
	}
	first := m.begin("a", "b", "c")[0]
	if want := []string{"db until a is back: volume db stays"}; len(first.Moves) != 1 || len(first.Stops) != 2 ||
		!reflect.DeepEqual(first.Pauses, want) || first.Risks != nil {
		t.Errorf("plan = %+v, want one move, two stops and the pause %q", first, want)
	}
	m.reach(fsm.RebootDraining, "DNS and load balancers get 10s")
	m.reach(fsm.RebootFinished, "")
	m.wantBoots(1, 1, 1)
	if !m.settled() || !slices.EqualFunc(files, m.s.Rows("files"), func(a, b fsm.Container) bool { return a.Node == b.Node }) {
		t.Errorf("want all containers healthy, and those of files with their directories\n%s", m.dump())
	}
}

func TestRebootStopsAtTheFirstProblem(t *testing.T) {
	for reason, cause := range map[string]func(*rebootModel){
		"node c is dead":            func(m *rebootModel) { m.setStatus("c", fsm.NodeDead) },
		"after 10m, engine is down": func(m *rebootModel) { m.impairments["engine@a"] = "engine is down" },
		"db has 0 of 1 containers":  func(m *rebootModel) { m.lagging = func() bool { return true } },
	} {
		m := newRebootModel(t, dataSpec("db", appspec.ScopeCluster, 1, "db"))
		m.impairments["disk@b"] = "an old problem"
		m.begin("a", "b", "c")
		m.reach(fsm.RebootRecovering, "")
		cause(m)
		m.reach(fsm.RebootStopped, reason)
		m.wantBoots(1, 0, 0)
	}
}

func TestRebootNeedsAnotherBootID(t *testing.T) {
	m := newRebootModel(t, dataSpec("db", appspec.ScopeCluster, 1, "db"))
	m.bootTime = 0
	m.begin("a", "b")
	m.reach(fsm.RebootStopped, "it has not reported a new boot")
	m.runUntil("db runs again", m.settled)
}

func TestRebootWaitsForEveryReplica(t *testing.T) {
	db := newReplicaModel(t, false)
	m := withReboots(db.volumeModel, db.tick)
	m.begin("a", "b", "c")
	db.passes = func(row fsm.Container) bool { return row.Node != "a" || m.boots["a"] == 0 }
	m.reach(fsm.RebootStopped, "does not pass rollout.check")
	m.wantBoots(1, 0, 0)

	steps, _ := PreviewReboot(m.s, m.observe(), dataNodes, m.now)
	if len(steps[0].Risks) != 0 || !strings.Contains(fmt.Sprint(steps[1].Risks), "db would lose a second replica") {
		t.Errorf("plan = %+v, want a risk for b, and none for a", steps)
	}
	m.begin("b") // as with --force
	m.reach(fsm.RebootFinished, "")

	db.passes = func(fsm.Container) bool { return true }
	db.until("it is whole", db.whole)
	m.begin("c")
	db.passes = func(row fsm.Container) bool { return row.Node != "b" }
	m.reach(fsm.RebootStopped, "does not pass rollout.check")
	m.wantBoots(1, 1, 0)
}

func TestRebootKeepsTheQuorum(t *testing.T) {
	m := newRebootModel(t)
	m.begin("a")
	for _, phase := range []fsm.RebootPhase{fsm.RebootDraining, fsm.RebootStopping} {
		m.reach(phase, "")
		seen := m.observe()
		seen.UnhealthyVoters["b"] = "is fenced"
		if got := rebootObstacle(m.s, seen, m.now); !strings.Contains(got, "lose its quorum, with 1 of 3 voters left; b is fenced") {
			t.Errorf("%s: obstacle = %q, want the quorum", phase, got)
		}
	}
}

func TestRebootGoesOnIfItsDrainRevealsAHungEngine(t *testing.T) {
	m := newRebootModel(t)
	m.begin("a")
	m.reach(fsm.RebootDraining, "")

	m.impairments["engine@a"] = "the container engine of a cannot stop a container"

	m.reach(fsm.RebootBooting, "")
}

func TestRebootAndJobsWaitForEachOther(t *testing.T) {
	for _, service := range []int{0, 1} { // on the node, and on another one
		specs := []appspec.Spec{dataSpec("db", appspec.ScopeCluster, 1, "db"), dataSpec("web", "", 1)}
		specs[service].Jobs = map[string]appspec.Job{"report": {Schedule: "* * * * *", Command: []string{"report"}}}
		name, m := specs[service].Name, newRebootModel(t, specs...)
		activeRun := func() (fsm.JobRun, bool) {
			sv, _ := m.s.Service(name)
			return sv.Job("report").ActiveRun()
		}
		m.others = func() {
			m.step()
			for _, a := range planJobs(m.s, m.now, time.UnixMilli(m.now)) {
				m.tryApply(a.Command)
			}
		}
		for range 70 {
			m.second()
		}
		m.begin("a")
		m.reach(fsm.RebootStopped, "job "+name+"/report is running")
		m.wantBoots(0, 0, 0)

		m.begin("a")
		run, _ := activeRun()
		m.tryApply(fsm.EndJob{Service: name, Job: "report", Run: run.ID, Node: run.Node, Status: fsm.JobCanceled})
		m.reach(fsm.RebootRecovering, "")
		if run, active := activeRun(); active {
			t.Errorf("%s: run %+v began during the reboot", name, run)
		}
		m.reach(fsm.RebootFinished, "")
		if _, active := activeRun(); !active {
			t.Errorf("%s: the run that was due has not begun after the reboot", name)
		}
	}
}

func TestRebootHoldsAutomaticRestoresUntilItsDeadline(t *testing.T) {
	db := newRestoreModel(t)
	m := withReboots(db.volumeModel, func() {
		if r := db.wait(time.Second); r.Active() && db.now < db.s.Reboot.Deadline() {
			t.Fatalf("restore %+v began before the deadline", r)
		}
	})
	m.bootTime = time.Hour
	m.begin("a")
	m.reach(fsm.RebootBooting, "")
	db.must(fsm.StopReboot{Reason: fsm.RebootCanceled, AwaitBoot: true})
	m.reach(fsm.RebootStopped, "after 10m, the node does not respond")
	if !db.wait(time.Second).Active() {
		t.Errorf("no restore began after the deadline\n%s", m.dump())
	}
}

// Whatever happens meanwhile, a reboot ends, leaves no node out of use and no row paused, and loses no write.
func TestEveryRebootEnds(t *testing.T) {
	migrating := dataSpec("db", appspec.ScopeCluster, 1, "db")
	migrating.Before = []string{"migrate"}
	specs := []appspec.Spec{migrating, dataSpec("web", appspec.ScopeNode, 2, "cache"), dataSpec("etcd", appspec.ScopeReplica, 3, "etcd")}
	rapid.Check(t, func(t *rapid.T) {
		m := newRebootModel(t, specs...)
		m.bootTime = 5 * time.Second
		for range rapid.IntRange(1, 5).Draw(t, "events") {
			m.begin(rapid.Permutation(dataNodes).Draw(t, "order")...)
			for range rapid.IntRange(0, 20).Draw(t, "seconds") {
				m.second()
			}
			if rapid.IntRange(0, 3).Draw(t, "cancel") == 0 {
				m.tryApply(fsm.StopReboot{Reason: fsm.RebootCanceled, AwaitBoot: rapid.Bool().Draw(t, "await")})
			}
			m.randomEvent(t, specs)
		}
		for range 4 * len(dataNodes) {
			m.now += 2 * testRebootDeadline.Milliseconds()
			m.second()
		}
		if m.s.Reboot.Active() {
			t.Fatalf("reboot = %+v, want it ended", m.s.Reboot)
		}
		for i, id := range dataNodes {
			m.setStatus(id, fsm.NodeAlive)
			m.tryApply(fsm.DrainNode{ID: id})
			m.tryApply(fsm.PutService{Spec: specs[i]})
			m.tryApply(fsm.StopService{Service: specs[i].Name})
		}
		m.runUntil("every service runs", m.settled)
	})
}

func TestAcceptedProblemDoesNotCoverALaterOne(t *testing.T) {
	for _, broken := range []string{"a", "b"} {
		db := newReplicaModel(t, false)
		m := withReboots(db.volumeModel, db.tick)
		db.passes = func(row fsm.Container) bool {
			return !(row.Node == "a" && m.boots["a"] == 0 || row.Node == broken && m.boots["b"] == 1)
		}
		db.wait(20)
		m.begin("a", "b", "c")
		m.reach(fsm.RebootStopped, "does not pass rollout.check")
		m.wantBoots(1, 1, 0)
	}
}

func TestProblemDuringTheDrainPreventsTheReboot(t *testing.T) {
	m := newRebootModel(t)
	m.begin("a")
	m.impairments["engine@b"] = "engine is down"
	m.reach(fsm.RebootStopped, "engine is down")
	m.wantBoots(0, 0, 0)
}

func TestRebootDoesNotContinueAfterALongOutage(t *testing.T) {
	m := newRebootModel(t)
	m.begin("a", "b")
	m.reach(fsm.RebootBooting, "")
	m.now += (72 * time.Hour).Milliseconds()
	m.setStatus("a", fsm.NodeAlive)
	m.second()
	m.reach(fsm.RebootStopped, "it was still booting")
}

func TestFirstMigrationWaitsForTheReboot(t *testing.T) {
	m, web := newRebootModel(t, dataSpec("db", appspec.ScopeCluster, 1, "db")), dataSpec("web", "", 1)
	m.begin("a")
	web.Before = []string{"migrate"}
	m.tryApply(fsm.PutService{Spec: web})
	m.reach(fsm.RebootRecovering, "")
	if sv, _ := m.s.Service("web"); sv.Task.Node != "" {
		t.Errorf("before command = %+v, want none while db is down", sv.Task)
	}
	m.reach(fsm.RebootFinished, "")
	m.runUntil("web runs", m.settled)
}

func TestRebootStopsDependentsFirst(t *testing.T) {
	web := dataSpec("web", appspec.ScopeCluster, 1, "db")
	web.DependsOn = map[string]string{"db": appspec.ConditionStarted}
	m := newRebootModel(t, dataSpec("db", appspec.ScopeCluster, 1, "db"), web)
	m.others = func() {
		if m.step(); m.s.Rows("db")[0].Paused && m.s.Rows("web")[0].Observed != fsm.Stopped {
			t.Fatalf("db stops before web has\n%s", m.dump())
		}
	}
	m.begin("a")
	if m.reach(fsm.RebootBooting, ""); m.s.Rows("db")[0].Observed != fsm.Stopped {
		t.Errorf("db runs while its machine boots\n%s", m.dump())
	}
}
