package control

import (
	"slices"
	"strings"
	"testing"
	"time"

	"orch/agent/control/health"
	"orch/fsm"
	"orch/fsm/appspec"
)

// beforeCluster runs the leader's plans against nodes that follow the desired state immediately,
// except that a before command exits only when the test ends it.
type beforeCluster struct {
	t    *testing.T
	s    *fsm.State
	now  int64
	spec appspec.Spec
}

// newBeforeCluster has three nodes and the good revision 1 of service shop.
func newBeforeCluster(t *testing.T, edit func(*appspec.Spec)) *beforeCluster {
	c := &beforeCluster{t: t, s: &fsm.State{}, now: 1e12,
		spec: appspec.Spec{Name: "shop", Image: "shop:1", Before: []string{"migrate"}}.WithDefaults()}
	edit(&c.spec)
	c.apply(fsm.InitCluster{ClusterID: "c1", Level: fsm.TaskLevel})
	for _, id := range []string{"a", "b", "c"} {
		c.apply(fsm.PutNode{Node: fsm.Node{ID: id, Addr: id, APIAddr: "api-" + id, RaftAddr: "raft-" + id}})
		c.apply(fsm.ReportVolumes{Node: id, Seen: c.s.Applied})
	}
	c.put(func(*appspec.Spec) {})
	c.endTask(fsm.EndTask{Good: true})
	c.wantOutcome(1, fsm.Good)
	return c
}

func (c *beforeCluster) apply(command fsm.Command) {
	c.t.Helper()
	var err error
	if c.s, _, err = fsm.Apply(c.s, c.s.Applied+1, 1, c.now, command); err != nil {
		c.t.Fatalf("%T%+v: %v", command, command, err)
	}
}

func (c *beforeCluster) service() fsm.Service {
	sv, _ := c.s.Service("shop")
	return sv
}

func (c *beforeCluster) put(edit func(*appspec.Spec)) {
	edit(&c.spec)
	c.apply(fsm.PutService{Spec: c.spec})
	c.run(time.Minute)
}

func (c *beforeCluster) endTask(end fsm.EndTask) {
	task := c.service().Task
	end.Service, end.Build, end.Attempt, end.Node = "shop", task.Build, task.Attempt, task.Node
	c.apply(end)
	c.run(5 * time.Minute)
}

func (c *beforeCluster) run(d time.Duration) {
	for range d / time.Second {
		c.now += 1000
		observations, reports := map[rowKey]health.History{}, map[string]Report{}
		for _, r := range c.s.Containers {
			phase := fsm.Running
			if r.Desired == fsm.Stopped {
				phase = fsm.Stopped
			}
			c.apply(fsm.Observe{Node: r.Node, Service: r.Service, Number: r.Number, Generation: r.Generation, Phase: phase})
			observations[rowKeyOf(r)] = health.History{Verdict: health.Pass, WasHealthy: true}
		}
		for _, n := range c.s.Nodes {
			reports[n.ID] = Report{Serving: c.s.Applied}
		}
		for _, plan := range []func(*fsm.State, int64) []Action{
			func(v *fsm.State, now int64) []Action { return planHealth(v, observations, now, 0) },
			planScale, planRollout, planRows, planTasks,
			func(v *fsm.State, now int64) []Action { return planDrain(v, reports, now) },
		} {
			for _, a := range plan(c.s, c.now) {
				c.apply(a.Command)
			}
		}
	}
}

func (c *beforeCluster) wantOutcome(number int, want fsm.Outcome) fsm.Revision {
	c.t.Helper()
	r := c.service().Revisions[number-1]
	if r.Outcome != want {
		c.t.Fatalf("revision %d is %s (%s), want %s", number, r.Outcome, r.Reason, want)
	}
	return r
}

