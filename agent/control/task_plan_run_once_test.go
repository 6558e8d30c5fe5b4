package control

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"orch/agent/control/health"
	"orch/fsm"
	"orch/fsm/appspec"
)

// lifecycleCluster runs the leader's plans against three nodes whose containers start and stop on
// request, and otherwise exit only when the test says so.
type lifecycleCluster struct {
	beforeCluster
	unhealthy map[string]bool // services whose health check has not passed yet
	starts    map[string]int  // by image
}

func newLifecycleCluster(t *testing.T, specs ...appspec.Spec) *lifecycleCluster {
	c := &lifecycleCluster{beforeCluster{t: t, s: &fsm.State{}, now: 1e12}, map[string]bool{}, map[string]int{}}
	c.apply(fsm.InitCluster{ClusterID: "c1", Level: appspec.ComposeLevel})
	for _, id := range []string{"a", "b", "c"} {
		c.apply(fsm.PutNode{Node: fsm.Node{ID: id, Addr: id, APIAddr: "api-" + id, RaftAddr: "raft-" + id}})
		c.apply(fsm.ReportVolumes{Node: id, Seen: c.s.Applied})
	}
	c.deploy(specs...)
	return c
}

func (c *lifecycleCluster) deploy(specs ...appspec.Spec) {
	c.t.Helper()
	for _, spec := range specs {
		spec = spec.WithDefaults()
		if err := spec.Validate(); err != nil {
			c.t.Fatal(err)
		}
		c.apply(fsm.PutService{Spec: spec})
	}
	c.advance(5 * time.Second)
}

func (c *lifecycleCluster) advance(d time.Duration) {
	c.t.Helper()
	checked := &fsm.State{}
	for range d / time.Second {
		c.now += 1000
		observations, reports := map[rowKey]health.History{}, map[string]Report{}
		for _, r := range c.s.Containers {
			n, _ := c.s.Node(r.Node)
			switch report := observationOf(r, fsm.Running); {
			case isDown(n.Status):
				observations[rowKeyOf(r)] = health.History{Verdict: health.Refused, WasHealthy: true, Failures: 10}
			case r.Observed == fsm.Stopped:
			case r.Desired == fsm.Stopped:
				c.apply(observationOf(r, fsm.Stopped))
			default:
				if r.Observed == fsm.Pending {
					c.starts[r.Image]++
				}
				c.apply(report)
				if !c.unhealthy[r.Service] {
					observations[rowKeyOf(r)] = health.History{Verdict: health.Pass}
				}
			}
		}
		for _, n := range c.s.Nodes {
			reports[n.ID] = Report{Serving: c.s.Applied}
		}
		for _, plan := range []func(*fsm.State, int64) []Action{
			func(v *fsm.State, now int64) []Action { return planHealth(v, observations, now, 0) },
			planScale, planRollout, planRows, planTasks, planMoves,
			func(v *fsm.State, now int64) []Action { return planDrain(v, reports, now) },
		} {
			for _, a := range plan(c.s, c.now) {
				c.apply(a.Command)
			}
		}
		if err := checkSince(checked, c.s); err != nil {
			c.t.Fatal(err)
		}
		checked = c.s
	}
}

func observationOf(r fsm.Container, phase fsm.Phase) fsm.Observe {
	return fsm.Observe{Node: r.Node, Service: r.Service, Number: r.Number, Generation: r.Generation, Phase: phase}
}

// exit ends the running container of a service that has the highest number.
func (c *lifecycleCluster) exit(service string, completed bool) fsm.Container {
	c.t.Helper()
	rows := c.s.Rows(service)
	if len(rows) == 0 {
		c.t.Fatalf("%s has no container", service)
	}
	report := observationOf(rows[len(rows)-1], fsm.Stopped)
	if report.Completed, report.Reason = completed, "exit code 3"; completed {
		report.Reason = "exit code 0"
	}
	c.apply(report)
	c.advance(time.Minute + 5*time.Second) // longer than any backoff
	return rows[len(rows)-1]
}

func (c *lifecycleCluster) setNode(id string, status fsm.NodeStatus) {
	c.apply(fsm.SetNodeStatus{ID: id, Seen: c.s.Applied, Status: status})
	c.advance(5 * time.Minute)
}

