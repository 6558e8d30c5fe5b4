package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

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
		if got := s.MayCall(Caller{Project: c.caller}, &appspec.Spec{Project: c.callee, SharedWith: strings.Fields(c.sharedWith)}); got != c.want {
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

func listedPreviewSnapshot() *State {
	s := previewSnapshot()
	s.Level, s.Projects[1].Preview.NameWasListed = DeploymentLevel, true
	return s
}

func TestSharedWithBlocksNoPreview(t *testing.T) {
	mail := isolatedSpec("staging", "mail")
	mail.SharedWith = []string{"shop-beta"}
	s := applyAll(t, clusterWithPreview(t), PutService{Spec: mail})
	create := PutPreview{Parent: "shop", Name: "beta", Expires: 5}
	released := *s
	released.Level = ProjectLevel
	wantApplyError(t, &released, create, "shared with a project")

	s = applyAll(t, s, SetLevel{Level: DeploymentLevel, Seen: s.Applied}, create)
	s = applyAll(t, s, PutPreview{Parent: "shop", Name: "beta", Expires: 6})
	if s.MayCall(Caller{Project: "shop-beta"}, &mail) {
		t.Error("the preview has the access that was meant for a project of its name")
	}
	if !s.MayCall(Caller{Project: "shop-beta"}, &appspec.Spec{Project: "staging", SharedWith: []string{"previews:shop"}}) {
		t.Error("the preview may not call what is shared with all previews")
	}
	s = applyAll(t, s, RemovePreview{Parent: "shop", Name: "beta"}, PurgePreview{Project: "shop-beta"})
	if sv, _ := s.Service(mail.Name); s.IsPreview("shop-beta") || !slices.Equal(sv.Spec.SharedWith, mail.SharedWith) {
		t.Errorf("shared_with = %q after the preview's removal, want it unchanged", sv.Spec.SharedWith)
	}
}

func TestReferencesToAnotherProjectBlockNothing(t *testing.T) {
	referrer := isolatedSpec("staging", "cron")
	referrer.DependsOn = map[string]string{"wiki-db": appspec.ConditionStarted + appspec.OptionalSuffix}
	referrer.SharedWith = []string{"wiki", "previews:wiki"}
	referrer.Aliases = []string{"wiki-db", "db"}
	db := specInPreview("wiki", "db", "data")
	applyAll(t, projectCluster(t), PutService{Spec: referrer},
		DefineNames{Project: "staging", Names: []string{"wiki-db"}, Deletable: map[string]bool{"wiki-data": true}},
		PutProject{Name: "wiki", Isolated: true}, PutService{Spec: db},
		ReportVolumes{Node: "n1", Directories: []FoundDirectory{{Key: "wiki-data"}}},
		RemoveService{Name: db.Name}, RemoveVolume{Key: "wiki-data"}, RemoveProject{Name: "wiki"})
}

func TestErrorsNameThePreviewThatBlocks(t *testing.T) {
	s := clusterWithPreview(t)
	for _, spec := range []appspec.Spec{
		privateSpec("shop", "shop-pr-app"),
		mounting(privateSpec("shop", "cron"), "shop-pr-data"),
		withRoute(privateSpec("shop", "site"), "pr-shop.cdn.example", "/"),
		withRoute(privateSpec("shop", "site"), "pr-shop.cdn.example", "/api"),
	} {
		wantApplyError(t, s, PutService{Spec: spec}, "'orchctl preview rm pr -p shop'")
	}
}

func TestVolumeRemovalNamesTheProjectThatMountsIt(t *testing.T) {
	s := applyAll(t, projectCluster(t), PutService{Spec: mounting(privateSpec("blog", "cron"), "data"), Share: true})
	wantApplyError(t, s, RemoveVolume{Key: "data"}, "in use by service cron of project blog, db:")
}

var sampleOriginals = []OriginalName{
	{OriginalProject, "shop", "Shop", "", true}, {OriginalVolume, "app-data", "app_data", "data", false},
}

func originalNameSamples() map[string]Command {
	return map[string]Command{
		"182-define-names-level-23":    DefineNames{Project: "shop", Originals: sampleOriginals},
		"243-restore-project-level-23": RestoreProject{Project: Project{Name: "shop", OriginalNames: sampleOriginals}},
	}
}

func originalNameSnapshot() *State {
	return &State{Level: SafeDefaultsLevel, Applied: 9, Projects: []Project{{Name: "shop", OriginalNames: sampleOriginals}}}
}

func TestOriginalNamesAreReplacedAndBounded(t *testing.T) {
	s := mustApply(t, projectCluster(t), SetLevel{Level: SafeDefaultsLevel, Seen: 1 << 20})
	record := func(records ...OriginalName) []OriginalName {
		s = mustApply(t, s, DefineNames{Project: "shop", Originals: records})
		p, _ := s.Project("shop")
		return p.OriginalNames
	}

	record(sampleOriginals...)
	merged := []OriginalName{{OriginalVolume, "app-data", "App.Data", "", false}, {OriginalVolume, "app-data", "app-data", "", false}}
	if got, want := record(merged...), slices.Concat(sampleOriginals[:1], merged); !slices.Equal(got, want) {
		t.Errorf("records = %v, want %v", got, want)
	}

	var many []OriginalName
	for i := range maxOriginalNames {
		many = append(many, OriginalName{OriginalService, fmt.Sprint("s", i), fmt.Sprint("S", i), "", false})
	}
	record(many[:MaxProjectNames]...)
	if got := record(many[MaxProjectNames:]...); !slices.Equal(got, slices.Concat(sampleOriginals[:1], many[1:])) {
		t.Errorf("%d records begin with %v, want the project's and the newest others", len(got), got[:2])
	}

	tooLong := OriginalName{OriginalProject, "shop", strings.Repeat("x", MaxOriginalLength+1), "", false}
	if err := applyError(s, DefineNames{Project: "shop", Originals: []OriginalName{tooLong}}); !errors.Is(err, ErrOutOfRange) {
		t.Errorf("a long original: error = %v, want %v", err, ErrOutOfRange)
	}
}

func separatedSpec(project string) appspec.Spec {
	return appspec.Spec{Name: project + "-db", Image: "x", Project: project, Private: true,
		Separated: appspec.Separated{Services: map[string]string{"db": project + "-db"}}}.WithDefaults()
}

func TestOnlyUnusedSeparatedNamesAreDropped(t *testing.T) {
	s := mustApply(t, &State{}, InitCluster{ClusterID: "c1", Level: VolumeLevel})
	s = mustApply(t, s, PutService{Spec: separatedSpec("running")})
	s = mustApply(t, s, ExpectVolume{Key: "data", Project: "p0"})
	for i := range maxSeparatedProjects {
		spec := separatedSpec(fmt.Sprint("p", i))
		s = mustApply(t, mustApply(t, s, PutService{Spec: spec}), RemoveService{Name: spec.Name})
	}
	for project, want := range map[string]string{"running": "running-db", "p0": "p0-db", "p1": ""} {
		if got := s.SeparatedNames(project).Services["db"]; got != want {
			t.Errorf("db of project %s = %q, want %q", project, got, want)
		}
	}
}

func TestSharedVolumeNeverBecomesAnIsolatedProjects(t *testing.T) {
	for _, scopes := range [][2]string{{appspec.ScopeCluster, appspec.ScopeCluster},
		{appspec.ScopeNode, appspec.ScopeNode}, {appspec.ScopeNode, ""}} {
		for _, project := range []string{"", "shop"} {
			owner, user := mounting(privateSpec(project, "app"), "files"), mounting(isolatedSpec("staging", "app"), "files")
			owner.Volumes[0].Scope, user.Volumes[0].Scope = scopes[0], scopes[1]
			s := mustApply(t, projectCluster(t), PutService{Spec: owner})
			for _, c := range []Command{PutService{Spec: user, Share: true}, RemoveService{Name: "app"}, PutService{Spec: user, Restart: "r"}} {
				s = mustApply(t, s, c)
				if got, ok := s.VolumeOwner("files"); got == "staging" || !ok {
					t.Errorf("scopes %q, project %q, after %T: owner = %q, %t; want another than staging", scopes, project, c, got, ok)
				}
			}
			owner.Volumes[0].Scope = scopes[1]
			if got, _ := mustApply(t, s, PutService{Spec: owner, Share: true}).VolumeOwner("files"); got != project && scopes[1] != "" {
				t.Errorf("scopes %q: owner after a new apply = %q, want %q", scopes, got, project)
			}
		}
	}
}

func TestIsolatedProjectOwnsAVolumeThatItCreates(t *testing.T) {
	for _, scope := range []string{appspec.ScopeCluster, appspec.ScopeNode} {
		first, second := mounting(isolatedSpec("staging", "app"), "files"), mounting(privateSpec("shop", "app"), "files")
		first.Volumes[0].Scope, second.Volumes[0].Scope = scope, scope
		s := projectCluster(t)
		for _, c := range []Command{PutService{Spec: first, Share: true}, PutService{Spec: second, Share: true}, RemoveService{Name: first.Name}} {
			s = mustApply(t, s, c)
			if got, _ := s.VolumeOwner("files"); got != "staging" {
				t.Errorf("scope %s, after %T: owner = %q, want staging", scope, c, got)
			}
		}
	}
}

func TestOnlyFreeVolumeNamesAreReserved(t *testing.T) {
	s := mustApply(t, projectCluster(t), PutService{Spec: mounting(privateSpec("shop", "app"), "staging-taken")})
	for project, volume := range map[string]string{"staging": "taken", "shop": "files"} {
		if err := applyError(s, DefineNames{Project: project, Volumes: []string{volume}}); !errors.Is(err, ErrProjectConflict) {
			t.Errorf("%s of %s: error = %v, want a conflict", volume, project, err)
		}
	}
	if owner, _ := mustApply(t, s, DefineNames{Project: "staging", Volumes: []string{"files"}}).VolumeOwner("staging-files"); owner != "staging" {
		t.Errorf("owner = %q, want staging", owner)
	}
}

// drawProjectCommand draws from names that collide: a-b is the b of project a, and a project too.
func drawProjectCommand(t *rapid.T, s *State) Command {
	project, name, volume := oneOf(t, "a", "a-b", "c"), oneOf(t, "x", "b-x", "a-x", "a-b-x"), oneOf(t, "v", "b-v", "a-v", "a-b-v")
	record, _ := s.Project(project)
	sv, _ := s.Service(oneOf(t, name, SeparatedName(project, name, 0)))
	switch drawUniform(t, 10) {
	case 0:
		return PutProject{Name: project, Isolated: true, Base: maybeStale(t, record.Index), Settings: ProjectSettings{Ports: oneOf(t, nil, []int{}, []int{80})}}
	case 1:
		return RemoveProject{Name: project}
	case 2:
		return DefineNames{Project: project, Names: []string{name}, Complete: oneOf(t, true, false),
			Deletable: map[string]bool{volume: oneOf(t, true, false)}, Volumes: oneOf(t, nil, []string{volume})}
	case 3:
		return oneOf[Command](t, RemoveService{Name: sv.Name}, RemoveVolume{Key: volume})
	case 4:
		return RollBack{Service: sv.Name, Left: sv.Newest().Number, To: max(1, sv.Newest().Number) - 1}
	}
	spec := mounting(privateSpec(oneOf(t, project, project, ""), name), volume)
	if drawUniform(t, 3) > 0 {
		spec = mounting(isolatedSpec(project, name), SeparatedName(project, volume, 0))
		spec.Separated.Volumes = map[string]string{volume: spec.Volumes[0].Name}
	}
	spec.Volumes[0].Scope, spec.SharedWith = oneOf(t, appspec.ScopeCluster, appspec.ScopeNode),
		oneOf(t, nil, []string{"a", "c"})
	return PutService{Spec: spec, KeepProject: oneOf(t, true, false)}
}

// Without Share, no command moves a service or begins to share a volume across an isolation. The
// commands are also idempotent, modify no published state, and do the same after a snapshot.
func TestIsolatedProjectsKeepWhatIsTheirs(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := &State{Level: ProjectLevel}
		for range 30 {
			c, before := drawProjectCommand(t, s), snapshotBytes(t, s)
			restored, err := ReadSnapshot(bytes.NewReader(before))
			if err != nil {
				t.Fatal(err)
			}
			next, _, _ := Apply(s, s.Applied+1, 1, 1, c)
			twice, _, _ := Apply(next, s.Applied+2, 1, 1, c)
			other, _, _ := Apply(restored, s.Applied+1, 1, 1, c)
			if !bytes.Equal(before, snapshotBytes(t, s)) || !sameContent(t, next, other) || !sameContent(t, next, twice) {
				t.Fatalf("%#v modifies its input, differs after a snapshot, or changes the state again:\n%s\n%s", c, snapshotBytes(t, next), snapshotBytes(t, twice))
			}
			for _, now := range next.Services {
				old, existed := s.Service(now.Name)
				crosses := func(project string) bool {
					return project != now.Spec.Project && (s.IsIsolated(project) || s.IsIsolated(now.Spec.Project))
				}
				if existed && crosses(old.Spec.Project) {
					t.Fatalf("%#v moves %s from project %q", c, now.Name, old.Spec.Project)
				}
				volume := now.Spec.Volumes[0].Name
				users := s.VolumeProjects(volume)
				if _, had := old.Spec.Volume(volume); !had && !slices.Contains(users, now.Spec.Project) && slices.ContainsFunc(users, crosses) {
					t.Fatalf("%#v mounts %s of %q", c, volume, users)
				}
			}
			s = next
		}
	})
}

