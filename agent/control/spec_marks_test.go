package control

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// composeSpec returns a service with one container, as the conversion of a Compose file leaves it.
func composeSpec(name string) appspec.Spec {
	return appspec.Spec{
		Name: name, Image: name + ":1", Project: "shop", ReadOnly: new(false), Init: new(false), DefaultsLevel: appspec.ComposeLevel,
		Private: true, Scale: appspec.Scale{Min: 1, Max: 1},
		Health: appspec.Health{Type: appspec.HealthTCP, StartTimeout: appspec.Duration(10 * time.Minute), Silence: appspec.Duration(5 * time.Minute)},
	}.WithDefaults()
}

func TestSingleComposeContainersAreNotRebalanced(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(*appspec.Spec)
		moves  bool
	}{
		"compose":            {func(*appspec.Spec) {}, false},
		"before level 12":    {func(s *appspec.Spec) { s.Init, s.DefaultsLevel = nil, 0 }, false},
		"may scale":          {func(s *appspec.Spec) { s.Scale.Max = 5 }, false},
		"two containers":     {func(s *appspec.Spec) { s.Scale.Min, s.Scale.Max = 2, 2 }, true},
		"spec of a project":  {func(s *appspec.Spec) { s.Init = nil }, true},
		"spec of no project": {func(s *appspec.Spec) { s.Project = "" }, true},
	} {
		c := newLifecycleCluster(t)
		c.apply(fsm.DrainNode{ID: "c", Deadline: c.now + 1e9})
		for i := range 4 {
			spec := composeSpec(fmt.Sprint("q", i))
			tc.change(&spec)
			c.deploy(spec)
		}
		c.apply(fsm.DrainNode{ID: "c"})
		c.advance(5 * time.Minute)
		if moved := len(c.s.RowsOn("c")) > 0; moved != tc.moves {
			t.Errorf("%s: moved to the undrained node = %t, want %t", name, moved, tc.moves)
		}
	}
}

func TestGuessedCheckReplacesOnlyAfterMinutes(t *testing.T) {
	for name, fallback := range map[string]bool{"port": false, "fallback of a missing command": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newFakeCluster(t, "a", "b")
				defer c.startDefaultRunners("a", "b")()
				_, stop := c.startLeader("b")
				spec := composeSpec("acts")
				if fallback {
					spec.Health.Type, spec.Health.Fallback, spec.Health.Failures = appspec.HealthImage, appspec.HealthTCP, 30
					setHealthCommand(c, func(fsm.Container) (ExecResult, error) { return ExecResult{}, ErrNoHealthCommand })
				}
				c.mustPropose(fsm.PutService{Spec: spec})
				c.waitUntil(time.Minute, "it serves", revisionIs(1, fsm.Good))
				addr, unchanged := rowAddr(mustRow(t, c, 1)), c.sameGenerations(c.generations())

				c.net.stop(addr)
				c.waitUntil(3*time.Second, "out of rotation", healthyRows(0))
				c.holdsFor(time.Minute, "neither replaced nor given a stand-in", unchanged)
				c.net.start(addr)
				c.waitUntil(3*time.Second, "back in rotation", healthyRows(1))

				c.net.stop(addr)
				c.holdsFor(2*time.Minute, "the delay starts again", unchanged)
				if p := Upcoming(c.View(), nowMillis(), nil); len(p) != 1 || p[0].DueMS < 180_000 || p[0].DueMS > 185_000 {
					t.Errorf("pending = %+v, want the replacement in three minutes", p)
				}
				stop()
				_, stop = c.startLeader("a")
				defer stop()
				c.holdsFor(3*time.Minute-time.Second, "a new leader waits too", unchanged)
				c.waitUntil(10*time.Second, "replaced", func(v *fsm.State) bool { return !unchanged(v) && healthyRows(1)(v) })
			})
		})
	}
}