func (c *lifecycleCluster) wantStarts(image string, want int) {
	c.t.Helper()
	if c.starts[image] != want {
		c.t.Fatalf("%s was started %d times, want %d", image, c.starts[image], want)
	}
}

func (c *lifecycleCluster) wantNewest(service string, number uint64, outcome fsm.Outcome, reason string) {
	c.t.Helper()
	sv, _ := c.s.Service(service)
	if r := sv.Newest(); r.Number != number || r.Outcome != outcome || !strings.Contains(r.Reason, reason) {
		c.t.Fatalf("%s: revision %d is %s (%s), want revision %d %s (%s)", service, r.Number, r.Outcome, r.Reason, number, outcome, reason)
	}
}

func (c *lifecycleCluster) wantWait(service, want string, wantBlocked bool) {
	c.t.Helper()
	sv, _ := c.s.Service(service)
	if reason, blocked := c.s.DependencyWait(sv); !strings.Contains(reason, want) || blocked != wantBlocked {
		c.t.Fatalf("%s: wait = %q, blocked = %t; want %q, %t", service, reason, blocked, want, wantBlocked)
	}
}

func migration(image string) appspec.Spec {
	return appspec.Spec{Name: "migrate", Image: image, RunOnce: true}
}

func dependent(image, on, condition string) appspec.Spec {
	return appspec.Spec{Name: "app", Image: image, Private: true, DependsOn: map[string]string{on: condition}}
}

func TestCompletedServiceRunsAgainOnlyOnRequest(t *testing.T) {
	spec := migration("migrate:1")
	spec.Volumes = []appspec.Volume{{Name: "data", Target: "/data", Scope: appspec.ScopeCluster}}
	c := newLifecycleCluster(t, spec)
	c.advance(time.Hour)
	c.wantNewest("migrate", 1, fsm.Rolling, "")
	row := c.exit("migrate", true)
	c.wantNewest("migrate", 1, fsm.Good, "completed")
	if len(c.s.Containers) != 0 || !c.s.VolumeIdle("data") {
		t.Errorf("rows = %+v, want none that holds a port, a node or the volume", c.s.Containers)
	}
	c.setNode(row.Node, fsm.NodeDead)
	c.setNode(row.Node, fsm.NodeAlive)
	for _, stopped := range []bool{true, false} {
		c.apply(fsm.StopService{Service: "migrate", Stopped: stopped})
		c.advance(time.Minute)
	}
	spec.Restart = appspec.RestartOnFailure
	c.deploy(spec)
	c.wantNewest("migrate", 2, fsm.Good, "completed")
	c.wantStarts("migrate:1", 1)

	c.apply(fsm.PutService{Spec: spec.WithDefaults(), Restart: "again"})
	c.advance(time.Minute)
	c.wantStarts("migrate:1", 2)
}

func TestFailedRunIsRetriedAsRestartSays(t *testing.T) {
	for restart, runs := range map[string]int{"": 1, "no": 1, "on-failure:2": 3} {
		c := newLifecycleCluster(t, migration("migrate:1"))
		c.exit("migrate", true)
		spec := migration("migrate:2")
		spec.Restart = restart
		c.deploy(spec)
		for range runs {
			c.wantNewest("migrate", 2, fsm.Rolling, "")
			c.exit("migrate", false)
		}
		c.wantNewest("migrate", 2, fsm.Failed, "exit code 3")
		c.wantStarts("migrate:2", runs)
		c.wantStarts("migrate:1", 1)
	}
}

func TestUnlimitedRetriesCanStillSucceed(t *testing.T) {
	spec := migration("migrate:1")
	spec.Restart = appspec.RestartOnFailure
	c := newLifecycleCluster(t, spec, dependent("app:1", "migrate", appspec.ConditionCompleted))
	for range 5 {
		c.exit("migrate", false)
	}
	c.wantNewest("migrate", 1, fsm.Failed, "exit code 3")
	c.exit("migrate", true)
	c.wantNewest("migrate", 1, fsm.Good, "completed")
	c.wantNewest("app", 1, fsm.Good, "")
}

