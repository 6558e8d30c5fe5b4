package export

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

// apply adds a revision whose image has its name as its fingerprint, and gives it an outcome.
func (s *state) apply(spec appspec.Spec, outcome fsm.Outcome) {
	s.t.Helper()
	s.do(fsm.PutService{Spec: spec, Fingerprint: "fingerprint:" + spec.Image})
	if sv, _ := s.Service(spec.Name); outcome != fsm.Rolling {
		s.do(fsm.EndRollout{Service: spec.Name, Revision: sv.Newest().Number, Outcome: outcome})
	}
}

func migration(image string) appspec.Spec {
	return appspec.Spec{Project: "shop", Name: "migrate", Image: image, RunOnce: true}.WithDefaults()
}

// dependent has a bundle and a job that differ with the image.
func dependent(name, image string) appspec.Spec {
	spec := service("shop", name)
	spec.Image, spec.DependsOn = image, map[string]string{"migrate": appspec.ConditionCompleted}
	spec.Bundles = []appspec.Bundle{{Target: "/site", Digest: "bundle:" + image}}
	spec.Jobs = map[string]appspec.Job{"report": {Schedule: "@daily", Command: []string{image}}}
	return spec
}

func firstVersion(t *testing.T) *state {
	s := newState(t, oldCluster, "n1")
	s.apply(migration("v1"), fsm.Good)
	s.apply(dependent("web", "v1"), fsm.Good)
	return s
}

// restore returns a new cluster after the restore of an export, whose attachments are all stored.
func restore(t *testing.T, e export) (*state, *restorePlan) {
	t.Helper()
	s := newState(t, "ffff0000", "a")
	p := &restorePlan{source: source{exported: noon}, before: s.State}
	if err := json.Unmarshal([]byte(encode(t, e)), &p.export); err != nil {
		t.Fatal(err)
	}
	p.Attachments = map[string]attachment{}
	for _, image := range p.Images {
		p.Attachments[image.Key] = attachment{}
	}
	for _, sv := range p.Services {
		for _, b := range sv.Spec.Bundles {
			p.Attachments[b.Digest] = attachment{}
		}
	}
	if err := p.make(); err != nil {
		t.Fatal(err)
	}
	s.do(p.commands()...)
	return s, p
}

func problemsOf(report api.ClusterRestoreReport) string {
	return strings.Join(report.Projects[0].Problems, "\n")
}

func TestRestoreBringsBackWhatServed(t *testing.T) {
	const webLeftOut = "service web returns as revision 1: its update to revision 2 (v2) had not finished, and is left out"
	for name, tt := range map[string]struct {
		change  func(s *state)
		want    string
		leftOut []string
	}{
		"failed migration": {func(s *state) { s.apply(migration("v2"), fsm.Failed); s.apply(dependent("web", "v2"), fsm.Rolling) },
			"migrate=v1 web=v1", []string{"service migrate returns as revision 1: its update to revision 2 (v2) had failed", webLeftOut}},
		"running migration": {func(s *state) { s.apply(migration("v2"), fsm.Rolling); s.apply(dependent("web", "v2"), fsm.Rolling) },
			"migrate=v1 web=v1", []string{"service migrate returns as revision 1", webLeftOut}},
		"rolling after its migration": {func(s *state) { s.apply(migration("v2"), fsm.Good); s.apply(dependent("web", "v2"), fsm.Rolling) },
			"migrate=v2 web=v1", []string{webLeftOut}},
		"finished": {func(s *state) { s.apply(migration("v2"), fsm.Good); s.apply(dependent("web", "v2"), fsm.Good) },
			"migrate=v2 web=v2", nil},
		"two attempts": {func(s *state) {
			s.apply(dependent("web", "v2"), fsm.Rolling)
			s.apply(dependent("web", "v3"), fsm.Rolling)
		},
			"migrate=v1 web=v1", []string{"revision 3 (v3)"}},
		"rolling back": {func(s *state) {
			s.apply(dependent("web", "v2"), fsm.Rolling)
			s.do(fsm.RollBack{Service: "web", Left: 2, To: 1, Failed: true})
		}, "migrate=v1 web=v1", nil},
		"restarting": {func(s *state) { s.do(fsm.PutService{Spec: dependent("web", "v1"), Restart: "r"}) }, "migrate=v1 web=v1", nil},
		"updated while stopped": {func(s *state) {
			s.do(fsm.StopService{Service: "web", Stopped: true})
			s.apply(dependent("web", "v2"), fsm.Rolling)
		}, "migrate=v1 web=v1(stopped)", []string{webLeftOut}},
		"never good": {func(s *state) {
			s.apply(dependent("worker", "v2"), fsm.Failed)
			s.apply(dependent("worker", "v3"), fsm.Rolling)
		},
			"migrate=v1 web=v1 worker=v3", nil},
		"new, and waiting for a failed migration": {func(s *state) { s.apply(migration("v2"), fsm.Failed); s.apply(dependent("worker", "v2"), fsm.Rolling) },
			"migrate=v1 web=v1 worker=v2(stopped)", []string{"service migrate returns", "worker stays stopped: it has never run, and needs the update of migrate"}},
	} {
		t.Run(name, func(t *testing.T) {
			old := firstVersion(t)
			tt.change(old)
			before := encode(t, old.State)
			s, p := restore(t, exportOf(old.State))
			var got []string
			for _, sv := range s.Services {
				image := sv.Spec.Image
				got = append(got, sv.Name+"="+image+map[bool]string{true: "(stopped)"}[sv.Stopped])
				if key := sv.Newest().ImageKey(); key != "fingerprint:"+image {
					t.Errorf("%s has the image %s, want that of %s", sv.Name, key, image)
				}
				if !sv.Spec.RunOnce && (sv.Spec.Bundles[0].Digest != "bundle:"+image || sv.Spec.Jobs["report"].Command[0] != image) {
					t.Errorf("%s has %+v and %+v, want those of %s", sv.Name, sv.Spec.Bundles, sv.Spec.Jobs, image)
				}
			}
			if strings.Join(got, " ") != tt.want {
				t.Errorf("restored %s, want %s", got, tt.want)
			}
			problems := problemsOf(p.report)
			if wantText(t, "the plan", problems, tt.leftOut...); strings.Count(problems, "left out") != len(tt.leftOut) {
				t.Errorf("the plan = %q, want %d updates left out", problems, len(tt.leftOut))
			}
			if encode(t, old.State) != before {
				t.Error("the export has changed the cluster's state")
			}
		})
	}
}