func TestWrittenChecksAndExitsReplaceAtOnce(t *testing.T) {
	closePort := func(c *fakeCluster, row fsm.Container) { c.net.stop(rowAddr(row)) }
	for name, tc := range map[string]struct {
		change func(*appspec.Spec)
		fail   func(*fakeCluster, fsm.Container)
	}{
		"check in x-orch":    {func(s *appspec.Spec) { s.Health.Silence = 0 }, closePort},
		"failures in x-orch": {func(s *appspec.Spec) { s.Health.Failures = 2 }, closePort},
		"spec file":          {func(s *appspec.Spec) { s.ReadOnly = nil }, closePort},
		"exit": {func(*appspec.Spec) {}, func(c *fakeCluster, row fsm.Container) {
			closePort(c, row)
			c.waitUntil(3*time.Second, "out of rotation", healthyRows(0))
			c.mustPropose(observationOf(row, fsm.Stopped))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withTwoNodesAndLeader(t, func(c *fakeCluster) {
				spec := composeSpec("acts")
				tc.change(&spec)
				c.mustPropose(fsm.PutService{Spec: spec})
				c.waitUntil(time.Minute, "it serves", revisionIs(1, fsm.Good))
				tc.fail(c, mustRow(t, c, 1))
				c.waitUntil(3*time.Second, "replaced", func(*fsm.State) bool { return mustRow(t, c, 1).Generation > 1 })
			})
		})
	}
}

func TestServerThatClosesItsPortBeforeItExitsIsRestarted(t *testing.T) {
	c := newLifecycleCluster(t)
	c.apply(fsm.SetLevel{Level: fsm.ProjectLevel, Seen: c.s.Applied})
	spec := composeSpec("web")
	spec.Restart = appspec.RestartOnFailure
	c.deploy(spec)
	c.advance(11 * time.Minute)
	c.apply(fsm.SetStatus{Row: c.s.Rows("web")[0].Row(), Reason: "stopped accepting connections: "})
	c.exit("web", true)
	c.wantStarts("web:1", 2)
}

func TestStopFirstServiceNeverHasTwoContainers(t *testing.T) {
	spec := composeSpec("redis")
	spec.Rollout.Order = appspec.StopFirst
	for name, disturb := range map[string]func(*lifecycleCluster, fsm.Container){
		"restart": func(c *lifecycleCluster, _ fsm.Container) { c.apply(fsm.PutService{Spec: spec, Restart: "again"}) },
		"drain": func(c *lifecycleCluster, row fsm.Container) {
			c.apply(fsm.DrainNode{ID: row.Node, Deadline: c.now + 1e9})
		},
		"hung": func(c *lifecycleCluster, row fsm.Container) {
			c.unhealthy["redis"] = true
			c.apply(fsm.SetStatus{Row: row.Row(), Status: true, Silent: true})
		},
		"start while it stops": func(c *lifecycleCluster, row fsm.Container) {
			c.apply(fsm.Drain{Row: row.Row(), Deadline: c.now})
		},
	} {
		c := newLifecycleCluster(t, spec)
		c.advance(time.Minute)
		disturb(c, c.s.Rows("redis")[0])
		for range 60 {
			if plan := planRows(c.s, c.now); len(c.s.Rows("redis")) > 0 &&
				slices.ContainsFunc(plan, func(a Action) bool { return a.Command.Kind() == fsm.KindPlace }) {
				t.Fatalf("%s: plan = %+v, want no second container", name, plan)
			}
			c.advance(time.Second)
		}
		if len(c.s.Rotation("redis")) != 1 {
			t.Errorf("%s: rows = %+v, want one that serves", name, c.s.Rows("redis"))
		}
	}
}

