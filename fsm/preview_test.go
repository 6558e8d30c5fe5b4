package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"orch/fsm/appspec"
)

func applyAll(t *testing.T, s *State, commands ...Command) *State {
	t.Helper()
	for _, c := range commands {
		s = mustApply(t, s, c)
	}
	return s
}

func setPreviews(s *State, project string, settings PreviewSettings) PutProject {
	p, _ := s.Project(project)
	return PutProject{Name: project, Isolated: p.Isolated, Base: p.Index, Settings: ProjectSettings{Previews: settings}}
}

// specInPreview returns a private service with a volume of its own.
func specInPreview(project, name, volume string) appspec.Spec {
	spec := mounting(isolatedSpec(project, name), SeparatedName(project, volume, 0))
	spec.Separated.Volumes, spec.Resources.MemoryMiB = map[string]string{volume: spec.Volumes[0].Name}, MaxPreviewMemoryMiB
	return spec
}

// clusterWithPreview adds to projectCluster the preview pr of shop, below shop's wildcard host.
func clusterWithPreview(t *testing.T) *State {
	s := projectCluster(t)
	return applyAll(t, s, setPreviews(s, "shop", PreviewSettings{Domain: "cdn.example"}), PutPreview{Parent: "shop", Name: "pr", Expires: 5},
		PutService{Spec: withRoute(specInPreview("shop-pr", "app", "data"), "pr-shop.cdn.example", "/")})
}

func wantApplyError(t *testing.T, s *State, c Command, want string) {
	t.Helper()
	if _, _, err := Apply(s, s.Applied+1, 1, 1, c); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("%+v: error = %v, want %q", c, err, want)
	}
}

func TestPreviewSpecsStayWithinTheirLimits(t *testing.T) {
	s := applyAll(t, clusterWithPreview(t), ReportVolumes{Node: "n1", Directories: []FoundDirectory{{Key: "shop-pr-found"}}})
	for want, edit := range map[string]func(*appspec.Spec){
		"":                    func(s *appspec.Spec) { *s = withRoute(*s, "api-pr-shop.cdn.example", "/") },
		"has the host shop.":  func(s *appspec.Spec) { *s = withRoute(*s, "shop.example", "/api") },
		"has the host x-shop": func(s *appspec.Spec) { *s = withRoute(*s, "x-shop.cdn.example", "/") },
		"has the host www": func(s *appspec.Spec) {
			s.Redirect = map[string]string{"www.example": "https://example.com"}
		},
		"every host": func(s *appspec.Spec) { s.Private, s.Routes = false, []string{"/api"} },
		"publishes a port": func(s *appspec.Spec) {
			s.Ports = []appspec.PublishedPort{{Public: 5432, Container: 5432}}
		},
		"has the job":           func(s *appspec.Spec) { s.Jobs = map[string]appspec.Job{"mail": {}} },
		"has backup":            func(s *appspec.Spec) { s.Volumes[0].Backup = &appspec.Backup{} },
		"if_lost":               func(s *appspec.Spec) { s.Volumes[0].IfLost = appspec.IfLostRestore },
		"shared_with":           func(s *appspec.Spec) { s.SharedWith = []string{"shop"} },
		"host path":             func(s *appspec.Spec) { s.Mounts = []appspec.Mount{{Source: "/srv"}} },
		"not the preview's own": func(s *appspec.Spec) { s.Volumes[0].Name = "data" },
		"must be called": func(s *appspec.Spec) {
			s.Volumes[0].Name, s.Separated.Volumes["files"] = "data", "data"
		},
		"called shop-pr-found": func(s *appspec.Spec) { *s = specInPreview("shop-pr", "api", "found") },
		"scale.max 2":          func(s *appspec.Spec) { s.Scale.Max = 2 },
		"memory_mib 1025":      func(s *appspec.Spec) { s.Resources.MemoryMiB++ },
	} {
		spec := specInPreview("shop-pr", "api", "files")
		edit(&spec)
		wantApplyError(t, s, PutService{Spec: spec}, want)
		wantApplyError(t, s, PutService{Spec: spec, Share: true, Shadowed: true}, want)
	}
}

