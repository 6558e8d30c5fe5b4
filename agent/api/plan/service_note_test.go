package plan

import (
	"slices"
	"strings"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

func TestPlanWithWorkersSuggestsMaxInFlight(t *testing.T) {
	const level = fsm.ExplicitSettingsLevel
	workers := appspec.Scale{Workers: 4}
	for name, x := range map[string]struct {
		spec  appspec.Spec
		base  uint64 // the plan creates revision 2
		level int
		want  bool
	}{
		"HTTP":            {appspec.Spec{Scale: workers}, 1, level, true},
		"private HTTP/2":  {appspec.Spec{Scale: workers, Protocol: appspec.HTTP2, Private: true}, 1, level, true},
		"unchanged":       {appspec.Spec{Scale: workers}, 2, level, false},
		"below the level": {appspec.Spec{Scale: workers}, 1, level - 1, false},
		"with a limit":    {appspec.Spec{Scale: workers, MaxInFlight: 5}, 1, level, false},
		"TCP":             {appspec.Spec{Scale: workers, Protocol: appspec.TCP}, 1, level, false},
		"without workers": {appspec.Spec{Scale: appspec.Scale{InFlight: 4}}, 1, level, false},
	} {
		notes := Notes(&fsm.State{Level: x.level}, x.spec, Plan{Base: x.base, Revision: 2}, nil)

		i := slices.IndexFunc(notes, func(n fsm.CodedNote) bool { return n.Code == "max-in-flight" })
		if (i >= 0) != x.want {
			t.Errorf("%s: notes = %v, want a suggestion: %v", name, notes, x.want)
		} else if x.want && !strings.Contains(notes[i].Message, "write 'max_in_flight: 8'") {
			t.Errorf("%s: note = %q, want twice the workers", name, notes[i].Message)
		}
	}
}

func TestPlanNamesTheKeysThatAvoidThePause(t *testing.T) {
	for _, c := range []struct {
		want         string
		rows         int
		edit, follow func(*appspec.Spec)
	}{
		{"remove rollout.order", 1, func(s *appspec.Spec) { s.Rollout.Order = appspec.StopFirst }, func(s *appspec.Spec) { s.Rollout.Order = "" }},
		{"x-orch: {rollout: {order: start-first}}", 1,
			func(s *appspec.Spec) { s.Rollout.Order, s.Source.Compose = appspec.StopFirst, true }, func(s *appspec.Spec) { s.Rollout.Order = "" }},
		{"rollout: {parallel: 1}", 2,
			func(s *appspec.Spec) { s.Rollout.Order, s.Rollout.Parallel, s.Scale.Max = appspec.StopFirst, 2, 2 }, func(s *appspec.Spec) { s.Rollout.Parallel = 1 }},
		{"write to media at once (never a database's files), set scale: {max: 2, cpu: 60} on the service, and scope: cluster", 1,
			func(s *appspec.Spec) {
				s.Volumes = []appspec.Volume{{Name: "media", Target: "/media", Scope: appspec.ScopeCluster}}
			}, func(s *appspec.Spec) { s.Scale.Max = 2 }},
	} {
		spec := appspec.Spec{Name: "web", Image: "web:1", Scale: appspec.Scale{Min: 1, Max: 1}}.WithDefaults()
		c.edit(&spec)
		v := &fsm.State{Level: fsm.NewestLevel, Services: []fsm.Service{{Name: "web", Spec: spec, Revisions: []fsm.Revision{{Number: 1, Build: 1, Spec: spec}}}}}
		for n := range c.rows {
			v.Containers = append(v.Containers, fsm.Container{Service: "web", Number: n + 1, Port: 8000 + n, Build: 1})
		}
		if p := Service(v, spec, fsm.Image{}, true, parseAllow); !p.Pause || !strings.Contains(p.AvoidPause, c.want) {
			t.Errorf("pause = %t with the advice %q, want %q", p.Pause, p.AvoidPause, c.want)
		}
		c.follow(&spec)
		if p := Service(v, spec, fsm.Image{}, true, parseAllow); p.Pause || p.AvoidPause != "" {
			t.Errorf("after %q: pause = %t with the advice %q, want neither", c.want, p.Pause, p.AvoidPause)
		}
	}
}
