package fsm

import (
	"fmt"
	"maps"
	"testing"

	"orch/fsm/appspec"
)

// setEnv returns the command that gives services the variable TOKEN, or removes it if value is empty.
func (c *shopCluster) setEnv(value string, services ...string) SetEnv {
	command := SetEnv{Request: fmt.Sprint("env-", c.Applied), By: "alice"}
	for _, name := range services {
		change := ServiceEnv{Service: name, Base: c.service(name).Newest().Number}
		if value != "" {
			change.Values = map[string]string{"TOKEN": value}
		}
		command.Services = append(command.Services, change)
	}
	return command
}

func (c *shopCluster) deployEnv(value string, services ...string) {
	c.t.Helper()
	c.do(c.setEnv(value, services...))
	c.wantNoMigration()
	c.rollOut()
}

func (c *shopCluster) wantToken(want string, services ...string) {
	c.t.Helper()
	for _, name := range services {
		if got := c.service(name).Spec.Environment()["TOKEN"]; got != want {
			c.t.Fatalf("TOKEN of %s = %q, want %q", name, got, want)
		}
	}
}

func (c *shopCluster) wantNoMigration() {
	c.t.Helper()
	for _, sv := range c.Services {
		if c.migrates(sv.Name) {
			c.t.Fatalf("revision %d of %s runs a migration", sv.Newest().Number, sv.Name)
		}
	}
}

// wantReplacement checks that a service's container is outdated, and what its replacement runs.
func (c *shopCluster) wantReplacement(name, image, token string) {
	c.t.Helper()
	if row := c.Rows(name)[0]; row.Build == c.service(name).Newest().Build {
		c.t.Fatalf("the container of %s is kept with build %d", name, row.Build)
	}
	c.startContainer(name)
	if spec := c.service(name).SpecOf(c.Rows(name)[0]); spec.Image != image || spec.Environment()["TOKEN"] != token {
		c.t.Fatalf("%s runs %s with %v, want %s with TOKEN=%s", name, spec.Image, spec.Environment(), image, token)
	}
}

func TestSetEnvIsOneDeploymentWithoutMigrations(t *testing.T) {
	c := newShop(t, shopSeed(1))
	command := c.setEnv("one", "db", "seed", "web")
	c.do(command)
	c.wantNoMigration()
	if old := c.service("db").SpecOf(c.Rows("db")[0]); old.EnvSet != nil {
		t.Errorf("the old container has the variables %v", old.EnvSet)
	}
	c.wantReplacement("db", "db:1", "one")
	c.rollOut()
	c.wantResults(Good, Good)
	if d := c.latest(); d.Request.Command != CommandEnv || d.By != "alice" || d.Migrated || d.NewImage {
		t.Errorf("deployment = %+v, want env by alice, without a migration or a new image", d)
	}
	c.wantNoChange(command)
	c.wantNoChange(c.setEnv("one", "db", "seed", "web"))
	c.wantNoChange(PutService{Spec: shopWeb(1)})

	for i := range 2 * MaxRevisions {
		c.deployEnv(fmt.Sprint(i), "seed", "web")
	}
	build, scaled := c.service("web").Newest().Build, shopWeb(1)
	scaled.Scale.Max++
	c.apply(DeploymentRequest{}, scaled, shopSeed(1))
	if c.wantNoMigration(); c.service("web").Newest().Build != build {
		t.Error("a change of scale.max replaces the containers")
	}
	c.apply(DeploymentRequest{}, shopWeb(2), shopSeed(2))
	if c.wantToken(fmt.Sprint(2*MaxRevisions-1), "seed", "web"); !c.migrates("web") || !c.migrates("seed") {
		t.Error("a new image runs no migration")
	}
}