func TestOptionalDependencyIsAwaitedUntilItFails(t *testing.T) {
	db := appspec.Spec{Name: "db", Image: "db:1", Health: appspec.Health{StartTimeout: appspec.Duration(time.Hour)}}
	dbAfterMigration := db
	dbAfterMigration.DependsOn = map[string]string{"migrate": appspec.ConditionCompleted}
	onMigration := dependent("app:1", "migrate", appspec.ConditionCompleted+appspec.OptionalSuffix)
	onDB := dependent("app:1", "db", appspec.ConditionHealthy+appspec.OptionalSuffix)
	for name, tc := range map[string]struct {
		specs    []appspec.Spec
		then     func(*lifecycleCluster)
		warnings int
	}{
		"completes":                {[]appspec.Spec{migration("m"), onMigration}, func(c *lifecycleCluster) { c.exit("migrate", true) }, 0},
		"fails":                    {[]appspec.Spec{migration("m"), onMigration}, func(c *lifecycleCluster) { c.exit("migrate", false) }, 1},
		"waits for one that fails": {[]appspec.Spec{migration("m"), dbAfterMigration, onDB}, func(c *lifecycleCluster) { c.exit("migrate", false) }, 1},
		"is removed":               {[]appspec.Spec{db, onDB}, func(c *lifecycleCluster) { c.apply(fsm.RemoveService{Name: "db"}) }, 1},
		"is stopped":               {[]appspec.Spec{db, onDB}, func(c *lifecycleCluster) { c.apply(fsm.StopService{Service: "db", Stopped: true}) }, 1},
		"keeps crashing": {[]appspec.Spec{db, onDB}, func(c *lifecycleCluster) {
			for range 3 {
				c.exit("db", false)
			}
		}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			c := newLifecycleCluster(t)
			c.apply(fsm.SetLevel{Level: fsm.ProjectLevel, Seen: c.s.Applied})
			c.unhealthy["db"] = true
			c.deploy(tc.specs...)
			c.wantStarts("app:1", 0)
			c.wantWait("app", "waiting for", false)
			tc.then(c)
			c.advance(5 * time.Second)
			c.wantStarts("app:1", 1)
			if got := strings.Count(fmt.Sprint(c.s.Events), "without the optional dependency"); got != tc.warnings {
				t.Errorf("%d warnings, want %d", got, tc.warnings)
			}
		})
	}
}

func TestOptionalDependencyThatIsCreatedStoppedIsAwaited(t *testing.T) {
	c := newLifecycleCluster(t)
	c.apply(fsm.SetLevel{Level: fsm.ProjectLevel, Seen: c.s.Applied})
	c.apply(fsm.PutService{Spec: migration("m").WithDefaults(), Stopped: true})
	c.deploy(dependent("app:1", "migrate", appspec.ConditionCompleted+appspec.OptionalSuffix))
	c.wantStarts("app:1", 0)
}

func TestMarksOutrankTheValuesOfASpec(t *testing.T) {
	both, written := appspec.SpecMarks{Compose: true, GuessedCheck: true}, appspec.SpecMarks{Compose: true}
	for name, tc := range map[string]struct {
		revision fsm.Revision
		want     appspec.SpecMarks
	}{
		"unmarked conversion":           {fsm.Revision{Spec: composeSpec("web")}, both},
		"unmarked spec file":            {fsm.Revision{}, appspec.SpecMarks{}},
		"written check of five minutes": {fsm.Revision{Spec: composeSpec("web"), Marks: written}, written},
		"marked, with other values":     {fsm.Revision{Marks: both}, both},
	} {
		if got := marksOf(tc.revision); got != tc.want {
			t.Errorf("%s: marks = %+v, want %+v", name, got, tc.want)
		}
	}
}

func TestFailedHealthcheckIsNotTreatedAsItsGuessedFallback(t *testing.T) {
	spec := composeSpec("acts")
	spec.Health.Type, spec.Health.Fallback = appspec.HealthImage, appspec.HealthTCP
	withRolledOutService(t, spec, func(c *fakeCluster, _ func(string)) {
		c.failChecks(503, currentContainers())
		c.waitUntil(30*time.Second, "replaced", firstRowReplaced)
	})
}