func TestRunOnLostNodeIsNotDoubled(t *testing.T) {
	c := newLifecycleCluster(t, migration("migrate:1"))
	node := c.s.Containers[0].Node
	c.setNode(node, fsm.NodeDead)
	if row := c.s.Containers[0]; !strings.Contains(row.Reason, "may still be running") {
		t.Errorf("reason = %q, want it to explain the wait", row.Reason)
	}
	c.apply(fsm.SetNodeStatus{ID: node, Seen: c.s.Applied, Status: fsm.NodeAlive})
	outdatedProbe := map[rowKey]health.History{rowKeyOf(c.s.Containers[0]): {Verdict: health.Refused, WasHealthy: true, Failures: 10}}
	if plan := planHealth(c.s, outdatedProbe, c.now, 0); len(plan) != 0 {
		t.Errorf("plan after the node has returned = %+v, want no action", plan)
	}
	c.setNode(node, fsm.NodeDead)
	c.deploy(migration("migrate:2"))
	c.advance(time.Hour)
	c.wantStarts("migrate:2", 0)
	c.setNode(node, fsm.NodeLeft)
	c.wantStarts("migrate:1", 1)
	c.wantStarts("migrate:2", 1)
}

func TestDrainLetsRunFinishUntilDeadline(t *testing.T) {
	c := newLifecycleCluster(t, migration("migrate:1"))
	node := c.s.Containers[0].Node
	c.apply(fsm.DrainNode{ID: node, Deadline: c.now + 60_000})
	c.advance(55 * time.Second)
	c.wantStarts("migrate:1", 1)
	c.advance(15 * time.Second)
	c.wantStarts("migrate:1", 2)
	if rows := c.s.RowsOn(node); len(rows) != 0 {
		t.Errorf("rows on the drained node = %+v, want none", rows)
	}
}

func TestOnFailureServiceCompletesReplicaByReplica(t *testing.T) {
	for _, volumes := range [][]appspec.Volume{nil, {{Name: "data", Target: "/data", Scope: appspec.ScopeReplica}}} {
		c := newLifecycleCluster(t, appspec.Spec{Name: "seed", Image: "seed:1", Restart: appspec.RestartOnFailure, Scale: appspec.Scale{Min: 2}, Volumes: volumes})
		c.exit("seed", false)
		c.wantStarts("seed:1", 3)
		for left := 1; left >= 0; left-- {
			c.exit("seed", true)
			if sv, _ := c.s.Service("seed"); len(c.s.Containers) != left || sv.Completed() != (left == 0) {
				t.Fatalf("%d containers, completed = %t; want %d", len(c.s.Containers), sv.Completed(), left)
			}
		}
		c.wantStarts("seed:1", 3)
	}
}

func TestScalingDownKeepsLastRunningContainer(t *testing.T) {
	c := newLifecycleCluster(t, appspec.Spec{Name: "web", Image: "web:1", Restart: appspec.RestartOnFailure})
	c.apply(fsm.ManualScale{Service: "web", Count: 3})
	c.advance(time.Minute)
	c.exit("web", true)
	c.apply(fsm.ManualScale{Service: "web", Count: 1})
	c.advance(time.Minute)
	if rows := c.s.Rotation("web"); len(rows) != 1 {
		t.Errorf("rotation = %+v, want one container", rows)
	}
}

func TestUpdateThatExitsWithZeroDoesNotReplaceServer(t *testing.T) {
	spec := appspec.Spec{Name: "web", Image: "web:1", Restart: appspec.RestartOnFailure}
	c := newLifecycleCluster(t, spec)
	c.advance(time.Minute)
	spec.Image, c.unhealthy["web"] = "web:2", true
	c.deploy(spec)
	c.exit("web", true)
	c.wantNewest("web", 3, fsm.Good, "healthy")
	if rows := c.s.Rotation("web"); len(rows) != 1 || rows[0].Image != "web:1" || rows[0].Generation != 1 {
		t.Errorf("rotation = %+v, want the first container", rows)
	}
}

