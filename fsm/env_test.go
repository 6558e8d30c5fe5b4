package fsm

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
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
				to, _ := c.RollbackTarget(c.service(name))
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
	if to, ok := c.RollbackTarget(c.service("web")); ok {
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

// setKept is setEnv for an absent service of the shop.
func (c *shopCluster) setKept(value, service string) SetEnv {
	kept, _ := c.FindKeptEnv("shop", service, service)
	change := ServiceEnv{Project: "shop", Service: service, NameInFile: service, Base: kept.Index}
	if value != "" {
		change.Values = map[string]string{"TOKEN": value}
	}
	return SetEnv{Request: fmt.Sprint("env-", c.Applied), By: "alice", Services: []ServiceEnv{change}}
}

func (c *shopCluster) wantKept(want ...string) {
	c.t.Helper()
	var got []string
	for _, k := range c.KeptEnv {
		got = append(got, k.Service+"="+k.Variables["TOKEN"].Value)
	}
	if !slices.Equal(got, want) {
		c.t.Fatalf("kept variables = %q, want %q", got, want)
	}
}

func shopAtLevel(t *testing.T, level int) *shopCluster {
	c := newShop(t, shopService("worker", 1))
	state := *c.State
	state.Level = level
	c.State = &state
	return c
}

func TestVariablesOutliveTheirService(t *testing.T) {
	for level, want := range map[int]string{DeploymentLevel: "", IntegrityLevel: "one"} {
		c := shopAtLevel(t, level)
		c.deployEnv("one", "db", "worker")
		c.do(RemoveService{Name: "worker"}, RemoveService{Name: "db"}) // db still has its container
		c.do(PutService{Spec: shopService("worker", 2)}, PutService{Spec: shopStore("db", 1)})
		c.wantToken(want, "db", "worker")
		c.wantKept()
	}
}

func TestKeptVariablesAreSetAndUnset(t *testing.T) {
	c := shopAtLevel(t, IntegrityLevel)
	first, concurrent := c.setKept("one", "mail"), c.setKept("two", "mail")
	concurrent.Request = "other"
	c.do(first)
	c.wantNoChange(first)
	c.wantRefused(concurrent, ErrStale, "mail")
	c.wantRefused(c.setKept("one", "web"), ErrStale, "web")
	c.wantRefused(c.setKept("one", "Not a name"), ErrOutOfRange, "expected a name")
	c.wantKept("mail=one")

	planned := shopService("mail", 1)
	planned.EnvSet = c.KeptEnv[0].Variables
	c.do(c.setKept("", "mail"), PutService{Spec: planned})
	c.wantToken("", "mail")
}

func TestKeptVariablesStayInTheirProject(t *testing.T) {
	c := shopAtLevel(t, IntegrityLevel)
	other := shopService("mail", 1)
	other.Project = "blog"
	c.do(c.setKept("one", "mail"), PutService{Spec: other})
	c.wantToken("", "mail")
	c.do(c.setEnv("theirs", "mail"))
	c.wantRefused(PutService{Spec: shopService("mail", 1)}, ErrProjectConflict, "keeps another value")

	separated := shopService("shop-mail", 1)
	separated.Separated.Services = map[string]string{"mail": "shop-mail"}
	c.wantRefused(PutService{Spec: separated}, ErrStale, "variables")
	separated.EnvSet = map[string]appspec.SetVariable{"TOKEN": {Value: "resealed",
		At: c.KeptEnv[0].Variables["TOKEN"].At}}
	c.do(PutService{Spec: separated})
	c.wantToken("resealed", "shop-mail")
	c.wantKept()
}

func TestProjectWithOnlyVariablesStaysUntilItIsRemoved(t *testing.T) {
	for _, deletion := range []Command{RemoveProject{Name: "blog"}, DropKeptEnv{Project: "blog"}} {
		c := shopAtLevel(t, IntegrityLevel)
		set, last := c.setKept("one", "mail"), shopService("feed", 1)
		set.Services[0].Project, last.Project = "blog", "blog"
		c.do(set, PutService{Spec: last}, PutService{Spec: shopService("feed", 1)}) // the shop adopts it
		c.wantKept("mail=one")
		c.do(deletion)
		c.wantKept()
		if len(c.EnvUndos) > 0 {
			t.Errorf("%T leaves %+v", deletion, c.EnvUndos)
		}
	}
}

func TestFailedSetEnvReturnsKeptVariablesToo(t *testing.T) {
	c := shopAtLevel(t, IntegrityLevel)
	c.do(c.setKept("one", "mail"))
	both := c.setEnv("bad", "web")
	both.Services = append(both.Services, c.setKept("bad", "mail").Services...)
	c.do(both)
	c.wantKept("mail=bad")
	c.do(RollBack{Service: "web", Left: 2, To: 1, Failed: true})
	c.wantKept("mail=one")
}

func TestRestoreReplacesNoKeptVariable(t *testing.T) {
	c := shopAtLevel(t, IntegrityLevel)
	saved := KeptEnv{Project: "shop", Service: "mail", NameInFile: "mail",
		Variables: map[string]appspec.SetVariable{"TOKEN": {Value: "old"}, "MODE": {Value: "fast"}}}
	c.do(c.setKept("new", "mail"), RestoreKeptEnv{Kept: saved})
	c.wantKept("mail=new")
	if got := c.KeptEnv[0].Names(); len(got) != 2 {
		t.Errorf("variables = %q, want MODE too", got)
	}
	c.wantNoChange(RestoreKeptEnv{Kept: saved})
	saved.Service, saved.NameInFile = "web", "web"
	c.wantRefused(RestoreKeptEnv{Kept: saved}, ErrProjectConflict, "has been applied since")
}

func TestKeptVariablesCountInTheShare(t *testing.T) {
	c := shopAtLevel(t, IntegrityLevel)
	p, _ := c.Project("shop")
	c.do(PutProject{Name: "shop", Isolated: true, Base: p.Index, Settings: ProjectSettings{MaxShare: 1}},
		Grant{User: User{Name: "ci", Role: RoleDeploy, Key: "88bb", Projects: NewUserScope("shop")}})
	large := strings.Repeat("x", 50_000)
	c.do(c.setKept(large, "mail"))
	more, unset := c.setKept(large, "feed"), c.setKept("", "mail")
	more.By, unset.By = "ci", "ci"
	c.wantRefused(more, ErrLimit, "of specs")
	c.do(unset)
	c.wantKept()
}

func TestFailedSetEnvKeepsTheUndoBeforeIt(t *testing.T) {
	for value, isRollback := range map[string]bool{"bad": false, "one": true} {
		c := shopAtLevel(t, IntegrityLevel)
		c.deployEnv("one", "web", "worker")
		c.deployEnv("two", "web", "worker")
		failing := c.setEnv(value, "web", "worker")
		failing.Rollback = isRollback
		c.do(failing, RollBack{Service: "web", Left: 4, To: 3, Failed: true})
		c.wantToken("two", "web", "worker")
		undo, _ := c.EnvUndo("shop")
		if len(undo.Services) != 2 || undo.Services[0].Earlier["TOKEN"].Value != "one" || undo.Rollback {
			t.Errorf("undo after the failure of %q = %+v, want that of the command before", value, undo)
		}
	}
}

func TestKeptVariablesStayIfTheirApplyFails(t *testing.T) {
	for _, value := range []string{"two", ""} {
		c := shopAtLevel(t, IntegrityLevel)
		c.deployEnv("one", "db")
		c.do(RemoveService{Name: "db"}) // it still has its container
		c.do(c.setKept(value, "db"), PutService{Spec: shopStore("db", 2)})
		c.do(RollBack{Service: "db", Left: 3, To: 2, Failed: true})
		c.wantToken(value, "db")
	}
	c := shopAtLevel(t, IntegrityLevel)
	other := shopService("mail", 1)
	other.Project = "blog"
	c.do(c.setKept("one", "mail"), PutService{Spec: other}, PutService{Spec: shopService("mail", 2)})
	c.do(RollBack{Service: "mail", Left: 2, To: 1, Failed: true})
	c.wantToken("one", "mail")
}

func TestMovedServiceLeavesNoUndo(t *testing.T) {
	c := shopAtLevel(t, IntegrityLevel)
	c.deployEnv("one", "worker")
	c.deployEnv("two", "web", "worker")
	moved := shopService("worker", 1)
	moved.Project = "blog"
	c.do(PutService{Spec: moved})
	undo, _ := c.EnvUndo("shop")
	if len(undo.Services) != 1 || undo.Services[0].Service != "web" || undo.Previous != nil {
		t.Errorf("undo = %+v, want only that of web", undo)
	}
}

func sampleKeptEnv() KeptEnv {
	return KeptEnv{Project: "shop", Service: "shop-web", NameInFile: "web", Variables: sampleEnvSet(),
		Index: 8, Size: 190}
}

// keptEnvSamples all need IntegrityLevel.
func keptEnvSamples() map[string]Command {
	absent := ServiceEnv{Service: "shop-web", Base: 8, Project: "shop", NameInFile: "web",
		Attachments: map[string]appspec.Attachment{"URL": {Database: "shop", ScopedBy: "ci"}}}
	return map[string]Command{
		"151-set-env-level-20-kept": SetEnv{Request: "r1", Rollback: true, Services: []ServiceEnv{absent}},
		"183-drop-kept-env":         DropKeptEnv{Project: "shop", By: "alice"},
		"184-restore-kept-env":      RestoreKeptEnv{Kept: sampleKeptEnv(), By: "alice"},
	}
}

func keptEnvSnapshot() *State {
	replaced := ReplacedEnv{Service: "shop-web", NameInFile: "web", Earlier: sampleEnvSet(), Added: []string{"MODE"},
		NewPasswordOf: "shop"}
	scoped := map[string]appspec.SetVariable{"URL": {Attachment: appspec.Attachment{ScopedBy: "ci"}}}
	undo := EnvUndo{Project: "shop", Request: "r1", Services: []ReplacedEnv{replaced}, Rollback: true, Size: 300,
		Previous:         []ReplacedEnv{{Earlier: scoped}},
		PreviousRollback: true}
	spec := appspec.Spec{Name: "mail", Project: "shop"}
	mail := Service{Name: "mail", Spec: spec,
		Revisions: []Revision{{Number: 1, Build: 1, Spec: spec, TookKeptEnv: true}}}
	return &State{Level: IntegrityLevel, Applied: 9, Projects: []Project{{Name: "shop"}}, Services: []Service{mail},
		KeptEnv: []KeptEnv{sampleKeptEnv()}, EnvUndos: []EnvUndo{undo}}
}

// attach returns the command that gives services the variable TOKEN with sampleAttachment.
func (c *shopCluster) attach(value string, services ...string) SetEnv {
	command := c.setEnv(value, services...)
	for i := range command.Services {
		command.Services[i].Attachments = map[string]appspec.Attachment{"TOKEN": sampleAttachment}
	}
	return command
}

func (c *shopCluster) wantAttachment(want appspec.Attachment, service string) {
	c.t.Helper()
	if got := c.service(service).Spec.EnvSet["TOKEN"].Attachment; got != want {
		c.t.Fatalf("attachment of %s = %+v, want %+v", service, got, want)
	}
}

func TestAttachmentKeepsTheContainersAndLastsAsLongAsTheValue(t *testing.T) {
	c := newShop(t)
	c.deployEnv("url", "web")
	build := c.service("web").Newest().Build
	c.do(c.attach("url", "web"))
	if c.wantNoMigration(); c.service("web").Newest().Build != build {
		t.Error("an attachment replaces the containers")
	}
	c.rollOut()
	c.wantNoChange(c.attach("url", "web"))
	c.wantNoChange(c.setEnv("url", "web"))
	c.deploy(DeploymentRequest{}, shopWeb(2))
	c.do(c.rollBackTo(1))
	c.wantAttachment(sampleAttachment, "web")
	c.do(c.setEnv("other", "web"))
	c.wantAttachment(appspec.Attachment{}, "web")
}

func TestFailedRolloutKeepsTheNewURLOfAnAttachedDatabase(t *testing.T) {
	c := newShop(t)
	c.do(c.attach("old", "db", "web"))
	c.rollOut()
	c.do(c.attach("new", "db", "web"), RollBack{Service: "db", Left: 3, To: 2, Failed: true})
	c.wantToken("new", "db", "web")
	c.wantReplacement("db", "db:1", "new")
	if web := c.service("web").Newest(); web.Number != 3 || web.Outcome != Rolling {
		t.Errorf("revision of web = %d, %s; want its update to go on", web.Number, web.Outcome)
	}

	// No revision with the new URL has been good.
	c.apply(DeploymentRequest{}, shopStore("db", 2))
	c.do(RollBack{Service: "db", Left: 5, To: 2, Failed: true})
	c.wantReplacement("db", "db:1", "new")
}

func TestFailedRolloutReturnsTheVariablesBesideAnAttachedOne(t *testing.T) {
	c := newShop(t)
	c.do(c.attach("old", "db"))
	c.rollOut()
	both := c.attach("new", "db")
	both.Services[0].Values["MODE"] = "bad"
	c.do(both)
	c.startContainer("db")
	c.do(RollBack{Service: "db", Left: 3, To: 2, Failed: true})
	if c.wantReplacement("db", "db:1", "new"); len(c.service("db").Spec.EnvSet) != 1 {
		t.Errorf("variables = %v, want only TOKEN", c.service("db").Spec.EnvSet)
	}
}

func TestFailedRolloutUndoesTheFirstAttachment(t *testing.T) {
	c := newShop(t)
	c.do(c.attach("url", "db", "web"), RollBack{Service: "web", Left: 2, To: 1, Failed: true})
	c.wantToken("", "db", "web")

	c.rollOut()
	c.do(c.attach("url", "web"))
	c.rollOut()
	otherDriver := c.setEnv("url?for=pgx", "web")
	otherDriver.Services[0].Attachments = map[string]appspec.Attachment{
		"TOKEN": {Database: "shop", Driver: "pgx", RestoreHint: sampleAttachment.RestoreHint}}
	c.do(otherDriver)
	c.fail("web")
	c.wantToken("url", "web")
	c.wantAttachment(sampleAttachment, "web")
}

func TestInvalidAttachmentIsRefused(t *testing.T) {
	c, hint := newShop(t), sampleAttachment.RestoreHint
	for _, a := range []appspec.Attachment{
		{RestoreHint: hint},
		{Database: "shop\x1b[2J", RestoreHint: hint},
		{Database: strings.Repeat("x", 64), RestoreHint: hint},
		{Database: "shop", Driver: "a\nb", RestoreHint: hint},
		{Database: "shop", RestoreHint: "orchctl restore"},
		{Database: "shop", RestoreHint: hint + "; date"},
		{Database: "shop", RestoreHint: hint + "\n"},
		{Database: "shop", RestoreHint: "date {time}"},
		{Database: "shop", RestoreHint: hint + strings.Repeat("x", 33)},
	} {
		command := c.attach("url", "web")
		command.Services[0].Attachments["TOKEN"] = a
		c.wantRefused(command, ErrOutOfRange, "attachment.")
		spec := shopWeb(1)
		spec.EnvSet = map[string]appspec.SetVariable{"TOKEN": {Value: "url", Attachment: a}}
		if err := spec.Validate(); err == nil || !strings.Contains(err.Error(), "invalid attachment") {
			t.Errorf("spec with %+v: error = %v, want an invalid attachment", a, err)
		}
	}
}

func TestDeploymentsKnowWhenTheNextMigrationBegan(t *testing.T) {
	c := newShop(t, shopSeed(1))
	c.apply(DeploymentRequest{}, shopWeb(2))
	beforeCommand := c.Stamp + 1000 // that of the next command
	c.fail("web")
	c.apply(DeploymentRequest{}, shopSeed(2))
	placement := c.Stamp + 1000 // the container's first report comes after it has run
	c.migrate("seed")
	for i, want := range []int64{beforeCommand, placement, 0} {
		if got := c.history().Deployments[i].NextMigration; got != want {
			t.Errorf("next migration of deployment %d = %d, want %d", i+1, got, want)
		}
	}
}

func TestRollbackWithDataNeedsVolumesNamedBesideAnAttachedDatabase(t *testing.T) {
	c := newShop(t)
	c.do(c.attach("url", "web"))
	c.rollOut()
	c.deploy(c.checkpoint("db"), shopWeb(2))
	c.wantRefused(c.withDataTo(2), ErrVolumeConflict,
		"lacks database shop; to restore only what it has, add --volume db")
	c.do(c.withDataTo(2, "db"))
	c.settle()
	c.wantRunning("db:1", "web:1")
	if _, err := c.NextDataRollback("shop", 2, nil); !errors.Is(err, ErrVolumeConflict) {
		t.Errorf("a repeat without --volume: error = %v, want a refusal, because the database was not restored", err)
	}
	if undo := c.DataRollbackCommand("shop", 3, c.latest().Volumes); !strings.HasSuffix(undo, "--to 3 --volume db") {
		t.Errorf("undo = %q, want it to name the volume", undo)
	}
}