func TestVariableKeepsItsAuthorUntilItChanges(t *testing.T) {
	c := newShop(t)
	c.do(c.setEnv("one", "web"))
	want := map[string]appspec.SetVariable{"TOKEN": {Value: "one", By: "alice", At: c.Stamp}}
	more := c.setEnv("one", "web")
	more.By, more.Services[0].Values["MODE"] = "bob", "fast"
	c.do(more)
	want["MODE"] = appspec.SetVariable{Value: "fast", By: "bob", At: c.Stamp}
	if got := c.service("web").Spec.EnvSet; !maps.Equal(got, want) {
		t.Errorf("variables = %v, want %v", got, want)
	}
}

func TestSetEnvChangesAllServicesOrNone(t *testing.T) {
	c := newShop(t)
	stale := c.setEnv("one", "db", "web")
	c.deploy(DeploymentRequest{Checkpoint: c.checkpoint("db").Checkpoint}, shopWeb(2))
	for want, command := range map[error]SetEnv{ErrStale: stale, ErrNoSuchService: c.setEnv("one", "db", "none")} {
		c.wantRefused(command, want, "")
		_ = c.try(command)
		c.wantToken("", "db", "web")
	}
	c.do(c.withDataTo(1))
	c.wantRefused(c.setEnv("one", "web"), ErrProjectConflict, "rollback")
}

func TestVariablesSurviveRollbacks(t *testing.T) {
	for name, rollBack := range map[string]func(c *shopCluster){
		"service": func(c *shopCluster) {
			for _, name := range []string{"db", "web"} {
				to, _ := c.service(name).RollbackTarget()
				c.do(RollBack{Service: name, Left: c.service(name).Newest().Number, To: to.Number})
			}
		},
		"project": func(c *shopCluster) {
			to, _ := c.DefaultRollback("shop")
			c.do(c.rollBackTo(to.Number))
		},
		"with data": func(c *shopCluster) {
			c.do(c.withDataTo(1))
			c.settle()
		},
	} {
		for _, values := range [][]string{{"one"}, {"one", "two"}, {"one", ""}} {
			t.Run(fmt.Sprint(name, values), func(t *testing.T) {
				c, want := newShop(t, shopSeed(1)), values[len(values)-1]
				c.deploy(c.checkpoint("db"), shopStore("db", 2), shopWeb(2))
				for _, value := range values {
					c.deployEnv(value, "db", "seed", "web")
				}
				rollBack(c)
				c.wantRunning("db:1", "seed:1", "web:1")
				c.wantToken(want, "db", "seed", "web")
				if c.wantNoMigration(); name != "with data" { // which has stopped the container
					c.wantReplacement("db", "db:1", want)
				}
			})
		}
	}
}

func TestRollbackOfASettingKeepsTheContainers(t *testing.T) {
	c, scaled := newShop(t), shopWeb(1)
	scaled.Scale.Max++
	c.deploy(DeploymentRequest{}, scaled)
	c.deployEnv("one", "web")
	c.do(c.rollBackTo(1))
	c.wantNoMigration()
	if web := c.service("web"); web.Newest().Build != 3 || web.Spec.Scale != shopWeb(1).Scale {
		t.Errorf("revision = %+v, want build 3 with the earlier scale", web.Newest())
	}
}

func TestVariablesAloneAreNothingToRollBack(t *testing.T) {
	c := newShop(t, shopService("worker", 1))
	c.do(StopService{Service: "worker", Stopped: true}) // its rollout never ends
	c.deployEnv("one", "web", "worker")
	if to, err := c.DefaultRollback("shop"); err == nil {
		t.Errorf("the project would return to deployment %d", to.Number)
	}
	if to, ok := c.service("web").RollbackTarget(); ok {
		t.Errorf("web would return to revision %d", to.Number)
	}
	c.wantNoChange(c.rollBackTo(1))
}

func TestFailedApplyKeepsVariables(t *testing.T) {
	c := newShop(t, shopService("worker", 1), shopService("idle", 1))
	c.do(StopService{Service: "idle", Stopped: true})
	c.deployEnv("one", "idle", "web", "worker")
	c.apply(DeploymentRequest{Atomic: true}, shopWeb(2), shopService("worker", 2), shopService("idle", 2))
	c.fail("web")
	atomic := c.rollBackTo(2)
	atomic.Atomic = true
	c.do(atomic)
	c.wantRunning("db:1", "web:1", "worker:1")
	c.wantToken("one", "idle", "web", "worker")
}

