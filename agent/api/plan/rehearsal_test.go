package plan

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"orch/agent/api/plan/shoptest"
	"orch/fsm"
	"orch/fsm/appspec"
)

// rehearse creates the rehearsal shop-r unless it exists, and adds a service. The result is zero if it does not run.
func (s shop) rehearse(c fsm.PutService) fsm.Service {
	s.T.Helper()
	s.Do(fsm.PutPreview{Parent: "shop", Name: "r", Expires: 1 << 50, Rehearsal: true})
	c, runs, err := Rehearsal(s.View(), "shop-r", c)
	if err != nil {
		s.T.Fatal(err)
	} else if !runs {
		return fsm.Service{}
	}
	s.Do(c)
	sv, _ := s.View().Service(c.Spec.Name)
	return sv
}

func putWithImage(spec appspec.Spec, image string) fsm.PutService {
	spec.Image = image
	return fsm.PutService{Spec: spec}
}

func TestRehearsalRunsOneStoppedPrivateContainer(t *testing.T) {
	s, web := newShop(t), shoptest.Spec("web", "web:2")
	web.Private, web.Hosts, web.Routes = false, []string{"shop.example"}, []string{"/"}
	web.SharedWith = []string{"blog"}
	web.Ports, web.Jobs = []appspec.PublishedPort{{Public: 2222, Container: 22}}, map[string]appspec.Job{"mail": {}}
	web.Redirect = map[string]string{"www.shop.example": "https://shop.example"}
	web.Scale.Min, web.Scale.Max, web.Resources.MemoryMiB = 3, 9, 4096
	sv := s.rehearse(fsm.PutService{Spec: web}) // the state machine refuses whatever would reach outside
	err := sv.Spec.Validate()
	if !sv.Stopped || sv.Spec.Scale.Min != 1 || sv.Spec.Resources != web.Resources || err != nil {
		t.Errorf("service = %+v (%v), want one valid, stopped container with the same limits", sv, err)
	}
}

func TestRehearsalHasTheImageOfTheDeploymentAndLeavesTheParentAlone(t *testing.T) {
	s := newShop(t)
	db, _ := s.View().Service("db")
	web := shoptest.Spec("web", "web:1")
	s.Do(fsm.KeepImage{Key: "1:old", Name: "web:1"}, fsm.PutService{Spec: web, Restart: "x", Fingerprint: "1:old"},
		fsm.PutService{Spec: db.Spec, Restart: "x", ImageID: "id", Fingerprint: "1:db", Digest: "sha256:db"})
	before := s.View()
	if got := s.rehearse(fsm.PutService{Spec: db.Spec}).Newest(); got.Digest != "sha256:db" || got.ImageID != "id" {
		t.Errorf("unchanged service: revision = %+v, want the running image", got)
	}
	s.Do(fsm.KeepImage{Key: "1:new", Name: "web:1", Project: "shop-r"})
	if got := s.rehearse(fsm.PutService{Spec: web, Fingerprint: "1:new"}); got.Newest().ImageKey() != "1:new" {
		t.Errorf("new build: revision = %+v, want its image", got.Newest())
	}
	parent := func(v *fsm.State) []any {
		record, _ := v.Project("shop")
		pushed, _ := v.Image("1:old")
		volumes := v.WithoutPreviews().Volumes
		return []any{record, pushed, v.ProjectServices("shop"), v.History("shop"), volumes, v.Backups}
	}
	if got, want := parent(s.View()), parent(before); !reflect.DeepEqual(got, want) {
		t.Errorf("parent = %+v, want %+v", got, want)
	}
}