func (c *beforeCluster) wantRows(n int, image string) {
	c.t.Helper()
	rows := c.s.Rows("shop")
	for _, row := range rows {
		if row.Image != image {
			c.t.Errorf("container %d runs %s, want %s", row.Number, row.Image, image)
		}
	}
	if len(rows) != n {
		c.t.Errorf("%d containers, want %d", len(rows), n)
	}
}

func (c *beforeCluster) wantRunningTask(id uint64, attempt int) {
	c.t.Helper()
	if task := c.service().Task; task.Build != id || task.Attempt != attempt || task.Phase != fsm.Running {
		c.t.Fatalf("task = %+v, want attempt %d of %d running", task, attempt, id)
	}
}

func noEdit(*appspec.Spec) {}

func nextImage(s *appspec.Spec) { s.Image += "1" }

func TestOldVersionScalesAndMovesWhileBeforeRuns(t *testing.T) {
	c := newBeforeCluster(t, noEdit)
	c.put(nextImage)
	c.apply(fsm.ManualScale{Service: "shop", Count: 4})
	c.run(time.Minute)
	c.wantRows(4, "shop:1")
	c.apply(fsm.DrainNode{ID: "a", Deadline: c.now + time.Hour.Milliseconds()})
	c.run(5 * time.Minute)
	c.wantRows(4, "shop:1")
	if rows := c.s.RowsOn("a"); len(rows) > 0 {
		t.Errorf("the drained node still has %+v", rows)
	}
	c.endTask(fsm.EndTask{Good: true})
	c.wantRows(4, "shop:11")
}

func TestSingleWriterDoesNotStartDuringBefore(t *testing.T) {
	for _, scope := range []string{appspec.ScopeCluster, appspec.ScopeReplica} {
		c := newBeforeCluster(t, func(s *appspec.Spec) {
			s.Volumes = []appspec.Volume{{Name: "data", Target: "/data", Scope: scope}}
			if s.Scale.Max = 1; scope == appspec.ScopeReplica {
				s.Scale.Min, s.Scale.Max = 2, 2
			}
		})
		c.put(nextImage)
		first, _ := c.s.Container("shop", 1)
		c.apply(fsm.Drain{Row: first.Row()})
		c.run(time.Minute)
		c.wantRows(c.spec.Scale.Max-1, "shop:1")
		c.put(func(s *appspec.Spec) { s.Image, s.Before = "shop:3", nil }) // the command is stopping now
		c.wantRows(c.spec.Scale.Max-1, "shop:1")
		c.endTask(fsm.EndTask{Canceled: true})
		c.wantRows(c.spec.Scale.Max, "shop:3")
	}
}

func TestChangedBeforeRunsWithoutNewContainers(t *testing.T) {
	c := newBeforeCluster(t, noEdit)
	c.put(func(s *appspec.Spec) { s.Before = []string{"false"} })
	c.wantOutcome(2, fsm.Rolling)
	c.endTask(fsm.EndTask{Reason: "exit code 1"})
	c.wantOutcome(2, fsm.Failed)
	c.wantOutcome(3, fsm.Good)
	c.put(func(s *appspec.Spec) { s.Before = []string{"true"} })
	c.endTask(fsm.EndTask{Good: true})
	c.wantOutcome(4, fsm.Good)
	if rows := c.s.Rows("shop"); len(rows) != 1 || rows[0].Number != 1 || rows[0].Generation != 1 {
		t.Errorf("containers = %+v, want the first one untouched", rows)
	}
}

func TestBeforeTimeoutFailsTheRollout(t *testing.T) {
	c := newBeforeCluster(t, noEdit)
	c.put(func(s *appspec.Spec) { s.Image, s.BeforeTimeout = "shop:2", appspec.Duration(90*time.Second) })
	c.wantOutcome(2, fsm.Rolling)
	c.run(time.Minute)
	if r := c.wantOutcome(2, fsm.Failed); !strings.Contains(r.Reason, "before_timeout (1m30s)") {
		t.Errorf("reason = %q, want it to name the limit", r.Reason)
	}
	c.endTask(fsm.EndTask{Canceled: true})
	c.wantOutcome(3, fsm.Good)
	c.wantRows(1, "shop:1")
}