func TestFailedReleaseKeepsVariablesThatHaveNotRun(t *testing.T) {
	c := newShop(t).atNewestLevel()
	c.do(c.setEnv("only-copy", "web"))
	c.apply(DeploymentRequest{}, shopWeb(2))
	c.do(c.setEnv("bad", "web"))
	c.do(RollBack{Service: "web", Left: 4, To: 1, Failed: true})
	c.wantToken("only-copy", "web")
}

func TestSetEnvDoesNotBringBackARolledBackService(t *testing.T) {
	c := newShop(t).atNewestLevel()
	c.deploy(DeploymentRequest{}, shopService("worker", 1))
	c.do(c.rollBackTo(1))
	c.deployEnv("one", "web", "worker")
	c.do(c.setEnv("bad", "web", "worker"))
	c.do(RollBack{Service: "web", Left: 3, To: 2, Failed: true})
	c.wantToken("one", "web", "worker")
	c.deploy(DeploymentRequest{}, shopWeb(2))
	c.do(c.rollBackTo(4))
	c.wantRunning("db:1", "web:1")
}

func TestFailedSetEnvReturnsEarlierValuesEverywhere(t *testing.T) {
	c := newShop(t, shopSeed(1), shopService("idle", 1))
	all := []string{"db", "idle", "seed", "web"}
	c.deployEnv("one", all...)
	c.do(StopService{Service: "idle", Stopped: true})
	command := c.setEnv("bad", all...)
	c.do(command)
	c.startContainer("db")
	c.do(EndRollout{Service: "db", Revision: 3, Outcome: Good}, RollBack{Service: "web", Left: 3, To: 2, Failed: true})
	c.wantToken("one", all...)
	c.wantNoMigration()
	c.wantReplacement("db", "db:1", "one")
	c.rollOut()
	c.wantResults(Good, Good, Failed)
	c.wantNoChange(command)
	if build := c.service("web").Newest().Build; build != 2 {
		t.Errorf("web has build %d, want that of the containers that still serve", build)
	}
}

func TestUndoneSetEnvSkipsNoPendingMigration(t *testing.T) {
	c := newShop(t)
	c.apply(DeploymentRequest{}, shopWeb(2))
	c.do(c.setEnv("bad", "db", "web"))
	c.do(RollBack{Service: "db", Left: 2, To: 1, Failed: true})
	c.wantToken("", "db", "web")
	if web := c.service("web"); web.Spec.Image != "web:2" || !web.NeedsBeforeTask() || web.Newest().From != 0 {
		t.Errorf("revision = %+v, want the update to web:2, waiting for its before command", web.Newest())
	}
}

func TestSetEnvStartsNoMigrationThatARollbackHasSkipped(t *testing.T) {
	c := newShop(t)
	c.apply(DeploymentRequest{}, shopWeb(2))
	c.apply(DeploymentRequest{}, shopWeb(3))
	c.do(RollBack{Service: "web", Left: 3, To: 2})
	c.deployEnv("one", "web")
}

func TestSetVariablesWinAndAreMasked(t *testing.T) {
	c, web := newShop(t), shopWeb(1)
	web.Env, web.SecretEnv = map[string]string{"TOKEN": "file"}, map[string]string{"OTHER": "kept"}
	c.deploy(DeploymentRequest{}, web)
	c.deployEnv("first-s3cret", "web")
	c.deployEnv("postgres://app:hunter2-zq@db/shop", "web")
	c.wantToken("postgres://app:hunter2-zq@db/shop", "web")
	c.deployEnv("", "web")
	c.wantToken("file", "web")
	got := c.service("web").RedactSecrets("first-s3cret, hunter2-zq", func(s appspec.Spec) (appspec.Spec, error) {
		return s, nil
	})
	if got != "(secret), (secret)" {
		t.Errorf("output = %q, want both values masked", got)
	}
}