func TestRehearsalRunsOnlyWhatTheDeploymentWould(t *testing.T) {
	web, seed := shoptest.Spec("web", "web:1"), shoptest.Spec("seed", "seed:1")
	paused := shoptest.Spec("paused", "paused:1")
	web.Before, seed.RunOnce = []string{"migrate"}, true
	scaled, dependent, pending := web, shoptest.Spec("new", "new:1"), shoptest.Spec("pending", "pending:1")
	scaled.Scale.Min, dependent.Before = 2, web.Before
	dependent.DependsOn = map[string]string{"seed": appspec.ConditionCompleted}
	for _, c := range []struct {
		put          fsm.PutService
		runs, before bool
	}{
		{fsm.PutService{Spec: web}, true, false},
		{fsm.PutService{Spec: scaled}, true, false},
		{putWithImage(web, "web:2"), true, true},
		{fsm.PutService{Spec: web, Restart: "force"}, true, true},
		{fsm.PutService{Spec: seed}, false, false},
		{putWithImage(seed, "seed:2"), true, false},
		{putWithImage(paused, "paused:2"), false, false},
		{fsm.PutService{Spec: dependent}, true, true},
		{fsm.PutService{Spec: pending, Stopped: true, StartPending: true}, true, false},
	} {
		s := newShop(t, paused)
		s.Do(fsm.StopService{Service: "paused", Stopped: true}, fsm.PutService{Spec: web}, fsm.PutService{Spec: seed},
			fsm.BeginTask{Service: "web", Build: 1, Node: "n1"},
			fsm.EndTask{Service: "web", Build: 1, Attempt: 1, Node: "n1", Good: true},
			fsm.Place{Service: "seed", Number: 1, Node: "n1", Port: 8100},
			fsm.Observe{Node: "n1", Service: "seed", Number: 1, Generation: 1, Phase: fsm.Stopped, Completed: true})
		s.Succeed("web")
		sv := s.rehearse(c.put)
		if runs, before := sv.Name != "", sv.NeedsBeforeTask(); runs != c.runs || before != c.before {
			t.Errorf("%s: runs = %t, before = %t; want %t, %t", c.put.Spec.Image, runs, before, c.runs, c.before)
		}
		if len(sv.Spec.DependsOn) > 0 {
			t.Errorf("%s waits for %v, which does not run", sv.Name, sv.Spec.DependsOn)
		}
	}
}

func TestRehearsalKeepsNamesAndDependencies(t *testing.T) {
	for _, kind := range []string{"open", "separated", "isolated"} {
		s := newShop(t, shoptest.Spec("other", "other:1"))
		db, web := shoptest.Spec("db", "db:1"), shoptest.Spec("web", "web:1")
		switch kind {
		case "separated":
			db.Name, db.Separated.Services = "shop-db", map[string]string{"db": "shop-db"}
			web.Separated = db.Separated
		case "isolated":
			record, _ := s.View().Project("shop")
			s.Do(fsm.PutProject{Name: "shop", Isolated: true, Base: record.Index})
			db.Name, db.Separated.Services = "shop-db", map[string]string{"db": "shop-db"}
			web.Name, web.Separated.Services = "shop-web", map[string]string{"web": "shop-web"}
		}
		web.DependsOn = map[string]string{db.Name: appspec.ConditionHealthy, "other": appspec.ConditionStarted}
		names := s.rehearse(fsm.PutService{Spec: db}).Spec.OwnNames()
		if !slices.Contains(names, "db") || !slices.Contains(names, db.Name) {
			t.Errorf("%s: the database is called %q, want db and %s", kind, names, db.Name)
		}
		got, want := s.rehearse(fsm.PutService{Spec: web}), map[string]string{"shop-r-db": appspec.ConditionHealthy}
		if got.Name != "shop-r-web" || !maps.Equal(got.Spec.DependsOn, want) {
			t.Errorf("%s: %s depends on %v, want shop-r-web and %v", kind, got.Name, got.Spec.DependsOn, want)
		}
	}
}

func TestRehearsalRefusesADependencyThatWouldBlockTheDeployment(t *testing.T) {
	seed := shoptest.Spec("seed", "seed:1")
	seed.RunOnce = true
	for name, condition := range map[string]string{"seed": appspec.ConditionCompleted,
		"paused": appspec.ConditionStarted} {
		s, web := newShop(t, shoptest.Spec("paused", "paused:1")), shoptest.Spec("web", "web:2")
		s.Do(fsm.StopService{Service: "paused", Stopped: true}, fsm.PutService{Spec: seed},
			fsm.Place{Service: "seed", Number: 1, Node: "n1", Port: 8100},
			fsm.Observe{Node: "n1", Service: "seed", Number: 1, Generation: 1, Phase: fsm.Stopped},
			fsm.EndRollout{Service: "seed", Revision: 1, Outcome: fsm.Failed})
		if sv := s.rehearse(fsm.PutService{Spec: seed}); sv.Name != "" {
			t.Errorf("%s runs, although the deployment would not run it again", sv.Name)
		}
		web.DependsOn = map[string]string{name: condition}
		_, _, err := Rehearsal(s.View(), "shop-r", fsm.PutService{Spec: web})
		if !errors.Is(err, ErrBadRequest) || !strings.Contains(err.Error(), "waiting for "+name) {
			t.Errorf("error = %v, want that the deployment would wait for %s", err, name)
		}
	}
}