func TestExternalVolumeBelongsToProjectThatTookItOver(t *testing.T) {
	for _, c := range []struct {
		level          int
		importer, want string
	}{
		{ResilienceLevel, "staging", "staging"},
		{ResilienceLevel, "shop", ""},
		{IntegrityLevel, "staging", ""},
	} {
		s := mustApply(t, &State{}, InitCluster{ClusterID: "c1", Level: c.level})
		s = mustApply(t, s, PutNode{Node: Node{ID: "n1", RaftAddr: "r", APIAddr: "a"}})
		s = mustApply(t, s, PutProject{Name: "staging", Isolated: true})
		s = mustApply(t, s, ImportVolume{Key: "extra", Node: "n1", Incoming: "i", TakeOver: TakeOver{Project: c.importer}})

		imported, _ := s.Volume("extra")
		found := []FoundDirectory{{Key: "extra", Epoch: imported.Epoch}}
		s = mustApply(t, s, ReportVolumes{Node: "n1", Seen: s.Applied, Directories: found})
		s = mustApply(t, s, PutService{Spec: mounting(isolatedSpec("staging", "db"), "extra"), Share: true})

		if record, _ := s.Volume("extra"); record.Project != c.want {
			t.Errorf("level %d, imported for %s: project = %q, want %q", c.level, c.importer, record.Project, c.want)
		}
	}
}