func TestCommandsThatWouldHarmAPreviewAreRefused(t *testing.T) {
	s := clusterWithPreview(t)
	s = applyAll(t, s, PutProject{Name: "shop-x", Isolated: true})
	dependent := privateSpec("blog", "cron")
	dependent.DependsOn = map[string]string{"shop-pr-app": appspec.ConditionStarted}
	for want, c := range map[string]Command{
		"is not a preview of shop": PutPreview{Parent: "shop", Name: "x"},
		"has no preview":           RemovePreview{Parent: "shop", Name: "x"},
		"itself a preview":         PutPreview{Parent: "shop-pr", Name: "x"},
		"allows no previews":       PutPreview{Parent: "staging", Name: "x"},
		`name "PR_1"`:              PutPreview{Parent: "shop", Name: "PR_1"},
		"at most 63":               PutPreview{Parent: "shop", Name: strings.Repeat("a", 59)},
		"has been extended":        RemovePreview{Parent: "shop", Name: "pr", Expired: 4},
		"ready to be purged":       PurgePreview{Project: "shop-x"},
		"no settings of its own":   setPreviews(s, "shop-pr", PreviewSettings{Domain: "example.com"}),
		"change the domain":        setPreviews(s, "shop", PreviewSettings{}),
		"still has previews":       RemoveProject{Name: "shop"},
		"orchctl preview rm pr":    RemoveProject{Name: "shop-pr"},
		"cannot be adopted":        PutService{Spec: mounting(privateSpec("blog", "db"), "data")},
		"deleted with it":          PutService{Spec: mounting(privateSpec("blog", "cron"), "shop-pr-data"), Share: true},
		"sleeps and expires":       PutService{Spec: dependent},
		"use --previews-of shop":   Grant{User: User{Name: "ci", Role: RoleDeploy, Key: "k", Projects: "shop-pr"}},
	} {
		wantApplyError(t, s, c, want)
	}
	s = applyAll(t, s, setPreviews(s, "shop", PreviewSettings{Domain: "cdn.example", Max: 1}))
	wantApplyError(t, s, PutPreview{Parent: "shop", Name: "two"}, "limit of 1")
}

func TestPreviewWithDataKeepsItsProtection(t *testing.T) {
	s := previewSnapshot()
	s.Projects[0].Index, s.Projects[1].Preview.Data.Requested = 1, true
	wantApplyError(t, s, setPreviews(s, "shop", PreviewSettings{Domain: "preview.example"}), "would become public")
	wantApplyError(t, s, setPreviews(s, "shop", PreviewSettings{Domain: "preview.example", Allow: []string{"192.0.2.7"}}), "")
}

func TestPreviewsPrefixFollowsTheRecord(t *testing.T) {
	mail := isolatedSpec("staging", "mail")
	mail.SharedWith = []string{"previews:shop"}
	s := applyAll(t, clusterWithPreview(t), PutProject{Name: "shop-x", Isolated: true}, PutService{Spec: mail},
		Grant{User: User{Name: "ci", Role: RoleDeploy, Key: "k", Projects: "previews:shop"}})
	for _, project := range []string{"shop-pr", "shop", "shop-x", "shop-none", "previews:shop"} {
		isPreview := project == "shop-pr"
		if UserScope("previews:shop").Covers(s, project) != isPreview || UserScope("shop").Covers(s, project) != (isPreview || project == "shop") {
			t.Errorf("%s is covered by the wrong scopes", project)
		}
		if project != "previews:shop" && s.MayCall(Caller{Project: project}, &mail) != isPreview {
			t.Errorf("MayCall(%s) = %t", project, !isPreview)
		}
	}
	s = applyAll(t, s, RemovePreview{Parent: "shop", Name: "pr"}, PurgePreview{Project: "shop-pr"},
		RemoveService{Name: "db"}, RemoveService{Name: "web"}, RemoveVolume{Key: "data"}, RemoveProject{Name: "shop"})
	if sv, _ := s.Service("staging-mail"); len(sv.Spec.SharedWith)+len(s.Trust.Users) > 0 {
		t.Errorf("shared_with = %q, users = %+v; want none after the parent's removal", sv.Spec.SharedWith, s.Trust.Users)
	}
}

