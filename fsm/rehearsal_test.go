package fsm

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"orch/fsm/appspec"
)

var rehearsalSample = PutPreview{Parent: "shop", Name: "rehearsal-a2b3", Expires: 1_700_000_120_000, Rehearsal: true}

func rehearsalSnapshot() *State {
	return &State{Level: 19, Applied: 9, Projects: []Project{{Name: "shop"}, {Name: "shop-r", Isolated: true,
		Preview: Preview{Parent: "shop", Name: "r", Expires: 1_700_000_120_000, Rehearsal: true}}}}
}

func putRehearsal(name string) PutPreview {
	return PutPreview{Parent: "shop", Name: name, Expires: 5, Rehearsal: true}
}

// withRehearsal raises the level of a state, and adds the rehearsal shop-r.
func withRehearsal(t *testing.T, s *State) *State {
	next := *s
	next.Level = DeploymentLevel
	return mustApply(t, &next, putRehearsal("r"))
}

func TestRehearsalNeedsAndChangesNoPreviewSetting(t *testing.T) {
	before := projectCluster(t)
	s := withRehearsal(t, before)
	was, _ := before.Project("shop")
	if now, _ := s.Project("shop"); !reflect.DeepEqual(now, was) {
		t.Errorf("parent = %+v, want %+v", now, was)
	}
	if err := s.CheckPreviewData("shop-r"); err != nil {
		t.Errorf("a copy is refused: %v", err)
	}
	wantApplyError(t, s, PutPreview{Parent: "shop", Name: "pr"}, "allows no previews")
	s = mustApply(t, s, CopyPreviewData{Project: "shop-r"})
	wantApplyError(t, s, setPreviews(s, "shop", PreviewSettings{Domain: "public.example"}), "")
}

func TestRehearsalsAndPreviewsHaveSeparateLimitsAndNames(t *testing.T) {
	s := withRehearsal(t, clusterWithPreview(t))
	s = mustApply(t, s, setPreviews(s, "shop", PreviewSettings{Domain: "cdn.example", Max: 2}))
	s = applyAll(t, s, putRehearsal("s"), PutPreview{Parent: "shop", Name: "two"}, putRehearsal("t"))
	extended := putRehearsal("r")
	extended.Expires++
	wantApplyError(t, s, extended, "")
	wantApplyError(t, s, putRehearsal("u"), "already has 3 rehearsals")
	wantApplyError(t, s, PutPreview{Parent: "staging", Name: "u", Rehearsal: true}, "")
	wantApplyError(t, s, PutPreview{Parent: "shop-pr", Name: "u", Rehearsal: true}, "itself a preview")
	wantApplyError(t, s, putRehearsal("pr"), "choose another name")
	wantApplyError(t, s, PutPreview{Parent: "shop", Name: "r", Expires: 5}, "choose another name")
	wantApplyError(t, mustApply(t, s, RemovePreview{Parent: "shop", Name: "s"}), putRehearsal("u"), "")
}

func TestNoCallEntersOrLeavesARehearsal(t *testing.T) {
	s := applyAll(t, withRehearsal(t, clusterWithPreview(t)), putRehearsal("s"),
		PutProject{Name: "monitor", Isolated: true, Settings: ProjectSettings{CallAll: true}})
	everyone := []string{"previews:shop", "shop", "shop-r", "shop-s", "shop-pr", "staging", "monitor"}
	inside := appspec.Spec{Project: "shop-r", SharedWith: everyone}
	for _, other := range []string{"", "shop", "shop-pr", "shop-s", "staging", "monitor"} {
		in, out := s.MayCall(Caller{Project: other}, &inside), s.MayCall(Caller{Project: "shop-r"}, &appspec.Spec{Project: other, SharedWith: everyone})
		if in || out {
			t.Errorf("project %q may call it: %t, and be called: %t; want neither", other, in, out)
		}
	}
	if !s.MayCall(Caller{Project: "shop-r"}, &inside) {
		t.Error("its services cannot call each other")
	}
}

