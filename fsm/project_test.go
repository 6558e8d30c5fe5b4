package fsm

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"orch/fsm/appspec"
)

// projectCluster has the open project shop, with db and web, and the empty isolated project staging.
func projectCluster(t *testing.T) *State {
	s := mustApply(t, &State{}, InitCluster{ClusterID: "c1", Level: ProjectLevel})
	s = mustApply(t, s, PutNode{Node: Node{ID: "n1", RaftAddr: "r", APIAddr: "a"}})
	s = mustApply(t, s, PutService{Spec: mounting(privateSpec("shop", "db"), "data")})
	s = mustApply(t, s, PutService{Spec: appspec.Spec{Name: "web", Project: "shop", Hosts: []string{"shop.example", "*.cdn.example"}}.WithDefaults()})
	return mustApply(t, s, PutProject{Name: "staging", Isolated: true})
}

func privateSpec(project, name string) appspec.Spec {
	return appspec.Spec{Name: name, Project: project, Private: true, Scale: appspec.Scale{Max: 1}}.WithDefaults()
}

func isolatedSpec(project, name string) appspec.Spec {
	spec := privateSpec(project, SeparatedName(project, name, 0))
	spec.Separated.Services = map[string]string{name: spec.Name}
	return spec
}

func mounting(spec appspec.Spec, name string) appspec.Spec {
	spec.Volumes = []appspec.Volume{{Name: name, Target: "/data", Scope: appspec.ScopeCluster}}
	return spec
}

func withRoute(spec appspec.Spec, host, path string) appspec.Spec {
	spec.Private, spec.Hosts, spec.Routes = false, []string{host}, []string{path}
	return spec
}

func TestNothingIsTakenFromAnotherProject(t *testing.T) {
	s := projectCluster(t)
	own := mounting(isolatedSpec("staging", "db"), "staging-data")
	own.Separated.Volumes = map[string]string{"data": "staging-data"}
	s = mustApply(t, s, PutService{Spec: own})
	s = mustApply(t, s, PutService{Spec: withRoute(isolatedSpec("staging", "web"), "staging.example", "/")})
	s = mustApply(t, s, PutService{Spec: isolatedSpec("staging", "gone")})
	s = mustApply(t, s, RemoveService{Name: "staging-gone"})
	s = mustApply(t, s, PutService{Spec: privateSpec("shop", "staging-api")})
	job, claimsName := isolatedSpec("staging", "job"), isolatedSpec("staging", "job")
	claimsName.Separated.Volumes = map[string]string{"x": "data"}
	for name, c := range map[string]struct {
		put  PutService
		want string // in the error; empty if there is none
	}{
		"adopt between open projects": {PutService{Spec: mounting(privateSpec("blog", "db"), "data")}, ""},
		"the second of two applies":   {PutService{Spec: privateSpec("blog", "db"), KeepProject: true}, "belongs to project shop"},
		"the second with a volume": {PutService{Spec: mounting(privateSpec("blog", "pg"), "data"), KeepProject: true, OwnVolumes: []string{"data"}},
			"--separate or --adopt"},
		"a path between open projects": {PutService{Spec: withRoute(privateSpec("blog", "login"), "shop.example", "/login")}, ""},
		"adopt into isolation":         {PutService{Spec: privateSpec("staging", "web"), Share: true}, "cannot move"},
		"adopt out of isolation":       {PutService{Spec: privateSpec("", "staging-web"), Shadowed: true}, "cannot move"},
		"a reserved name":              {PutService{Spec: privateSpec("blog", "staging-gone")}, "belongs to project staging"},
		"a name that is taken":         {PutService{Spec: isolatedSpec("staging", "api")}, "belongs to project shop"},
		"a plain name":                 {PutService{Spec: privateSpec("staging", "job")}, "must be called staging-job"},
		"a plain volume":               {PutService{Spec: mounting(job, "fresh")}, "must be called staging-fresh"},
		"a made-up name":               {PutService{Spec: claimsName}, "must be called staging-x"},
		"production's volume":          {PutService{Spec: mounting(job, "data")}, "volume data belongs to project shop"},
		"staging's volume":             {PutService{Spec: mounting(privateSpec("shop", "x"), "staging-data")}, "--share"},
		"a shared volume":              {PutService{Spec: mounting(job, "data"), Share: true}, ""},
		"production's host":            {PutService{Spec: withRoute(job, "shop.example", "/login")}, "shop.example/login"},
		"below production's wildcard":  {PutService{Spec: withRoute(job, "a.cdn.example", "/")}, "--share"},
		"a wildcard over staging":      {PutService{Spec: withRoute(privateSpec("shop", "x"), "*.example", "/")}, "project staging"},
		"a shared host":                {PutService{Spec: withRoute(job, "shop.example", "/login"), Share: true}, ""},
	} {
		err := applyError(s, c.put)
		if c.want == "" && err != nil || c.want != "" && (!errors.Is(err, ErrProjectConflict) || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: error = %v, want %q", name, err, c.want)
		}
	}
}