func TestRemovedPreviewLeavesNothingInTheState(t *testing.T) {
	directories := []FoundDirectory{{Key: "data"}, {Key: "shop-pr-data"}}
	pair := KeyPair{Chain: []byte{1}, Key: "k", Until: 9}
	s := applyAll(t, clusterWithPreview(t), PutNode{Node: Node{ID: "n2", RaftAddr: "r2", APIAddr: "a2"}},
		ReportVolumes{Node: "n1", Directories: directories}, ReportVolumes{Node: "n2", Directories: directories[1:]},
		KeepImage{Key: "1:a", Name: "app", Project: "shop-pr"}, KeepImage{Key: "1:b", Name: "app", Project: "shop-pr"}, KeepImage{Key: "1:c", Name: "app"},
		BeginOrder{Name: "pr-shop.cdn.example", Tries: 1}, EndOrder{Name: "pr-shop.cdn.example", Pair: pair}, BeginOrder{Name: "shop.example", Tries: 1})
	s = applyAll(t, s, SetNodeStatus{ID: "n2", Seen: s.Applied, Status: NodeDead}, RemovePreview{Parent: "shop", Name: "pr", Expired: 5})
	wantApplyError(t, s, PutService{Spec: specInPreview("shop-pr", "app", "data")}, "is being removed")
	wantApplyError(t, s, PutPreview{Parent: "shop", Name: "pr"}, "is being removed")

	s = applyAll(t, s, PurgePreview{Project: "shop-pr"})
	if wait := s.PreviewRemovalWait("shop-pr"); wait != "n1 is deleting volume shop-pr-data" || !s.IsPreview("shop-pr") {
		t.Fatalf("the removal waits for %q, want the live node's directory", wait)
	}
	s = applyAll(t, s, ReportVolumes{Node: "n1", Seen: s.Applied, Directories: directories[:1]}, PurgePreview{Project: "shop-pr"})
	if dirs := s.Directories; len(dirs) != 2 || dirs[0].Remove != 0 || dirs[1].Node != "n2" || dirs[1].Remove == 0 {
		t.Errorf("directories = %+v, want the parent's, and an order to the dead node", dirs)
	}
	if len(s.Services) != 2 || len(s.Volumes) != 1 || len(s.Images) != 1 || len(s.Certificates) != 1 {
		t.Errorf("state = %s, want all that the other projects had", snapshotBytes(t, s))
	}
	s.Directories, s.Events = nil, filter(s.Events, func(e Event) bool { return e.Service != "" })
	if rest := fmt.Sprintf("%+v", *s); strings.Contains(rest, "shop-pr") || strings.Contains(rest, "pr-shop") {
		t.Errorf("the state still names the preview: %s", rest)
	}
}

func TestEventsOfPreviewsKeepToTheirShare(t *testing.T) {
	s := clusterWithPreview(t)
	first := s.Events[0]
	for range MaxEvents + 10 {
		s = mustApply(t, s, Note{What: "scaled", Service: "shop-pr-app"})
	}
	if len(s.Events) != MaxEvents || s.Events[0] != first {
		t.Errorf("%d events begin with %+v, want %d and %+v", len(s.Events), s.Events[0], MaxEvents, first)
	}
}

// drawPreviewCommand adds previews to the colliding names of drawProjectCommand: a-b may be a preview of a.
func drawPreviewCommand(t *rapid.T, s *State) Command {
	parent, name := oneOf(t, "a", "a", "a-b"), oneOf(t, "b", "b", "b-x", "x")
	project := PreviewProject(parent, name)
	switch drawUniform(t, 10) {
	case 0:
		return setPreviews(s, parent, PreviewSettings{Domain: oneOf(t, "example.com", "example.com", "")})
	case 1, 2:
		return PutPreview{Parent: parent, Name: name, Expires: oneOf[int64](t, 1, 2),
			Rehearsal: s.Level >= DeploymentLevel && oneOf(t, true, false)}
	case 3:
		return RemovePreview{Parent: parent, Name: name, Expired: oneOf[int64](t, 0, 1)}
	case 4:
		return PurgePreview{Project: project}
	case 5, 6:
		return PutService{Spec: specInPreview(project, "x", "v"), Share: oneOf(t, true, false)}
	}
	c := drawProjectCommand(t, s)
	if put, ok := c.(PutService); ok {
		put.Share = oneOf(t, true, false)
		return put
	}
	return c
}

