package fsm

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"orch/fsm/appspec"
)

// plainNamesCluster has the isolated project shop, which its first service db has created.
func plainNamesCluster(t *testing.T) *State {
	s := mustApply(t, &State{}, InitCluster{ClusterID: "c1", Level: SafeDefaultsLevel})
	s = mustApply(t, s, PutNode{Node: Node{ID: "n1", RaftAddr: "r", APIAddr: "a"}})
	return mustApply(t, s, PutService{Spec: mounting(privateSpec("shop", "db"), "data"), IsolateNew: true})
}

func refusalOf(s *State, c Command) error {
	_, _, err := Apply(s, s.Applied+1, s.Term, s.Stamp, c)
	return err
}

func TestKindOfNewProject(t *testing.T) {
	s := plainNamesCluster(t)
	s = mustApply(t, s, PutService{Spec: privateSpec("", "old")})
	s = mustApply(t, s, DefineNames{Project: "open"})
	env := ServiceEnv{Service: "web", NameInFile: "web", Project: "blog", Values: map[string]string{"A": "sealed"}}

	for name, c := range map[string]struct {
		command  Command
		project  string
		isolated bool
	}{
		"a service":               {PutService{Spec: privateSpec("blog", "web"), IsolateNew: true}, "blog", true},
		"names":                   {DefineNames{Project: "blog", IsolateNew: true}, "blog", true},
		"variables":               {SetEnv{Services: []ServiceEnv{env}}, "blog", true},
		"the command of 1.0.0":    {PutService{Spec: privateSpec("blog", "web")}, "blog", false},
		"a service that runs":     {PutService{Spec: privateSpec("blog", "old"), IsolateNew: true}, "blog", false},
		"a project that was open": {PutService{Spec: privateSpec("open", "web"), IsolateNew: true}, "open", false},
	} {
		p, exists := mustApply(t, s, c.command).Project(c.project)
		if !exists || p.Isolated != c.isolated || p.PlainNames != c.isolated {
			t.Errorf("%s: project = %+v, want isolated = %t", name, p, c.isolated)
		}
	}
}

func TestPlainNamesBelongToTheirProject(t *testing.T) {
	s := plainNamesCluster(t)
	for _, spec := range []appspec.Spec{privateSpec("blog", "db"), mounting(privateSpec("blog", "pg"), "data")} {
		next, _, err := Apply(s, s.Applied+1, s.Term, s.Stamp, PutService{Spec: spec, IsolateNew: true})
		if _, exists := next.Project("blog"); !errors.Is(err, ErrProjectConflict) || exists {
			t.Errorf("service %s: error = %v, project exists = %t; want a conflict and no project", spec.Name, err, exists)
		}
	}

	s = mustApply(t, s, RemoveService{Name: "db"})
	s = mustApply(t, s, PutService{Spec: privateSpec("postgres", "db")})
	if owner, _ := s.VolumeOwner("data"); owner != "shop" {
		t.Errorf("owner of the volume = %q, want shop", owner)
	}
}

func TestUnusedProjectsOfScriptsMakeRoom(t *testing.T) {
	s := plainNamesCluster(t)
	for i := range MaxProjects + 1 {
		s = mustApply(t, s, DefineNames{Project: fmt.Sprint("branch-", i), IsolateNew: true})
	}
	if !s.IsIsolated("shop") {
		t.Error("the project with a service is gone")
	}
}

func TestAdoptedProjectKeepsWhatItHas(t *testing.T) {
	s := plainNamesCluster(t)
	s = mustApply(t, s, PutService{Spec: isolatedSpec("shop", "web")})
	s = mustApply(t, s, Place{Service: "db", Number: 1, Node: "n1", Port: 8000})
	s = mustApply(t, s, KeepImage{Key: "sha256:" + strings.Repeat("a", 64), Name: "app:1", Project: "shop"})
	mail := privateSpec("post", "mail")
	mail.SharedWith = []string{"shop"}
	before := mustApply(t, s, PutService{Spec: mail})
	encoded := fmt.Sprintf("%+v", *before)

	s = mustApply(t, before, AdoptProject{Name: "a-store", From: "shop"})
	s = mustApply(t, s, AdoptProject{Name: "a-store", From: "shop"})

	if fmt.Sprintf("%+v", *before) != encoded {
		t.Error("the command has changed the earlier state")
	}
	if _, exists := s.Project("shop"); exists || !s.IsIsolated("a-store") || len(s.ProjectServices("a-store")) != 2 {
		t.Errorf("projects = %+v, want a-store with both services instead of shop", s.Projects)
	}
	if owner, _ := s.VolumeOwner("data"); owner != "a-store" || s.SeparatedNames("a-store").Services["web"] != "shop-web" {
		t.Errorf("owner of the volume = %q, names = %+v; want those of shop for a-store", owner, s.Separated)
	}
	if _, has := s.ProjectImage("a-store", "app:1"); !has {
		t.Errorf("images = %+v, want app:1 for a-store", s.Images)
	}
	if got, want := len(s.History("a-store").Deployments), len(before.History("shop").Deployments); got != want || got == 0 {
		t.Errorf("a-store has %d deployments, want %d", got, want)
	}
	if sv, _ := s.Service("mail"); !slices.Equal(sv.Spec.SharedWith, []string{"a-store"}) {
		t.Errorf("shared_with = %v, want the new name", sv.Spec.SharedWith)
	}
	if row, _ := s.Container("db", 1); !row.OnDefaultNetwork {
		t.Error("the container is not marked to move")
	}

	if got := s.CurrentProjectName("shop"); got != "a-store" {
		t.Errorf("the network of shop belongs to %s, want a-store", got)
	}
	s = mustApply(t, s, DefineNames{Project: "shop", IsolateNew: true})
	if got := s.CurrentProjectName("shop"); got != "shop" {
		t.Errorf("the network of a new project shop belongs to %s", got)
	}
}

