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
		if project != "previews:shop" && s.MayCall(project, &mail) != isPreview {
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