// A preview can always be removed, and that takes nothing from another project. The commands are also
// idempotent, modify no published state, and do the same after a snapshot.
func TestRemovingPreviewsHarmsNothingElse(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := &State{Level: ProjectLevel}
		if oneOf(t, true, false) {
			s.Level = DeploymentLevel
		}
		s, _, _ = Apply(s, 1, 1, 1, setPreviews(s, "a", PreviewSettings{Domain: "example.com"}))
		for range 30 {
			c, before := drawPreviewCommand(t, s), snapshotBytes(t, s)
			restored, err := ReadSnapshot(bytes.NewReader(before))
			if err != nil {
				t.Fatal(err)
			}
			next, _, _ := Apply(s, s.Applied+1, 1, 1, c)
			twice, _, _ := Apply(next, s.Applied+2, 1, 1, c)
			other, _, _ := Apply(restored, s.Applied+1, 1, 1, c)
			if err := checkProjects(next); err != nil || !bytes.Equal(before, snapshotBytes(t, s)) || !sameContent(t, next, other) || !sameContent(t, next, twice) {
				t.Fatalf("%#v breaks an invariant (%v), modifies its input, differs after a snapshot, or changes the state again", c, err)
			}
			s = next
		}
		others := s.WithoutPreviews()
		for _, p := range filter(s.Projects, Project.IsPreview) {
			var errs [2]error
			s, _, errs[0] = Apply(s, s.Applied+1, 1, 1, RemovePreview{Parent: p.Preview.Parent, Name: p.Preview.Name})
			s, _, errs[1] = Apply(s, s.Applied+1, 1, 1, PurgePreview{Project: p.Name})
			if err := errors.Join(errs[:]...); err != nil || s.IsPreview(p.Name) {
				t.Fatalf("preview %s is not removed: %v", p.Name, err)
			}
		}
		if !slices.Equal(s.Volumes, others.Volumes) || !slices.EqualFunc(s.Services, others.Services, func(a, b Service) bool { return a.Name == b.Name }) {
			t.Fatalf("state = %s, want the services and volumes of %s", snapshotBytes(t, s), snapshotBytes(t, others))
		}
	})
}

func previewSamples() map[string]Command {
	return map[string]Command{
		"180-put-project-previews": PutProject{Name: "shop", Settings: previewSnapshot().Projects[0].Settings},
		"210-put-preview":          PutPreview{Parent: "shop", Name: "pr-12", Expires: 1_700_604_800_000, By: "ci"},
		"211-remove-preview":       RemovePreview{Parent: "shop", Name: "pr-12", Expired: 1_700_604_800_000, By: "ci"},
		"212-purge-preview":        PurgePreview{Project: "shop-pr-12"},
	}
}

func previewSnapshot() *State {
	settings := PreviewSettings{Domain: "preview.example", Data: true, SharedDatabase: true, Allow: []string{"192.0.2.0/24"},
		BasicAuth: map[string]string{"team": "sealed:00"}, Max: 3, SleepAfter: appspec.Duration(time.Hour)}
	return &State{Level: 18, Applied: 9, Projects: []Project{
		{Name: "shop", Isolated: true, Settings: ProjectSettings{Previews: settings}},
		{Name: "shop-pr-12", Isolated: true, Preview: Preview{Parent: "shop", Name: "pr-12", Expires: 1_700_604_800_000, Removing: true}},
	}}
}

const sleeper = "shop-pr-1"

// sleepCluster applies commands one second apart to a cluster with one node and one preview.
type sleepCluster struct {
	t interface{ Fatalf(string, ...any) }
	*State
}

func newSleepCluster(t interface{ Fatalf(string, ...any) }) *sleepCluster {
	return &sleepCluster{t, &State{Level: ProjectLevel, Stamp: 1000, Nodes: []Node{{ID: "n1", Status: NodeAlive}}, Projects: []Project{
		{Name: "shop", Settings: ProjectSettings{Previews: PreviewSettings{Domain: "preview.example"}}},
		{Name: sleeper, Isolated: true, Preview: Preview{Parent: "shop", Name: "pr-1"}}}}}
}

func (c *sleepCluster) try(command Command) (err error) {
	c.State, _, err = Apply(c.State, c.Applied+1, 1, c.Stamp+1000, command)
	if broken := Check(c.State); broken != nil {
		c.t.Fatalf("%#v: %v", command, broken)
	}
	return err
}

func (c *sleepCluster) do(commands ...Command) {
	for _, command := range commands {
		if err := c.try(command); err != nil {
			c.t.Fatalf("%#v: %v", command, err)
		}
	}
}

func (c *sleepCluster) sleepState() PreviewSleep { p, _ := c.Project(sleeper); return p.Preview.Sleep }
func (c *sleepCluster) service(name string) Service {
	sv, _ := c.Service(sleeper + "-" + name)
	return sv
}

func (c *sleepCluster) row(name string) Container {
	row, _ := c.Container(sleeper+"-"+name, 1)
	return row
}