func TestRehearsalSpecsStayWithinTheirLimits(t *testing.T) {
	s := withRehearsal(t, clusterWithPreview(t))
	for want, edit := range map[string]func(*appspec.Spec){
		"":                      func(s *appspec.Spec) { s.Resources.MemoryMiB = 8 * MaxPreviewMemoryMiB },
		"has the host r-shop.c": func(s *appspec.Spec) { *s = withRoute(*s, "r-shop.cdn.example", "/") },
		"has the host r-shop.:": func(s *appspec.Spec) { *s = withRoute(*s, "r-shop.", "/") },
		"every host":            func(s *appspec.Spec) { s.Private, s.Routes = false, []string{"/api"} },
		"publishes a port": func(s *appspec.Spec) {
			s.Ports = []appspec.PublishedPort{{Public: 5432, Container: 5432}}
		},
		"has the job":           func(s *appspec.Spec) { s.Jobs = map[string]appspec.Job{"mail": {}} },
		"host path":             func(s *appspec.Spec) { s.Mounts = []appspec.Mount{{Source: "/srv"}} },
		"not the preview's own": func(s *appspec.Spec) { s.Volumes[0].Name = "data" },
	} {
		spec := specInPreview("shop-r", "api", "files")
		edit(&spec)
		wantApplyError(t, s, PutService{Spec: spec, Share: true, Shadowed: true}, want)
	}
}

func TestRemovedRehearsalLeavesOnlyEventsOfItsParent(t *testing.T) {
	directories := []FoundDirectory{{Key: "data"}, {Key: "shop-r-data"}}
	s := applyAll(t, withRehearsal(t, projectCluster(t)), KeepImage{Key: "1:a", Name: "app", Project: "shop-r"},
		PutService{Spec: specInPreview("shop-r", "db", "data"), Fingerprint: "1:a"},
		ReportVolumes{Node: "n1", Directories: directories})
	wantApplyError(t, s, RemoveProject{Name: "shop"}, "orchctl preview rm r -p shop")
	s = applyAll(t, s, RemovePreview{Parent: "shop", Name: "r", Expired: 5}, PurgePreview{Project: "shop-r"})
	s = applyAll(t, s, ReportVolumes{Node: "n1", Seen: s.Applied, Directories: directories[:1]},
		PurgePreview{Project: "shop-r"})
	var kinds []string
	for _, e := range filter(s.Events, func(e Event) bool { return e.Project == "shop" && e.Reason == "shop-r" }) {
		kinds = append(kinds, e.Kind)
	}
	if want := []string{"rehearsal-created", "rehearsal-expired", "rehearsal-removed"}; !slices.Equal(kinds, want) {
		t.Errorf("events = %q, want %q", kinds, want)
	}
	s.Events = filter(s.Events, func(e Event) bool { return e.Service != "" })
	if rest := fmt.Sprintf("%+v", *s); strings.Contains(rest, "shop-r") || len(s.Images) > 0 || len(s.Services) != 2 {
		t.Errorf("state = %s, want the parent's services and nothing of the rehearsal", rest)
	}
}

// withMaxProjects adds isolated projects up to the limit. Only the last comes from a command, because each command
// copies all of them.
func withMaxProjects(t *testing.T, s *State) *State {
	next := *s
	next.Projects = slices.Clone(s.Projects)
	for i := len(s.Projects); i < MaxProjects-1; i++ {
		next.Projects = append(next.Projects,
			Project{Name: fmt.Sprint("p", i), Isolated: true, Index: s.Applied, Created: s.Applied})
	}
	slices.SortFunc(next.Projects, func(a, b Project) int { return strings.Compare(a.Name, b.Name) })
	return mustApply(t, &next, PutProject{Name: "p", Isolated: true})
}

// Unlike that of a preview, the parent of a rehearsal may have no settings that keep its record.
func TestRehearsalNeverLosesItsParent(t *testing.T) {
	empty := mustApply(t, &State{Level: DeploymentLevel}, PutService{Spec: privateSpec("shop", "web")})
	adopted := applyAll(t, empty, putRehearsal("r"), PutService{Spec: privateSpec("blog", "web")})
	if err := checkProjects(adopted); err != nil {
		t.Errorf("after an adoption: %v", err)
	}
	empty = mustApply(t, empty, RemoveService{Name: "web"})
	for name, c := range map[string]struct {
		s    *State
		last Command
	}{
		"another project": {mustApply(t, empty, putRehearsal("r")), PutProject{Name: "last", Isolated: true}},
		"the rehearsal":   {empty, putRehearsal("r")},
	} {
		full := withMaxProjects(t, c.s)
		next, _, refusal := Apply(full, full.Applied+1, 1, 1, c.last)
		if err := checkProjects(next); err != nil || refusal == nil {
			t.Errorf("%s exceeds the limit: error = %v, invariant = %v; want only a refusal", name, refusal, err)
		}
	}
}