func TestSharedVolumeStaysWithItsOwner(t *testing.T) {
	s := mustApply(t, projectCluster(t), PutService{Spec: mounting(isolatedSpec("staging", "report"), "data"), Share: true})
	s = mustApply(t, s, RemoveService{Name: "db"})
	changed := mounting(isolatedSpec("staging", "report"), "data")
	changed.Image = "report:2"
	s = mustApply(t, s, PutService{Spec: changed})
	if shop, staging := s.ProjectVolumes("shop"), s.ProjectVolumes("staging"); !slices.Equal(shop, []string{"data"}) || len(staging) > 0 {
		t.Errorf("volumes of shop = %v and of staging = %v, want data in shop", shop, staging)
	}
	s = mustApply(t, s, PutService{Spec: isolatedSpec("staging", "report")})
	if err := applyError(s, RollBack{Service: "staging-report", Left: 3, To: 2}); !errors.Is(err, ErrProjectConflict) {
		t.Errorf("rollback to the shared volume: error = %v, want a conflict", err)
	}
}

func TestWhoMayCallWhom(t *testing.T) {
	s := mustApply(t, projectCluster(t), PutProject{Name: "monitor", Isolated: true, Settings: ProjectSettings{CallAll: true}})
	for _, c := range []struct {
		caller, callee, sharedWith string
		want                       bool
	}{
		{"staging", "staging", "", true}, {"blog", "shop", "", true}, {"shop", "", "", true}, {"", "staging", "", true},
		{"monitor", "staging", "", true}, {"staging", "shop", "staging", true}, {"shop", "staging", "shop", true},
		{"staging", "shop", "", false}, {"staging", "", "", false}, {"shop", "staging", "", false}, {"shop", "monitor", "", false},
		{"staging", "shop", "staging-2", false},
	} {
		if got := s.MayCall(c.caller, &appspec.Spec{Project: c.callee, SharedWith: strings.Fields(c.sharedWith)}); got != c.want {
			t.Errorf("MayCall(%+v) = %t", c, got)
		}
	}
}

func TestIsolationMarksRowsUntilTheirNextGeneration(t *testing.T) {
	s := mustApply(t, projectCluster(t), Place{Service: "db", Number: 1, Node: "n1", Port: 8000})
	shop, _ := s.Project("shop")
	if err := applyError(s, PutProject{Name: "shop", Isolated: true}); !errors.Is(err, ErrExists) {
		t.Errorf("creating an existing project: error = %v", err)
	}
	s = mustApply(t, s, PutProject{Name: "shop", Isolated: true, Base: shop.Index})
	row, _ := s.Container("db", 1)
	shop, _ = s.Project("shop")
	if !row.OnDefaultNetwork || !slices.Equal(shop.KeptVolumes, []string{"data"}) {
		t.Errorf("row = %+v and project = %+v, want a marked row and the volume kept", row, shop)
	}
	s = mustApply(t, s, Relaunch{Row: row.Row(), Node: "n1", Port: 8000})
	s = mustApply(t, s, PutProject{Name: "shop", Isolated: true, Base: shop.Index, Settings: ProjectSettings{CallAll: true}})
	if row, _ = s.Container("db", 1); row.OnDefaultNetwork {
		t.Error("the next generation is still marked")
	}
	shop, _ = s.Project("shop")
	if applyError(s, PutProject{Name: "shop", Base: shop.Index}) == nil {
		t.Error("an isolated project became open")
	}
}