func (c *sleepCluster) start(name string) {
	service := sleeper + "-" + name
	c.do(Place{Service: service, Number: 1, Node: "n1", Port: 8000 + int(c.Applied)},
		Observe{Service: service, Number: 1, Generation: 1, Node: "n1", Phase: Running})
	c.do(SetStatus{Row: c.row(name).Row(), Status: true})
}

func (c *sleepCluster) deploy(name string, dependsOn map[string]string) {
	spec := isolatedSpec(sleeper, name)
	spec.DependsOn = dependsOn
	c.do(PutService{Spec: spec})
	c.start(name)
	c.do(EndRollout{Service: spec.Name, Revision: 1, Outcome: Good})
}

func (c *sleepCluster) fallAsleep() {
	c.do(SleepPreview{Project: sleeper, LastUsed: c.sleepState().LastUsed})
	for _, row := range c.Containers {
		c.do(Stop{Row: row.Row()}, Observe{Service: row.Service, Number: 1, Generation: 1, Node: "n1", Phase: Stopped})
	}
}

func TestUseMakesSleepStaleAndWakesNoReader(t *testing.T) {
	c := newSleepCluster(t)
	c.deploy("web", nil)
	seen, changed := c.sleepState().LastUsed, c.Changed
	c.do(UsePreview{Project: sleeper})
	if c.Changed != changed {
		t.Errorf("a use of an awake preview set Changed to %d, want %d", c.Changed, changed)
	}
	if err := c.try(SleepPreview{Project: sleeper, LastUsed: seen}); !errors.Is(err, ErrStale) {
		t.Errorf("sleep after a use: %v, want ErrStale", err)
	}
	if err := c.try(SleepPreview{Project: "shop"}); !errors.Is(err, ErrStale) {
		t.Errorf("sleep of a project that is no preview: %v, want ErrStale", err)
	}
}

func TestWakingFollowsDependsOnWithOneEvent(t *testing.T) {
	c := newSleepCluster(t)
	c.deploy("db", nil)
	c.deploy("cache", nil)
	c.deploy("web", map[string]string{sleeper + "-db": appspec.ConditionHealthy,
		sleeper + "-cache": appspec.ConditionHealthy})
	c.do(StopService{Service: sleeper + "-cache", Stopped: true})
	c.do(Stop{Row: c.row("cache").Row()}, Observe{Service: sleeper + "-cache", Number: 1, Generation: 1, Node: "n1", Phase: Stopped})
	events := len(c.Events)
	c.fallAsleep()
	c.do(UsePreview{Project: sleeper})
	if !c.service("cache").Stopped {
		t.Error("the service that was stopped by hand has started")
	}
	if err := c.try(Place{Service: sleeper + "-web", Number: 1, Node: "n1", Port: 8900}); !errors.Is(err, ErrStale) {
		t.Errorf("placing web before db is healthy: %v, want ErrStale", err)
	}
	c.start("db")
	c.start("web")
	var kinds []string
	for _, e := range c.Events[events:] {
		kinds = append(kinds, e.Kind)
	}
	if want := []string{"preview-sleeping", "preview-woke"}; !slices.Equal(kinds, want) {
		t.Errorf("events = %q, want %q", kinds, want)
	}
}

func TestStoppedPreviewHasNoSleepEvents(t *testing.T) {
	c := newSleepCluster(t)
	c.deploy("web", nil)
	c.fallAsleep()
	c.do(StopService{Service: sleeper + "-web", Stopped: true})
	events := len(c.Events)
	c.do(UsePreview{Project: sleeper})
	if c.fallAsleep(); len(c.Events) != events {
		t.Errorf("events = %+v, want none", c.Events[events:])
	}
	if c.do(StopService{Service: sleeper + "-web"}); c.service("web").Stopped || c.sleepState().Asleep {
		t.Error("start has not started it")
	}
}

func TestRequestsWaitForAPreviewWhoseNodeHasDied(t *testing.T) {
	c := newSleepCluster(t)
	c.deploy("web", nil)
	c.fallAsleep()
	c.do(UsePreview{Project: sleeper}, SetNodeStatus{ID: "n1", Seen: c.Applied, Status: NodeDead})
	if !c.ExpectsContainer(c.service("web")) {
		t.Error("no container is expected, although it can start on any node")
	}
}