func TestDependencyConditions(t *testing.T) {
	for condition, startsEarly := range map[string]int{appspec.ConditionStarted: 1, appspec.ConditionHealthy: 0} {
		c := newLifecycleCluster(t)
		c.unhealthy["db"] = true
		c.deploy(appspec.Spec{Name: "db", Image: "db:1"}, dependent("app:1", "db", condition))
		c.wantStarts("app:1", startsEarly)
		c.unhealthy["db"] = false
		c.advance(time.Minute)
		c.wantNewest("app", 1, fsm.Good, "")
	}
}

func TestRolloutWaitsForMigrationWhileOldBuildServes(t *testing.T) {
	app := dependent("app:1", "migrate", appspec.ConditionCompleted)
	c := newLifecycleCluster(t, migration("migrate:1"), app)
	c.wantStarts("app:1", 0)
	if list := Upcoming(c.s, c.now, nil); !strings.Contains(fmt.Sprint(list), "start app waiting for migrate to complete") {
		t.Errorf("upcoming = %v, want the wait of app", list)
	}
	c.exit("migrate", true)

	app.Image, app.Before = "app:2", []string{"check"}
	c.deploy(migration("migrate:2"), app)
	c.apply(fsm.ManualScale{Service: "app", Count: 2})
	c.exit("app", false)
	c.apply(fsm.DrainNode{ID: c.s.Rows("app")[0].Node, Deadline: c.now + 1e9})
	c.advance(time.Hour)
	c.wantNewest("app", 2, fsm.Rolling, "")
	c.wantWait("app", "waiting for migrate to complete", false)
	for _, row := range c.s.Rotation("app") {
		if n, _ := c.s.Node(row.Node); row.Image != "app:1" || n.Leaving() {
			t.Errorf("row = %+v, want app:1 on a node that is not drained", row)
		}
	}
	if sv, _ := c.s.Service("app"); sv.Task.Attempt != 0 || len(c.s.Rotation("app")) != 2 {
		t.Fatalf("task = %+v with %d serving, want no task and 2", sv.Task, len(c.s.Rotation("app")))
	}

	c.exit("migrate", false)
	c.wantWait("app", "but it has failed", true)
	c.deploy(migration("migrate:3"))
	c.exit("migrate", true)
	c.wantStarts("app:2", 0)
	sv, _ := c.s.Service("app")
	c.apply(fsm.EndTask{Service: "app", Build: 2, Attempt: 1, Node: sv.Task.Node, Good: true})
	c.advance(2 * time.Minute)
	c.wantNewest("app", 2, fsm.Good, "2 of 2")
}

func TestLostDependencyBlocksOnlyNewBuilds(t *testing.T) {
	web := dependent("web:1", "app", appspec.ConditionHealthy)
	web.Name = "web"
	c := newLifecycleCluster(t, appspec.Spec{Name: "db", Image: "db:1"}, dependent("app:1", "db", appspec.ConditionHealthy), web)
	c.advance(time.Minute)
	c.apply(fsm.StopService{Service: "db", Stopped: true})
	c.deploy(dependent("app:1", "db", appspec.ConditionStarted))
	c.wantNewest("app", 2, fsm.Good, "")
	c.wantStarts("app:1", 1)

	web.Image = "web:2"
	c.deploy(dependent("app:2", "db", appspec.ConditionStarted), web)
	c.wantWait("web", "app is waiting for db to start, but it is stopped", true)
	c.apply(fsm.RemoveService{Name: "db"})
	c.wantWait("app", "it has been removed", true)
	c.apply(fsm.RollBack{Service: "app", Left: 3, To: 2})
	c.advance(time.Minute)
	c.wantNewest("web", 2, fsm.Good, "")
	c.wantStarts("app:2", 0)
}