func TestCopyForARehearsalNeverStopsTheParent(t *testing.T) {
	for quiesce, wantCopy := range map[string]bool{appspec.QuiescePause: true, appspec.QuiesceStop: false} {
		s := applyAll(t, withRehearsal(t, parentWithData(t, &appspec.Backup{Quiesce: quiesce})),
			DefineNames{Project: "shop-r", Volumes: []string{"data"}}, copyDataTo("r"),
			BeginPreviewCopy{Key: "shop-r-data"})
		p, _ := s.Project("shop-r")
		copies, failure := len(s.previewRun("shop-r")) > 0, p.Preview.Data.Failure
		if copies != wantCopy || strings.Contains(failure, "would stop its containers") == wantCopy {
			t.Errorf("quiesce %s: copies = %t, failure = %q; want a copy: %t", quiesce, copies, failure, wantCopy)
		}
	}
}

func TestOnlyAScopeWithTheParentCoversARehearsal(t *testing.T) {
	s := withRehearsal(t, projectCluster(t))
	for scope, want := range map[UserScope]bool{"shop": true, "previews:shop": false, "shop-r": false, "blog": false} {
		if got := scope.Covers(s, "shop-r"); got != want {
			t.Errorf("%s covers it: %t, want %t", scope, got, want)
		}
	}
}

func openedBackupSamples() map[string]Command {
	from := RestoreSource{Key: "data", Backup: "4f1c09ab", At: 1_700_000_000_000}
	return map[string]Command{
		"210-put-preview-level-20-opened-backup": putOpenedBackup("b"),
		"185-restore-opened-backup": RestoreOpenedBackup{Project: "shop-b", Node: "n1", Bytes: 5, Room: 9, By: "admin",
			Volumes: []RestoredVolume{{Key: "shop-b-data", From: from}}},
	}
}

func openedBackupSnapshot() *State {
	s := rehearsalSnapshot()
	s.Level = IntegrityLevel
	s.Projects[1].Preview.OpenedBackup = true
	s.Restores = []VolumeRestore{{ID: 8, Request: "shop-r/8", Node: "n1", Phase: RestoreStaging, OpenedBackup: "shop-r",
		Bytes: 5, Volumes: []RestoredVolume{{Key: "shop-r-data", From: RestoreSource{Key: "data", Backup: "4f1c09ab"}}}}}
	return s
}

func putOpenedBackup(name string) PutPreview {
	c := putRehearsal(name)
	c.OpenedBackup = true
	return c
}

func TestOpenedBackupsAreCountedApartFromRehearsals(t *testing.T) {
	s := withRehearsal(t, projectCluster(t))
	s.Level = IntegrityLevel
	s = applyAll(t, s, putOpenedBackup("a"), putOpenedBackup("b"), putOpenedBackup("c"), putRehearsal("s"))
	wantApplyError(t, s, putOpenedBackup("d"), "already has 3 opened backups")
	wantApplyError(t, s, putOpenedBackup("r"), "choose another name")
	wantApplyError(t, s, putRehearsal("a"), "choose another name")
	wantApplyError(t, s, CopyPreviewData{Project: "shop-a"}, "no copy of the present data")
	wantApplyError(t, s, RestoreOpenedBackup{Project: "shop-r"}, "not an opened backup")
}

func TestEventsOfAnOpenedBackupCountAsThoseOfARehearsal(t *testing.T) {
	s := withRehearsal(t, projectCluster(t))
	s.Level = IntegrityLevel
	s = mustApply(t, s, putOpenedBackup("b"))
	if e := s.Events[len(s.Events)-1]; e.Kind != "opened-backup-created" || e.Share != "rehearsals:shop" {
		t.Errorf("event = %+v, want opened-backup-created in the share rehearsals:shop", e)
	}
}