func TestRemovedProjectDoesNotReturnInARollback(t *testing.T) {
	s, spec := projectCluster(t), privateSpec("blog", "mail")
	spec.SharedWith = []string{"staging", "shop"}
	s = mustApply(t, s, PutService{Spec: spec})
	spec.Image = "mail:2"
	s = mustApply(t, s, PutService{Spec: spec})
	s = mustApply(t, mustApply(t, s, RemoveService{Name: "db"}), RemoveService{Name: "web"})
	for project, want := range map[string]string{"blog": "the services mail", "shop": "the volumes data", "none": "no such project"} {
		if err := applyError(s, RemoveProject{Name: project}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("removing %s: error = %v, want %q", project, err, want)
		}
	}
	s = mustApply(t, s, RemoveProject{Name: "staging"})
	s = mustApply(t, s, RollBack{Service: "mail", Left: 2, To: 1})
	if mail, _ := s.Service("mail"); !slices.Equal(mail.Spec.SharedWith, []string{"shop"}) || s.HasIsolatedProject() {
		t.Errorf("shared_with = %v and projects = %+v, want no trace of staging", mail.Spec.SharedWith, s.Projects)
	}
}

func TestNamesOfAFileStayInsideUnlessTheyLedOutsideAtTheUpgrade(t *testing.T) {
	s := mustApply(t, &State{}, InitCluster{ClusterID: "c1", Level: ProjectLevel - 1})
	for _, spec := range []appspec.Spec{privateSpec("shop", "cache"), privateSpec("staging", "web"), privateSpec("staging", "queue")} {
		s = mustApply(t, s, PutService{Spec: spec})
	}
	if len(s.Projects) > 0 {
		t.Fatalf("projects below the level = %+v", s.Projects)
	}
	s = mustApply(t, s, SetLevel{Level: ProjectLevel, Seen: s.Applied})
	s = mustApply(t, s, PutService{Spec: privateSpec("shop", "search")})
	s = mustApply(t, s, DefineNames{Project: "staging", Names: []string{"web", "cache", "search"}})
	s = mustApply(t, s, RemoveService{Name: "queue"})
	expect := func(want ...string) {
		t.Helper()
		got := filter([]string{"cache", "search", "search-1.search", "queue", "mail"}, func(name string) bool { return s.NameStaysInside("staging", name) })
		if !slices.Equal(got, want) {
			t.Errorf("names that stay inside = %v, want %v", got, want)
		}
	}
	expect("search", "search-1.search", "queue")
	s = mustApply(t, s, DefineNames{Project: "staging", Names: []string{"web", "cache"}, Complete: true})
	expect()
	staging, _ := s.Project("staging")
	s = mustApply(t, s, PutProject{Name: "staging", Isolated: true, Base: staging.Index})
	expect("cache")
}

func TestUnusedOpenProjectsMakeRoom(t *testing.T) {
	s := projectCluster(t)
	for i := range MaxProjects {
		s = mustApply(t, s, DefineNames{Project: SeparatedName("branch", "x", i+1)})
	}
	if _, kept := s.Project("shop"); !kept || !s.IsIsolated("staging") || len(s.Projects) != 4 {
		t.Errorf("%d projects, want shop, staging and the last two", len(s.Projects))
	}
}

func TestIsolationReservesTheNamesOfServices(t *testing.T) {
	s := projectCluster(t)
	shop, _ := s.Project("shop")
	s = mustApply(t, s, PutProject{Name: "shop", Isolated: true, Base: shop.Index})
	s = mustApply(t, s, PutService{Spec: privateSpec("staging", "restored"), Shadowed: true})
	for name, project := range map[string]string{"db": "shop", "restored": "staging"} {
		s = mustApply(t, s, RemoveService{Name: name})
		if err := applyError(s, PutService{Spec: privateSpec("blog", name)}); !errors.Is(err, ErrProjectConflict) {
			t.Errorf("%s in another project: error = %v, want a conflict", name, err)
		}
		s = mustApply(t, s, PutService{Spec: privateSpec(project, name)})
	}
	s = mustApply(t, mustApply(t, s, RemoveService{Name: "restored"}), RemoveProject{Name: "staging"})
	mustApply(t, s, PutService{Spec: privateSpec("blog", "restored")})
}

func TestOnlyItsOwnVolumesAreDeletableWithAProject(t *testing.T) {
	s := mustApply(t, projectCluster(t), DefineNames{Project: "staging", Deletable: map[string]bool{"data": true, "a": true, "b": true}})
	s = mustApply(t, s, DefineNames{Project: "staging", Deletable: map[string]bool{"a": false}, Complete: true})
	if staging, _ := s.Project("staging"); !slices.Equal(staging.DeletableVolumes, []string{"b"}) {
		t.Errorf("deletable volumes = %v, want b", staging.DeletableVolumes)
	}
}