// Whatever operators and nodes do, a service that runs once has one container at most, a finished
// build gets no other, and a dependent starts no build before its dependency has completed.
func TestRunsNeverOverlapOrRepeat(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := &randomState{t: t, s: &fsm.State{}, now: 1e12}
		_ = w.apply(fsm.InitCluster{ClusterID: "c1", Level: appspec.ComposeLevel})
		for _, id := range []string{"a", "b", "c"} {
			_ = w.apply(fsm.PutNode{Node: fsm.Node{ID: id, Addr: id, APIAddr: "api-" + id, RaftAddr: "raft-" + id}})
		}
		jobs := map[string]appspec.Job{"backup": {Schedule: "* * * * *", Command: []string{"backup"}}}
		_ = w.apply(fsm.PutService{Spec: appspec.Spec{Name: "s0", Image: "x", RunOnce: true, Jobs: jobs,
			Restart: rapid.SampledFrom([]string{"", "on-failure", "on-failure:1"}).Draw(t, "retries")}.WithDefaults()})
		_ = w.apply(fsm.PutService{Spec: appspec.Spec{Name: "s1", Image: "x", DependsOn: map[string]string{"s0": appspec.ConditionCompleted},
			Jobs: jobs, Restart: rapid.SampledFrom([]string{"", "on-failure"}).Draw(t, "restart")}.WithDefaults()})
		released := map[uint64]bool{} // builds of s1 that were the newest while s0 had completed
		for range rapid.IntRange(20, 150).Draw(t, "steps") {
			w.now += rapid.Int64Range(0, 20_000).Draw(t, "ms")
			switch rapid.IntRange(0, 6).Draw(t, "kind") {
			case 6:
				if app, ok := w.s.Service("s1"); ok && !app.Removing {
					app.Spec.Ports = []appspec.PublishedPort{{Public: rapid.IntRange(8000, 8004).Draw(t, "port"), Container: 80}}
					_ = w.apply(fsm.PutService{Spec: app.Spec})
				}
			case 4:
				for _, a := range append(planDrain(w.s, w.randomReports(), w.now), planJobs(w.s, w.now, time.UnixMilli(w.now))...) {
					_ = w.apply(a.Command)
				}
			case 5:
				if len(w.s.Containers) > 0 {
					report := observationOf(rapid.SampledFrom(w.s.Containers).Draw(t, "completes"), fsm.Stopped)
					report.Completed = true
					_ = w.apply(report)
				}
			default:
				w.step()
			}
			job, _ := w.s.Service("s0")
			app, _ := w.s.Service("s1")
			if rows := w.s.Rows("s0"); len(rows) > 1 || len(rows) == 1 && len(job.FinishedContainers()) > 0 && rows[0].Build == job.Newest().Build {
				t.Fatalf("rows = %+v, with finished containers %+v", rows, job.FinishedContainers())
			}
			released[app.Newest().Build] = released[app.Newest().Build] || job.Completed()
			for _, row := range w.s.Rows("s1") {
				if !released[row.Build] {
					t.Fatalf("build %d of s1 started before s0 had completed", row.Build)
				}
			}
		}
		checkFixedPoint(t, w)
	})
}

func TestLongRunningContainerCompletesOnlyWithoutAPort(t *testing.T) {
	for _, tc := range []struct {
		health appspec.Health
		starts int
	}{
		{appspec.Health{Type: appspec.HealthTCP}, 2},
		{appspec.Health{Command: []string{"ping"}, Fallback: appspec.HealthTCP}, 2},
		{appspec.Health{Command: []string{"ping"}}, 1},
		{appspec.Health{Type: appspec.HealthNone}, 1},
	} {
		c := newLifecycleCluster(t, appspec.Spec{Name: "db", Image: "db:1", Restart: appspec.RestartOnFailure, Health: tc.health})
		c.advance(11 * time.Minute)
		c.exit("db", true)
		c.wantStarts("db:1", tc.starts)
	}
}

func TestJobWaitsUntilItsServiceHasCompleted(t *testing.T) {
	spec := migration("migrate:1")
	spec.Jobs = map[string]appspec.Job{"vacuum": {Schedule: "@daily", Command: []string{"vacuum"}}}
	c := newLifecycleCluster(t, spec)
	wantObstacle := func(want string) {
		t.Helper()
		if got := JobObstacle(c.s, c.s.Services[0], "vacuum"); got != want {
			t.Errorf("obstacle = %q, want %q", got, want)
		}
	}
	wantObstacle("the service has not completed")
	c.apply(fsm.StopService{Service: "migrate", Stopped: true})
	c.exit("migrate", true) // before it is stopped
	c.apply(fsm.StopService{Service: "migrate"})
	wantObstacle("")
}
