package control

import (
	"slices"
	"strings"
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// migrationCluster has the project shop, whose services all run version 1.
type migrationCluster struct {
	*lifecycleCluster
	specs map[string]appspec.Spec
}

func shopService(name string, dependencies ...string) appspec.Spec {
	s := appspec.Spec{Name: name, Project: "shop", Private: true, DependsOn: map[string]string{}}
	for _, dependency := range dependencies {
		s.DependsOn[dependency] = appspec.ConditionHealthy
	}
	return s
}

func migratingService(name string, dependencies ...string) appspec.Spec {
	s := shopService(name, dependencies...)
	s.Before = []string{"migrate"}
	return s
}

func newMigrationCluster(t *testing.T, specs ...appspec.Spec) migrationCluster {
	c := migrationCluster{newLifecycleCluster(t), map[string]appspec.Spec{}}
	c.apply(fsm.SetLevel{Level: fsm.SafeDefaultsLevel, Seen: c.s.Applied})

	for _, s := range specs {
		c.specs[s.Name] = s
		c.update(s.Name, "shop:1")
		c.advance(30 * time.Second)
		if len(s.Before) > 0 {
			c.migrate(s.Name, true)
		}
	}
	return c
}

// update applies a service as orchctl does, after the newest revisions of other services.
func (c migrationCluster) update(name, image string, after ...string) {
	c.t.Helper()
	spec := c.specs[name]
	spec.Image = image

	put := fsm.PutService{Spec: spec.WithDefaults()}
	for _, other := range after {
		put.After = append(put.After, fsm.Migration{Service: other, Revision: c.named(other).Newest().Number})
	}
	c.apply(put)
}

func (c migrationCluster) named(service string) fsm.Service {
	sv, _ := c.s.Service(service)
	return sv
}

// migrate ends the running before command of a service.
func (c migrationCluster) migrate(service string, succeeds bool) {
	c.t.Helper()
	task := c.named(service).Task
	if task.Phase != fsm.Running {
		c.t.Fatalf("the before command of %s is not running: %+v", service, task)
	}

	c.apply(fsm.EndTask{Service: service, Build: task.Build, Attempt: task.Attempt, Node: task.Node, Good: succeeds})
	c.advance(time.Minute)
}

// cancelMigration reports the end of a before command that is no longer wanted.
func (c migrationCluster) cancelMigration(service string) {
	c.t.Helper()
	task := c.named(service).Task
	c.apply(fsm.EndTask{Service: service, Build: task.Build, Attempt: task.Attempt, Node: task.Node, Canceled: true})
	c.advance(time.Minute)
}

func (c migrationCluster) wantRuns(service, image string) {
	c.t.Helper()
	rows := c.s.Rows(service)
	if len(rows) == 0 || slices.ContainsFunc(rows, func(row fsm.Container) bool { return row.Image != image }) {
		c.t.Fatalf("%s has the containers %+v, want only %s", service, rows, image)
	}
}

func (c migrationCluster) wantRolledOut(service, image string) {
	c.t.Helper()
	c.wantRuns(service, image)
	if r := c.named(service).Newest(); r.Outcome != fsm.Good || r.Spec.Image != image {
		c.t.Fatalf("%s of %s is %s (%s), want %s to be rolled out", r.Spec.Image, service, r.Outcome, r.Reason, image)
	}
}

// wantReturned checks that the second revision of a service has been rolled back.
func (c migrationCluster) wantReturned(service, reason string) {
	c.t.Helper()
	c.wantRolledOut(service, "shop:1")
	if r := c.named(service).Revisions[1]; r.Outcome != fsm.Failed || !strings.Contains(r.Reason, reason) {
		c.t.Fatalf("the update of %s is %s (%s), want it failed with %q", service, r.Outcome, r.Reason, reason)
	}
}

// duringMigration returns a cluster in which jobs waits for the running migration of web.
func duringMigration(t *testing.T) migrationCluster {
	c := newMigrationCluster(t, migratingService("web"), shopService("jobs"))
	c.update("web", "shop:2")
	c.update("jobs", "shop:2", "web")
	c.advance(5 * time.Minute)

	c.wantRuns("jobs", "shop:1")
	c.wantWait("jobs", "waiting for the before command of web", false)
	return c
}

func TestCodeWaitsForItsMigration(t *testing.T) {
	c := duringMigration(t)
	c.exit("jobs", false)
	c.wantRuns("jobs", "shop:1")
	if r, ok := servingRevision(c.s, c.named("jobs")); !ok || r.Spec.Image != "shop:1" || len(c.s.Rotation("jobs")) != 1 {
		t.Errorf("scheduled jobs run %s (%t), want shop:1 beside a repaired container", r.Spec.Image, ok)
	}

	c.migrate("web", true)
	c.wantRolledOut("jobs", "shop:2")
}

func TestCodeReturnsIfItsMigrationFails(t *testing.T) {
	c := duringMigration(t)
	c.migrate("web", false)
	c.wantReturned("jobs", "the before command of web, but that has failed")
	c.wantStarts("shop:2", 0)
}

func TestMigrationThatEndsBetweenTwoServicesOfAnApply(t *testing.T) {
	for _, succeeds := range []bool{true, false} {
		c := newMigrationCluster(t, migratingService("web"), shopService("jobs"))
		c.update("web", "shop:2")
		c.advance(time.Minute)
		c.migrate("web", succeeds)

		spec := c.named("jobs").Spec
		spec.Image = "shop:2"
		c.apply(fsm.PutService{Spec: spec, After: []fsm.Migration{{Service: "web", Revision: 2}}})
		c.advance(time.Minute)

		if succeeds {
			c.wantRolledOut("jobs", "shop:2")
		} else {
			c.wantReturned("jobs", "that has failed")
		}
	}
}

func TestRestartAndVariablesDoNotSkipTheMigration(t *testing.T) {
	c := duringMigration(t)
	c.apply(fsm.PutService{Spec: c.named("jobs").Spec, Restart: "again"})
	c.apply(fsm.SetEnv{Request: "env", Services: []fsm.ServiceEnv{
		{Service: "web", Base: 2, Values: map[string]string{"A": "sealed"}},
		{Service: "jobs", Base: 3, Values: map[string]string{"A": "sealed"}},
	}})
	c.advance(time.Minute)
	c.wantStarts("shop:2", 0)

	c.migrate("web", true)
	c.wantRolledOut("jobs", "shop:2")
}

func TestWaitForAMigrationAlwaysEnds(t *testing.T) {
	for name, test := range map[string]func(c migrationCluster){
		"web is removed": func(c migrationCluster) {
			c.apply(fsm.RemoveService{Name: "web"})
			c.advance(time.Minute)
			c.wantReturned("jobs", "has been removed")
		},
		"web is stopped and started": func(c migrationCluster) {
			c.apply(fsm.StopService{Service: "web", Stopped: true})
			c.cancelMigration("web")
			c.wantWait("jobs", "run 'orchctl start web'", true)

			c.apply(fsm.StopService{Service: "web"})
			c.advance(time.Minute)
			c.migrate("web", true)
			c.wantRolledOut("jobs", "shop:2")
		},
		"web is rolled back": func(c migrationCluster) {
			c.apply(fsm.RollBack{Service: "web", Left: 2, To: 1})
			c.cancelMigration("web")
			c.wantReturned("jobs", "another version")
		},
		"jobs is rolled back": func(c migrationCluster) {
			c.apply(fsm.RollBack{Service: "jobs", Left: 2, To: 1})
			c.advance(time.Minute)
			c.wantRolledOut("jobs", "shop:1")
		},
		"only web gets another image": func(c migrationCluster) {
			c.update("web", "shop:3")
			c.cancelMigration("web")
			c.migrate("web", true)
			c.wantReturned("jobs", "another version")
		},
		"only jobs gets another image": func(c migrationCluster) {
			c.update("jobs", "other:1")
			c.advance(time.Minute)
			c.wantRolledOut("jobs", "other:1")
		},
		"web gets another command": func(c migrationCluster) {
			spec := c.named("web").Spec
			spec.Before = []string{"migrate", "--fake"}
			c.apply(fsm.PutService{Spec: spec})
			c.cancelMigration("web")
			c.wantStarts("shop:2", 0)

			c.migrate("web", true)
			c.wantRolledOut("jobs", "shop:2")
		},
		"web loses its command": func(c migrationCluster) {
			c.specs["web"] = shopService("web")
			c.update("web", "shop:2")
			c.cancelMigration("web")
			c.wantRolledOut("jobs", "shop:2")
		},
		"web begins to depend on jobs": func(c migrationCluster) {
			c.specs["web"] = migratingService("web", "jobs")
			c.update("web", "shop:3")
			c.cancelMigration("web")
			c.migrate("web", true)
			c.wantRolledOut("jobs", "shop:2")
			c.wantRolledOut("web", "shop:3")
		},
		"jobs is stopped until web has had another update": func(c migrationCluster) {
			c.apply(fsm.StopService{Service: "jobs", Stopped: true})
			c.migrate("web", true)
			c.update("web", "shop:3")
			c.advance(time.Minute)
			c.migrate("web", false)

			c.apply(fsm.StopService{Service: "jobs"})
			c.advance(time.Minute)
			c.wantRolledOut("jobs", "shop:2")
		},
	} {
		t.Run(name, func(t *testing.T) { test(duringMigration(t)) })
	}
}

func TestApplyThatReplacesAWaitingUpdateFindsItUnchanged(t *testing.T) {
	c := duringMigration(t)
	c.apply(fsm.LockProject{Project: "shop", ID: "next"})
	c.apply(fsm.RemoveService{Name: "web",
		Deployment: &fsm.DeploymentRequest{ID: "next", Command: fsm.CommandApply, Remaining: []string{"jobs"}}})

	c.advance(fsm.ApplyLockTTL / 2)
	c.wantNewest("jobs", 2, fsm.Rolling, "")

	c.advance(time.Minute) // its orchctl was killed
	c.wantReturned("jobs", "has been removed")
}

func TestCodeWaitsForTwoMigrations(t *testing.T) {
	c := newMigrationCluster(t, migratingService("web"), migratingService("admin"), shopService("jobs"))
	c.update("web", "shop:2")
	c.update("admin", "shop:2", "web")
	c.update("jobs", "shop:2", "web", "admin")
	c.advance(time.Minute)

	c.migrate("admin", true)
	c.wantRolledOut("admin", "shop:2")
	c.wantRuns("jobs", "shop:1")

	c.migrate("web", true)
	c.wantRolledOut("jobs", "shop:2")
}

func TestServicesThatNeverWaitForAMigration(t *testing.T) {
	other := shopService("other")
	other.Project = "blog"
	c := newMigrationCluster(t, shopService("queue"), shopService("cache", "queue"), migratingService("web", "cache"), other)
	c.specs["added"] = shopService("added")

	c.update("web", "shop:2")
	names := []string{"queue", "cache", "added", "other"}
	for _, name := range names {
		c.update(name, "shop:2", "web")
	}
	c.advance(3 * time.Minute)

	for _, name := range names {
		c.wantRolledOut(name, "shop:2")
	}
	c.migrate("web", true)
}

func TestOneTimeServiceRunsAheadOfABeforeCommand(t *testing.T) {
	c := newMigrationCluster(t, migratingService("web"))
	c.specs["migrate"] = appspec.Spec{Name: "migrate", Project: "shop", RunOnce: true}

	for _, image := range []string{"shop:2", "shop:3"} {
		c.update("web", image)
		c.update("migrate", image, "web")
		c.advance(10 * time.Second)
		c.wantRuns("migrate", image)

		c.exit("migrate", true)
		c.migrate("web", true)
	}
}
