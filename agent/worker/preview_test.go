package worker_test

import (
	"testing"

	"orch/fsm"
)

func TestPreviewWithoutAMemoryLimitGetsOne(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.apply(fsm.SetLevel{Level: fsm.ProjectLevel, Seen: h.index})
		h.apply(fsm.PutProject{Name: "shop", Settings: fsm.ProjectSettings{Previews: fsm.PreviewSettings{Domain: "preview.example"}}})
		h.apply(fsm.PutPreview{Parent: "shop", Name: "a", Expires: 1 << 50})
		h.apply(fsm.PutService{Spec: fsm.Spec{Name: "shop-a-web", Project: "shop-a", Image: "acts:1", Private: true, Scale: fsm.Scale{Max: 1},
			Separated: fsm.Separated{Services: map[string]string{"web": "shop-a-web"}}, Resources: fsm.Resources{MemoryMiB: fsm.Unlimited}}.WithDefaults()})
		h.apply(fsm.Place{Service: "shop-a-web", Number: 1, Node: "n1", Port: 8000})
		spy := &spyEngine{fakeEngine: h.engine}
		h.startWith(spy)
		h.advance(soon)
		if s := spy.last(); s.MemoryBytes != 1<<30 || s.OOMScoreAdj != 1000 {
			t.Errorf("memory = %d, OOM score = %d; want 1 GiB and 1000", s.MemoryBytes, s.OOMScoreAdj)
		}
	})
}

func TestRehearsalKeepsUnlimitedMemoryAndIsKilledFirst(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.apply(fsm.SetLevel{Level: fsm.DeploymentLevel, Seen: h.index})
		h.apply(fsm.PutProject{Name: "shop"})
		h.apply(fsm.PutPreview{Parent: "shop", Name: "a", Expires: 1 << 50, Rehearsal: true})
		spec := fsm.Spec{Name: "shop-a-web", Project: "shop-a", Image: "acts:1", Private: true,
			Scale: fsm.Scale{Max: 1}, Resources: fsm.Resources{MemoryMiB: fsm.Unlimited},
			Separated: fsm.Separated{Services: map[string]string{"web": "shop-a-web"}}}
		h.apply(fsm.PutService{Spec: spec.WithDefaults()})
		h.apply(fsm.Place{Service: "shop-a-web", Number: 1, Node: "n1", Port: 8000})
		spy := &spyEngine{fakeEngine: h.engine}
		h.startWith(spy)
		h.advance(soon)
		if s := spy.last(); s.MemoryBytes != 0 || s.OOMScoreAdj != 1000 {
			t.Errorf("memory = %d, OOM score = %d; want no limit and 1000", s.MemoryBytes, s.OOMScoreAdj)
		}
	})
}
