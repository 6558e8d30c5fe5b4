package runner_test

import (
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

func TestPreviewWithoutAMemoryLimitGetsOne(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.apply(fsm.SetLevel{Level: fsm.ProjectLevel, Seen: h.index})
		h.apply(fsm.PutProject{Name: "shop", Settings: fsm.ProjectSettings{Previews: fsm.PreviewSettings{Domain: "preview.example"}}})
		h.apply(fsm.PutPreview{Parent: "shop", Name: "a", Expires: 1 << 50})
		h.apply(fsm.PutService{Spec: appspec.Spec{Name: "shop-a-web", Project: "shop-a", Image: "acts:1", Private: true, Scale: appspec.Scale{Max: 1},
			Separated: appspec.Separated{Services: map[string]string{"web": "shop-a-web"}}, Resources: appspec.Resources{MemoryMiB: appspec.Unlimited}}.WithDefaults()})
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
		spec := appspec.Spec{Name: "shop-a-web", Project: "shop-a", Image: "acts:1", Private: true,
			Scale: appspec.Scale{Max: 1}, Resources: appspec.Resources{MemoryMiB: appspec.Unlimited},
			Separated: appspec.Separated{Services: map[string]string{"web": "shop-a-web"}}}
		h.apply(fsm.PutService{Spec: spec.WithDefaults()})
		h.apply(fsm.Place{Service: "shop-a-web", Number: 1, Node: "n1", Port: 8000})
		spy := &spyEngine{fakeEngine: h.engine}
		h.startWith(spy)
		h.advance(soon)
		if s := spy.last(); s.MemoryBytes != 0 || s.OOMScoreAdj != 1000 || s.CPUShares != 64 {
			t.Errorf("memory = %d, OOM score = %d, CPU shares = %d; want no limit, 1000 and 64",
				s.MemoryBytes, s.OOMScoreAdj, s.CPUShares)
		}
	})
}

func TestLowPriorityAppliesFromTheNextStart(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.apply(fsm.SetLevel{Level: fsm.DeploymentLevel, Seen: h.index})
		h.apply(fsm.PutProject{Name: "shop"})
		spec := appspec.Spec{Name: "web", Project: "shop", Image: "acts:1", Private: true}
		h.apply(fsm.PutService{Spec: spec.WithDefaults()})
		h.apply(fsm.Place{Service: "web", Number: 1, Node: "n1", Port: 8000})
		spy := &spyEngine{fakeEngine: h.engine}
		h.startWith(spy)
		h.advance(soon)
		project, _ := h.View().Project("shop")
		h.apply(fsm.PutProject{Name: "shop", Base: project.Index, Settings: fsm.ProjectSettings{LowPriority: true}})
		h.advance(time.Minute)
		if s := spy.last(); spy.runs() != 1 || s.CPUShares != 0 || s.OOMScoreAdj != 0 {
			t.Errorf("%d starts, the last with %+v; want one with the defaults", spy.runs(), s)
		}
		h.apply(fsm.Place{Service: "web", Number: 2, Node: "n1", Port: 8001})
		h.advance(soon)
		if s := spy.last(); s.CPUShares != 64 || s.OOMScoreAdj != 1000 {
			t.Errorf("CPU shares = %d, OOM score = %d; want 64 and 1000", s.CPUShares, s.OOMScoreAdj)
		}
	})
}