func TestAdoptionIsRefused(t *testing.T) {
	s := plainNamesCluster(t)
	s = mustApply(t, s, PutService{Spec: privateSpec("open", "web")})
	for want, c := range map[string]AdoptProject{
		"no such project":      {Name: "store", From: "none"},
		"it is open":           {Name: "store", From: "open"},
		"already has services": {Name: "open", From: "shop"},
		"expected a name":      {Name: "Store", From: "shop"},
	} {
		if err := refusalOf(s, c); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: error = %v, want %q", c, err, want)
		}
	}

	s = mustApply(t, s, LockProject{Project: "shop", ID: "other"})
	if err := refusalOf(s, AdoptProject{Name: "store", From: "shop"}); !errors.Is(err, ErrProjectConflict) {
		t.Errorf("during an apply: error = %v, want a conflict", err)
	}
}

func writing(spec appspec.Spec, hostPath string) appspec.Spec {
	spec.Mounts = []appspec.Mount{{Source: hostPath, Target: "/data", Writable: true}}
	return spec
}

func TestTwoProjectsDoNotWriteToOneHostPath(t *testing.T) {
	s := mustApply(t, plainNamesCluster(t), PutService{Spec: writing(privateSpec("open", "files"), "/srv/data")})
	reader := writing(privateSpec("blog", "web"), "/srv")
	reader.Mounts[0].Writable = false

	for name, c := range map[string]struct {
		put     PutService
		refused bool
	}{
		"the same path":     {PutService{Spec: writing(privateSpec("shop", "web"), "/srv/data")}, true},
		"an open project":   {PutService{Spec: writing(privateSpec("blog", "web"), "/srv/data")}, true},
		"no project":        {PutService{Spec: writing(privateSpec("", "web"), "/srv/data")}, true},
		"a path below":      {PutService{Spec: writing(privateSpec("shop", "web"), "/srv/data/a")}, true},
		"the root":          {PutService{Spec: writing(privateSpec("shop", "web"), "/")}, true},
		"a longer name":     {PutService{Spec: writing(privateSpec("shop", "web"), "/srv/data2")}, false},
		"the same project":  {PutService{Spec: writing(privateSpec("open", "web"), "/srv/data")}, false},
		"a reader":          {PutService{Spec: reader}, false},
		"--share":           {PutService{Spec: writing(privateSpec("shop", "web"), "/srv/data"), Share: true}, false},
		"a restore":         {PutService{Spec: writing(privateSpec("shop", "web"), "/srv/data"), Shadowed: true}, false},
		"an adopted writer": {PutService{Spec: writing(privateSpec("blog", "files"), "/srv/data")}, false},
	} {
		if err := refusalOf(s, c.put); errors.Is(err, ErrProjectConflict) != c.refused || (err != nil && !c.refused) {
			t.Errorf("%s: error = %v, want refused = %t", name, err, c.refused)
		}
	}
}

func TestHostPathThatWasSharedBeforeTheUpgradeStaysShared(t *testing.T) {
	s := mustApply(t, &State{}, InitCluster{ClusterID: "c1", Level: SafeDefaultsLevel - 1})
	s = mustApply(t, s, PutService{Spec: writing(privateSpec("shop", "web"), "/srv/data")})
	staging := writing(privateSpec("staging", "files"), "/srv/data")
	s = mustApply(t, s, PutService{Spec: staging})
	s = mustApply(t, s, SetLevel{Level: SafeDefaultsLevel, Seen: s.Applied})

	staging.Image = "files:2"
	s = mustApply(t, s, PutService{Spec: staging})
	s = mustApply(t, s, RollBack{Service: "files", Left: 2, To: 1})
	if err := refusalOf(s, PutService{Spec: writing(staging, "/srv")}); !errors.Is(err, ErrProjectConflict) {
		t.Errorf("a wider path: error = %v, want a conflict", err)
	}
}