func TestNextBeforeStartsWhenPreviousHasExitedOrIsLost(t *testing.T) {
	c := newBeforeCluster(t, noEdit)
	c.put(nextImage)
	c.put(nextImage)
	c.wantRunningTask(2, 1)
	c.endTask(fsm.EndTask{Canceled: true})
	c.put(nextImage)
	c.wantRunningTask(3, 1)
	c.apply(fsm.SetNodeStatus{ID: c.service().Task.Node, Seen: c.s.Applied, Status: fsm.NodeDead})
	c.run(2 * time.Second)
	c.wantRunningTask(4, 1)
}

func TestBeforeRunsAgainAfterStopAndStart(t *testing.T) {
	c := newBeforeCluster(t, noEdit)
	c.put(nextImage)
	c.apply(fsm.StopService{Service: "shop", Stopped: true})
	c.endTask(fsm.EndTask{Canceled: true})
	c.apply(fsm.StopService{Service: "shop"})
	c.run(time.Minute)
	c.wantRunningTask(2, 2)
	c.wantRows(0, "")
}

func TestDeleteReportsWaitingForBefore(t *testing.T) {
	c := newBeforeCluster(t, noEdit)
	c.put(nextImage)
	c.apply(fsm.RemoveService{Name: "shop"})
	c.run(time.Minute)
	want := "before command of revision 2 to stop on " + c.service().Task.Node
	if all := Upcoming(c.s, c.now, nil); len(all) != 1 || all[0].What != "delete shop" || !strings.Contains(all[0].Reason, want) {
		t.Errorf("upcoming = %+v, want the deletion with %q", all, want)
	}
}

func TestOldVersionIsReplacedOffADeadDaemonWhileBeforeRuns(t *testing.T) {
	c := newBeforeCluster(t, noEdit)
	c.put(nextImage)
	row, _ := c.s.Container("shop", 1)
	c.apply(fsm.SetNodeStatus{ID: row.Node, Seen: c.s.Applied, Status: fsm.NodeDead})
	c.run(10 * time.Minute)
	c.wantRows(1, "shop:1")
	if rows := c.s.RowsOn(row.Node); len(rows) > 0 {
		t.Errorf("the dead node still has %+v", rows)
	}
}

// No container of a revision is placed, and none is replaced by it, until its before command has
// succeeded. If the command fails, the revision is rolled back.
func TestRolloutWaitsForBeforeCommand(t *testing.T) {
	now := int64(1_000_000)
	s := testSpec(2)
	s.Before = []string{"migrate"}
	old := s
	old.Image = "acts:0"
	v := &fsm.State{
		Level: fsm.NewestLevel, Nodes: []fsm.Node{{ID: "a", Status: fsm.NodeAlive}, {ID: "b", Status: fsm.NodeAlive}},
		Services: []fsm.Service{{
			Name: "acts", Spec: s, Decision: fsm.Decision{Desired: 2},
			Revisions: []fsm.Revision{{Number: 1, Build: 1, Spec: old, Outcome: fsm.Good},
				{Number: 2, Build: 2, Spec: s, Outcome: fsm.Rolling}},
		}},
		Containers: []fsm.Container{
			{Service: "acts", Number: 1, Generation: 1, Node: "a", Port: 8000, Build: 1, Status: true, Proven: true, Desired: fsm.Running, Observed: fsm.Running},
			{Service: "acts", Number: 2, Generation: 1, Node: "b", Port: 8001, Build: 1, Status: true, Proven: true, Desired: fsm.Running, Observed: fsm.Running},
		},
	}
	task := &v.Services[0].Task
	if plan := planTasks(v, now); len(plan) != 1 || plan[0].Command.(fsm.BeginTask).Build != 2 {
		t.Errorf("plan = %+v, want the before command of build 2", plan)
	}
	for _, *task = range []fsm.Task{{}, {Build: 1, Phase: fsm.Stopped, Good: true},
		{Build: 2, Attempt: 1, Node: "a", Phase: fsm.Running}, {Build: 2, Attempt: 1, Node: "a", Phase: fsm.Stopped}} {
		if plan := planRows(v, now); len(plan) != 0 {
			t.Errorf("with %+v: %+v", *task, plan)
		}
	}
	if plan := planRollout(v, now); len(plan) != 1 || plan[0].Command.(fsm.RollBack).To != 1 {
		t.Errorf("after it failed: %+v", plan)
	}
	*task = fsm.Task{Build: 2, Attempt: 1, Node: "lost", Phase: fsm.Running}
	if plan := planTasks(v, now); len(plan) != 1 || plan[0].Command.(fsm.BeginTask).Attempt != 1 {
		t.Errorf("when its node is lost: %+v", plan)
	}
	*task = fsm.Task{Build: 2, Attempt: 2, Node: "a", Phase: fsm.Stopped, Good: true}
	if plan := planRows(v, now); len(plan) == 0 {
		t.Error("nothing was planned after the command succeeded")
	}
}

