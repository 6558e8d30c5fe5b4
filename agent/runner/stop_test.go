package runner_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// withStubbornContainer runs f on a node on which acts/1 runs with a grace period of a minute, and ignores its signal.
func withStubbornContainer(t *testing.T, f func(h *testNode)) {
	withTestNode(t, func(h *testNode) {
		h.apply(fsm.SetLevel{Level: fsm.NewestLevel, Seen: h.View().Applied})
		sv, _ := h.View().Service("acts")
		sv.Spec.Grace, sv.Spec.Volumes = appspec.Duration(time.Minute), nil
		h.apply(fsm.PutService{Spec: sv.Spec})

		h.place(1, "n1", 8000)
		h.engine.locked(func() { h.engine.ignoresStop[h.containerName(1)] = true })
		h.startWith(killReportingEngine{h.engine})
		h.advance(soon)
		f(h)
	})
}

func (tn *testNode) wantKillEvents(want int) {
	tn.t.Helper()
	kills := slices.DeleteFunc(slices.Clone(tn.View().Events), func(e fsm.Event) bool {
		return e.Code != fsm.CauseKilled || !strings.Contains(e.Reason, "within 1m of its stop signal: raise grace")
	})
	if len(kills) != want {
		tn.t.Errorf("events = %+v, want %d kills", tn.View().Events, want)
	}
}

func TestKillIsReportedOnceThereIsALeader(t *testing.T) {
	withStubbornContainer(t, func(h *testNode) {
		h.apply(fsm.Drain{Row: h.row(1).Row()})
		h.apply(fsm.Stop{Row: h.row(1).Row()})
		h.setLeader(false)
		h.advance(2 * time.Minute)
		h.wantKillEvents(0)

		h.setLeader(true)
		h.advance(5 * time.Second)
		h.wantKillEvents(1)
	})
}

func TestOrphanOfARemovedServiceGetsItsGracePeriod(t *testing.T) {
	withStubbornContainer(t, func(h *testNode) {
		orphan := h.containerName(1)
		h.stop()
		h.apply(fsm.RemoveService{Name: "acts"})
		h.apply(fsm.Drain{Row: h.row(1).Row()})
		h.apply(fsm.Forget{Row: h.row(1).Row()})

		h.startWith(killReportingEngine{h.engine})
		h.advance(59 * time.Second)
		h.wantContainers(orphan + "=running")

		h.advance(2 * time.Second)
		h.wantContainers()
		h.wantKillEvents(1)
	})
}

func TestOrphanHoldsUpOnlyTheUsersOfItsVolumes(t *testing.T) {
	for volume, wantStarts := range map[string]int{"data": 1, "other": 2} {
		withTestNode(t, func(h *testNode) {
			h.apply(fsm.SetLevel{Level: fsm.NewestLevel, Seen: h.View().Applied})
			h.place(1, "n1", 8000)
			h.start()
			h.advance(soon)

			h.apply(fsm.RemoveService{Name: "acts"})
			h.apply(fsm.Drain{Row: h.row(1).Row()})
			h.apply(fsm.Forget{Row: h.row(1).Row()})

			db := appspec.Spec{Name: "db", Image: "acts:1", Volumes: []appspec.Volume{{Name: volume, Target: "/data", IfLost: "wait"}}}
			h.apply(fsm.PutService{Spec: db.WithDefaults()})
			h.apply(fsm.Place{Service: "db", Number: 1, Node: "n1", Port: 8001})
			h.advance(5 * time.Second)

			if got := h.starts(); got != wantStarts {
				t.Errorf("with volume %s, %d containers were started, want %d", volume, got, wantStarts)
			}
		})
	}
}
