package runner_test

import (
	"strings"
	"testing"
	"time"

	"orch/agent/runner"
	"orch/fsm"
	"orch/fsm/appspec"
)

// beginTask assigns the before command of service shop to the node.
func beginTask(h *testNode, before ...string) {
	h.apply(fsm.SetLevel{Level: fsm.NewestLevel, Seen: 1 << 20})
	h.apply(fsm.PutService{Spec: appspec.Spec{Name: "shop", Image: "acts:1", Before: before,
		Private: true}.WithDefaults()})
	h.apply(fsm.BeginTask{Service: "shop", Build: 1, Node: "n1"})
}

// taskContainers returns the containers of that command.
func taskContainers(h *testNode) []runner.Container {
	list, _ := h.engine.List(h.t.Context(), map[string]string{runner.LabelService: "shop", runner.LabelTask: "1-1"})
	return list
}

func (tn *testNode) task() fsm.Task {
	sv, _ := tn.View().Service("shop")
	return sv.Task
}

// A before command keeps running while the daemon restarts, and the new daemon reports its result.
func TestTaskRunsOnceAcrossDaemonRestart(t *testing.T) {
	for code, good := range map[int]bool{0: true, 3: false} {
		withTestNode(t, func(h *testNode) {
			beginTask(h, "migrate", "--all")
			spy := &spyEngine{fakeEngine: h.engine}
			h.startWith(spy)
			h.advance(time.Second)
			if got := spy.last(); len(taskContainers(h)) != 1 || len(got.Entrypoint) != 1 ||
				got.Entrypoint[0] != "migrate" || len(got.Command) != 1 || !got.Unpublished {
				t.Fatalf("%d containers run it; the engine got %+v", len(taskContainers(h)), got)
			}
			h.stop()
			h.start()
			h.advance(time.Minute)
			if h.task().Phase != fsm.Running || h.starts() != 1 {
				t.Fatalf("after a daemon restart: task = %+v with %d starts, want it running and started once", h.task(), h.starts())
			}
			h.engine.exit(taskContainers(h)[0].ID, code, "")
			h.advance(time.Second)
			if got := h.task(); got.Phase != fsm.Stopped || got.Good != good || !strings.Contains(got.Reason, "exit code") {
				t.Errorf("exit code %d: %+v", code, got)
			}
			h.advance(time.Minute)
			if len(taskContainers(h)) != 0 {
				t.Error("the task's container was not removed")
			}
		})
	}
}

func TestSupersededTaskIsStopped(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		beginTask(h, "migrate")
		h.start()
		h.advance(time.Second)
		if len(taskContainers(h)) != 1 {
			t.Fatal("the task is not running")
		}
		h.apply(fsm.PutService{Spec: appspec.Spec{Name: "shop", Image: "acts:2", Private: true}.WithDefaults()})
		h.advance(time.Minute)
		if len(taskContainers(h)) != 0 {
			t.Error("the task is still running")
		}
	})
}