// A failed revision with no rollback target is still the desired state. If it failed for a reason
// other than its before command, that command must still run, because nothing is placed without it.
func TestFailedRevisionStillRunsBeforeCommand(t *testing.T) {
	s := testSpec(2)
	s.Before = []string{"migrate"}
	v := &fsm.State{
		Level: fsm.NewestLevel, Nodes: []fsm.Node{{ID: "a", Status: fsm.NodeAlive}},
		Services: []fsm.Service{{
			Name: "acts", Spec: s, Decision: fsm.Decision{Desired: 2},
			Revisions: []fsm.Revision{{Number: 1, Build: 1, Spec: s, Outcome: fsm.Failed}},
		}},
	}
	for name, tc := range map[string]struct {
		task   fsm.Task
		begins int
	}{
		"not started":       {fsm.Task{}, 1},
		"its node was lost": {fsm.Task{Build: 1, Attempt: 1, Node: "lost", Phase: fsm.Running}, 1},
		"it runs":           {fsm.Task{Build: 1, Attempt: 1, Node: "a", Phase: fsm.Running}, 0},
		"it is what failed": {fsm.Task{Build: 1, Attempt: 1, Node: "a", Phase: fsm.Stopped}, 0},
	} {
		v.Services[0].Task = tc.task
		if plan := planTasks(v, 1_000_000); len(plan) != tc.begins {
			t.Errorf("%s: %+v, want %d to begin", name, plan, tc.begins)
		}
	}
}

func withSingleWriter(s *appspec.Spec) {
	s.Volumes, s.Scale.Max = []appspec.Volume{{Name: "data", Target: "/data", Scope: appspec.ScopeCluster}}, 1
}

// newMigratingCluster serves app:1, while app:2 waits for a migration that is running.
func newMigratingCluster(t *testing.T, level int, edit func(*appspec.Spec)) *lifecycleCluster {
	app := dependent("app:1", "migrate", appspec.ConditionCompleted)
	edit(&app)
	c := newLifecycleCluster(t, migration("migrate:1"), app)
	c.apply(fsm.SetLevel{Level: level, Seen: c.s.Applied})
	c.exit("migrate", true)
	app.Image, app.Before = "app:2", []string{"check"}
	c.deploy(migration("migrate:2"), app)
	return c
}

func (c *lifecycleCluster) stopAndStart(service string) {
	for _, stopped := range []bool{true, false} {
		c.apply(fsm.StopService{Service: service, Stopped: stopped})
		c.advance(time.Minute)
	}
}