func TestLastGoodRevisionFitsWhatHasChangedSince(t *testing.T) {
	old := firstVersion(t)
	public := func(spec appspec.Spec, hosts ...string) appspec.Spec {
		spec.Private, spec.Hosts, spec.Routes = false, hosts, []string{"/"}
		return spec
	}
	old.apply(public(dependent("web", "v1"), "shop.example", "api.example"), fsm.Good)
	update := public(dependent("web", "v2"), "shop.example")
	update.DependsOn, update.Allow = nil, []string{"10.0.0.0/8"}
	old.apply(update, fsm.Rolling)
	old.apply(public(service("shop", "api"), "api.example"), fsm.Good)
	old.do(fsm.RemoveService{Name: "migrate"})
	before := encode(t, old.State)

	s, _ := restore(t, exportOf(old.State))
	web, _ := s.Service("web")
	if got, want := fmt.Sprint(web.Spec.Image, web.Spec.Hosts, web.Spec.Allow, web.Spec.DependsOn), "v1[shop.example] [10.0.0.0/8] map[]"; got != want {
		t.Errorf("image, hosts, allow and depends_on = %s, want %s", got, want)
	}
	if encode(t, old.State) != before {
		t.Error("the export has changed the cluster's state")
	}
}

func TestServiceThatNeedsALeftOutUpdateStartsAfterAnApply(t *testing.T) {
	old := firstVersion(t)
	old.apply(migration("v2"), fsm.Failed)
	old.apply(dependent("worker", "v2"), fsm.Rolling)
	s, p := restore(t, exportOf(old.State))
	wantText(t, "the next steps", p.nextSteps(nil, ""), "[orchctl apply -f FILE orchctl -p '' start worker]")
	if worker, _ := s.Service("worker"); !worker.StartPending {
		t.Error("an apply does not start the service")
	}
}

func TestFinishedUpdateNeedsAnExport(t *testing.T) {
	s := firstVersion(t)
	s.apply(dependent("web", "v2"), fsm.Rolling)
	rolling := exportOf(s.State)
	if slices.ContainsFunc(rolling.Images, func(i fsm.KeptImage) bool { return i.Key == "fingerprint:v2" }) {
		t.Errorf("images = %+v, want none of an update that is left out", rolling.Images)
	}
	if s.apply(dependent("web", "v2"), fsm.Good); exportOf(s.State).digest() == rolling.digest() {
		t.Error("the export is the same after the update has finished")
	}
}

func TestExportOfAnEarlierReleaseMayHaveUnfinishedUpdates(t *testing.T) {
	e := exportOf(firstVersion(t).State)
	e.LastGood = false
	s, p := restore(t, e)
	wantText(t, "the plan", problemsOf(p.report), "service web returns as it was last applied (v1)", "--at")
	if s.summary() != "migrate web" {
		t.Errorf("started %s, want both services", s.summary())
	}
}