func TestChangesToASleepingPreview(t *testing.T) {
	web := isolatedSpec(sleeper, "web")
	for name, tc := range map[string]struct {
		command            Command
		asleep, webStopped bool
	}{
		"stop":               {StopService{Service: web.Name, Stopped: true}, true, true},
		"start":              {StopService{Service: web.Name}, false, false},
		"restart":            {PutService{Spec: web, Restart: "2"}, false, false},
		"rollback":           {RollBack{Service: web.Name, Left: 2, To: 1}, false, false},
		"automatic rollback": {RollBack{Service: web.Name, Left: 2, To: 1, Failed: true}, true, false},
		"new service":        {PutService{Spec: isolatedSpec(sleeper, "worker")}, false, false},
		"preview up":         {PutPreview{Parent: "shop", Name: "pr-1", Expires: 1e9}, false, false},
	} {
		c := newSleepCluster(t)
		c.deploy("db", nil)
		c.deploy("web", nil)
		c.do(PutService{Spec: web, Restart: "1"})
		c.fallAsleep()
		if c.do(tc.command); c.service("db").Stopped != tc.asleep {
			t.Errorf("%s: db has stopped=%t, want %t", name, !tc.asleep, tc.asleep)
		}
		if c.do(UsePreview{Project: sleeper}); c.service("web").Stopped != tc.webStopped {
			t.Errorf("%s: after a use, web has stopped=%t, want %t", name, !tc.webStopped, tc.webStopped)
		}
	}
}

// Whatever happens, a preview sleeps as a whole, and only stop and start change what is stopped by hand.
// The commands are also idempotent, and modify no published state.
func TestSleepIsNotStop(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := newSleepCluster(t)
		for range 40 {
			s, before, name := c.State, snapshotBytes(t, c.State), oneOf(t, "a", "b")
			spec, row := isolatedSpec(sleeper, name), c.row(name)
			command := oneOf[Command](t, UsePreview{Project: sleeper}, SetPreviewRoom{Project: sleeper, NoRoom: oneOf(t, "", "full")},
				SleepPreview{Project: sleeper, LastUsed: c.sleepState().LastUsed - oneOf[int64](t, 0, 0, 1)},
				PutService{Spec: spec, Restart: oneOf(t, "", "1", "2"), Stopped: oneOf(t, false, false, true)},
				StopService{Service: spec.Name, Stopped: oneOf(t, true, false)}, RemoveService{Name: spec.Name},
				RollBack{Service: spec.Name, Left: c.service(name).Newest().Number, To: 1, Failed: oneOf(t, true, false)},
				Place{Service: spec.Name, Number: 1, Node: "n1", Port: 8000 + int(c.Applied)}, Stop{Row: row.Row()}, Forget{Row: row.Row()})
			c.try(command)
			twice, _, _ := Apply(c.State, c.Applied+1, 1, c.Stamp, command)
			if !bytes.Equal(before, snapshotBytes(t, s)) || !sameContent(t, c.State, twice) {
				t.Fatalf("%#v modifies its input, or changes the state again", command)
			}
			for _, old := range s.Services {
				now, exists := c.Service(old.Name)
				stop, _ := command.(StopService)
				if exists && !old.Removing && stop.Service != old.Name && (old.Stopped && !old.Asleep) != (now.Stopped && !now.Asleep) {
					t.Fatalf("%#v changes whether %s is stopped by hand", command, old.Name)
				}
			}
		}
	})
}

func previewSleepSamples() map[string]Command {
	return map[string]Command{
		"215-use-preview":      UsePreview{Project: "shop-pr-12", Node: "n1"},
		"216-sleep-preview":    SleepPreview{Project: "shop-pr-12", LastUsed: 1_700_000_000_000, Reason: "not used for 15m"},
		"217-set-preview-room": SetPreviewRoom{Project: "shop-pr-12", NoRoom: "no room"},
	}
}

func previewSleepSnapshot() *State {
	spec := appspec.Spec{Name: "shop-pr-12-web", Project: "shop-pr-12"}
	sleep := PreviewSleep{LastUsed: 1_700_000_000_000, Asleep: true, Woke: 1_699_999_000_000, NoRoom: "no room"}
	return &State{Level: 18, Applied: 9,
		Services: []Service{{Name: spec.Name, Spec: spec, Stopped: true, Asleep: true, Revisions: []Revision{{Number: 1, Build: 1, Spec: spec}}}},
		Projects: []Project{{Name: "shop"}, {Name: "shop-pr-12", Isolated: true, Preview: Preview{Parent: "shop", Name: "pr-12", Sleep: sleep}}},
	}
}
