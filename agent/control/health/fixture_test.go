package health

import (
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// now is the time (ms) of every test.
const now = int64(100_000_000)

func ago(d time.Duration) int64 { return now - d.Milliseconds() }

// scene is a service "web" whose version is rolled out, with two healthy rows. It implements Leader.
type scene struct {
	view               *fsm.State
	row, other         *fsm.Container
	history, ofOther   History
	noStandIn, leaving bool
}

func newScene() *scene {
	spec := appspec.Spec{Name: "web", Project: "shop", Image: "web"}.WithDefaults()
	spec.Health.Silence = appspec.Duration(time.Minute)

	healthy := fsm.Container{Service: "web", Number: 1, Node: "a", Build: 1, Since: ago(time.Hour), Began: ago(2 * time.Hour),
		Desired: fsm.Running, Observed: fsm.Running, Status: true, WasHealthy: true}
	v := &fsm.State{
		Level: fsm.NewestLevel,
		Nodes: []fsm.Node{{ID: "a", Status: fsm.NodeAlive}},
		Services: []fsm.Service{{Name: "web", Spec: spec,
			Revisions: []fsm.Revision{{Number: 1, Build: 1, Spec: spec, Outcome: fsm.Good}}}},
		Containers: []fsm.Container{healthy, healthy},
	}
	v.Containers[1].Number = 2

	passing := History{Verdict: Pass, WasHealthy: true, StreakSince: ago(time.Hour), CheckedAt: now}
	return &scene{view: v, row: &v.Containers[0], other: &v.Containers[1], history: passing, ofOther: passing}
}

func (s *scene) History(row fsm.Container) History {
	if row.Number == s.row.Number {
		return s.history
	}
	return s.ofOther
}

func (s *scene) MayHaveStandIn(fsm.Service) bool           { return !s.noStandIn }
func (s *scene) IsLeaving(fsm.Service, fsm.Container) bool { return s.leaving }

func (s *scene) service() *fsm.Service { return &s.view.Services[0] }

// change is one difference from the scene that newScene returns.
type change func(*scene)

func sceneWith(changes []change) *scene {
	s := newScene()
	for _, apply := range changes {
		apply(s)
	}
	return s
}

func with(changes ...change) []change { return changes }

func withSpec(edit func(*appspec.Spec)) change {
	return func(s *scene) {
		edit(&s.service().Spec)
		s.service().Revisions[0].Spec = s.service().Spec
	}
}

func notRolledOut(s *scene) { s.service().Revisions[0].Outcome = fsm.Rolling }
func deadNode(s *scene)     { s.view.Nodes[0].Status = fsm.NodeDead }

func startedAgo(d time.Duration) change {
	return func(s *scene) {
		s.row.Status, s.row.WasHealthy = false, false
		s.row.Since, s.row.Began = ago(d), ago(d)
		s.history.WasHealthy = false
	}
}