func (c *lifecycleCluster) wantServing(service string, want ...string) {
	c.t.Helper()
	var got []string
	for _, row := range c.s.Rotation(service) {
		got = append(got, row.Image)
	}
	if !slices.Equal(got, want) {
		c.t.Fatalf("%s serves %q, want %q; next: %+v", service, got, want, Upcoming(c.s, c.now, nil))
	}
}

func TestLastGoodVersionReturnsAfterFailedMigration(t *testing.T) {
	for name, edit := range map[string]func(*appspec.Spec){"stateless": noEdit, "single writer": withSingleWriter} {
		t.Run(name, func(t *testing.T) {
			c := newMigratingCluster(t, fsm.ProjectLevel, edit)
			c.exit("migrate", false)
			c.stopAndStart("app")
			c.wantServing("app", "app:1")

			c.apply(fsm.RemoveService{Name: "migrate"})
			c.stopAndStart("app")
			c.wantServing("app", "app:1")

			c.deploy(migration("migrate:3"))
			c.exit("migrate", true)
			sv, _ := c.s.Service("app")
			c.apply(fsm.EndTask{Service: "app", Build: 2, Attempt: 1, Node: sv.Task.Node, Good: true})
			c.advance(2 * time.Minute)
			c.wantServing("app", "app:2")
		})
	}
}

func TestStoppedVersionStaysAwayWhileMigrationRuns(t *testing.T) {
	c := newMigratingCluster(t, fsm.ProjectLevel, noEdit)
	c.stopAndStart("app")
	c.wantServing("app")
	c.exit("migrate", false)
	c.wantServing("app", "app:1")
}

func TestLostLastContainerReturnsWhileMigrationRuns(t *testing.T) {
	c := newMigratingCluster(t, fsm.ProjectLevel, withSingleWriter)
	c.apply(fsm.Stop{Row: c.s.Rows("app")[0].Row()})
	c.apply(fsm.Forget{Row: c.s.Rows("app")[0].Row()})
	c.advance(time.Minute)
	c.wantServing("app", "app:1")
}

func TestLastGoodVersionNeedsLevel18(t *testing.T) {
	c := newMigratingCluster(t, fsm.ProjectLevel-1, noEdit)
	c.exit("migrate", false)
	c.stopAndStart("app")
	c.wantServing("app")
}

// A revision that was chosen manually is not rolled back when its before command fails.
func TestLastGoodVersionReturnsAfterFailedBeforeCommand(t *testing.T) {
	c := newBeforeCluster(t, withSingleWriter)
	c.apply(fsm.SetLevel{Level: fsm.ProjectLevel, Seen: c.s.Applied})
	c.put(nextImage)
	c.endTask(fsm.EndTask{})
	c.apply(fsm.RollBack{Service: "shop", Left: 3, To: 2})
	c.run(time.Minute)
	c.wantOutcome(4, fsm.Failed)
	for _, stopped := range []bool{true, false} {
		c.apply(fsm.StopService{Service: "shop", Stopped: stopped})
		c.run(time.Minute)
	}
	c.wantRows(1, "shop:1")
}

func TestImageOfLastGoodVersionIsWantedAgain(t *testing.T) {
	c := newMigratingCluster(t, fsm.ProjectLevel, noEdit)
	c.apply(fsm.Observe{Service: "app", Number: 1, Generation: 1, Node: c.s.Rows("app")[0].Node, Phase: fsm.Running,
		LocalAddr: "10.0.0.1:80", ImageID: "sha256:1", Fingerprint: "one"})
	c.exit("migrate", false)
	c.stopAndStart("app")
	sv, _ := c.s.Service("app")
	key := sv.Revisions[0].ImageKey()
	if wanted := c.s.WantedImages(); !slices.Contains(wanted, key) {
		t.Fatalf("wanted images = %q, want %q", wanted, key)
	}
	c.apply(fsm.HaveImage{Node: "b", Key: key, Has: true})
	c.advance(time.Minute)
	c.wantServing("app", "app:1")
}
