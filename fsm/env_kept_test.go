package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"orch/fsm/appspec"
)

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