func TestRehearsalRefusesHostMountsAndOtherProjects(t *testing.T) {
	s, web := newShop(t), shoptest.Spec("web", "web:1")
	s.rehearse(fsm.PutService{Spec: web})
	mounting, foreign := web, shoptest.Spec("blog", "blog:1")
	mounting.Mounts, foreign.Project = []appspec.Mount{{Source: "/srv", Target: "/srv"}}, "blog"
	for _, c := range []struct {
		project string
		spec    appspec.Spec
		want    error
	}{
		{"shop-r", mounting, ErrBadRequest},
		{"shop-r", foreign, fsm.ErrNoSuchProject},
		{"shop", web, fsm.ErrNoSuchProject},
	} {
		_, runs, err := Rehearsal(s.View(), c.project, fsm.PutService{Spec: c.spec})
		if runs || !errors.Is(err, c.want) {
			t.Errorf("%s in %s: runs = %t, error = %v; want %v", c.spec.Name, c.project, runs, err, c.want)
		}
	}
}

func TestRehearsalCopiesAVolumeOrSaysWhyNot(t *testing.T) {
	volumes := []appspec.Volume{{Name: "data", Backup: &appspec.Backup{}, IfLost: appspec.IfLostRestore},
		{Name: "replicas", Scope: appspec.ScopeReplica}, {Name: "cache", Scope: appspec.ScopeNode},
		{Name: "stops", Backup: &appspec.Backup{Quiesce: appspec.QuiesceStop}}, {Name: "foreign"}, {Name: "spread"}}
	specs := map[string]appspec.Spec{}
	for _, volume := range volumes {
		specs[volume.Name] = shoptest.Spec(volume.Name, "app:1", volume)
	}
	foreign := specs["foreign"]
	foreign.Project = "blog"
	specs["foreign"], specs["spread"].Volumes[0].Scope = foreign, ""
	spread := specs["spread"]
	spread.Scale.Max = 4
	specs["spread"] = spread
	for name, want := range map[string]string{
		"data":     "shop-r-data from data",
		"replicas": "shop-r-replicas.1 from replicas.1",
		"cache":    "shop-r-cache starts empty",
		"fresh":    "shop-r-fresh starts empty",
		"stops":    "would stop its containers",
		"foreign":  "volume foreign would start empty",
		"unowned":  "volume unowned would start empty",
		"spread":   "has a directory on each node",
	} {
		s := newShop(t, slices.Collect(maps.Values(specs))...)
		found := []fsm.FoundDirectory{{Key: "cache"}, {Key: "spread"}, {Key: "unowned"}}
		s.Do(fsm.ReportVolumes{Node: "n2", Directories: found})
		spec, exists := specs[name]
		if !exists || spec.Project != "shop" {
			spec = shoptest.Spec("new", "app:1", appspec.Volume{Name: name})
		}
		copied := s.rehearse(fsm.PutService{Spec: spec}).Spec
		p, err := NewPreviewData(s.View(), "shop-r", []appspec.Spec{copied})
		got := fmt.Sprint(p.Notes, err)
		for key, source := range p.Sources {
			got += fmt.Sprintf("; %s from %s", key, source.Key)
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: plan = %s, want %q", name, got, want)
		}
	}
}

func TestClosedCopyGetsNoCertificate(t *testing.T) {
	spec := appspec.Spec{Certificates: []appspec.CertificateMount{{Host: "mail.example", Target: "/etc/tls"}}}
	if got := withoutOutsideEffects(spec).Certificates; len(got) > 0 {
		t.Errorf("certificates of a rehearsal or an opened backup = %+v, want none", got)
	}
}
