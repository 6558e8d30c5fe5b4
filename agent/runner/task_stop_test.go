package runner_test

import (
	"strings"
	"testing"
	"time"

	"orch/agent/runner"
	"orch/fsm"
	"orch/fsm/appspec"
)

const shopGrace = 40 * time.Second

func shopSpec(image string) appspec.Spec {
	return appspec.Spec{Name: "shop", Image: image, Before: []string{"migrate"}, Grace: appspec.Duration(shopGrace), Private: true}.WithDefaults()
}

// runTaskIgnoringStop starts the runner with a before command that has printed a line and ignores its
// stop signal.
func runTaskIgnoringStop(h *testNode, level int, spec appspec.Spec) {
	h.apply(fsm.SetLevel{Level: level, Seen: 1 << 20})
	h.apply(fsm.PutService{Spec: spec})
	h.apply(fsm.BeginTask{Service: "shop", Build: 1, Node: "n1"})
	h.start()
	h.advance(time.Second)
	c := taskContainers(h)[0]
	h.engine.mu.Lock()
	defer h.engine.mu.Unlock()
	h.engine.ignoresStop[c.Name] = true
	h.engine.containers[c.ID].log = "2030-01-01T00:00:00Z table 1 of 2\n"
}

func shopContainers(h *testNode) []runner.Container {
	list, _ := h.engine.List(h.t.Context(), map[string]string{runner.LabelService: "shop"})
	return list
}

func TestUnwantedBeforeGetsItsGracePeriod(t *testing.T) {
	for name, c := range map[string]fsm.Command{
		"apply":   fsm.PutService{Spec: shopSpec("acts:2")},
		"delete":  fsm.RemoveService{Name: "shop"},
		"stop":    fsm.StopService{Service: "shop", Stopped: true},
		"timeout": fsm.TimeOutTask{Service: "shop", Build: 1, Attempt: 1},
	} {
		withTestNode(t, func(h *testNode) {
			runTaskIgnoringStop(h, fsm.TaskLevel, shopSpec("acts:1"))
			h.apply(c)
			h.advance(shopGrace - time.Second)
			if len(taskContainers(h)) != 1 || h.task().Phase != fsm.Running {
				t.Errorf("%s: within the grace period there are %d containers and task %+v, want it running",
					name, len(taskContainers(h)), h.task())
			}
			h.advance(5 * time.Second)
			// The fake engine gives a stopped container exit code 0, which must not count as
			// success.
			if got := h.task(); len(taskContainers(h)) != 0 || got.Phase == fsm.Running || got.Good {
				t.Errorf("%s: after the grace period there are %d containers and task %+v, want it ended without success",
					name, len(taskContainers(h)), got)
			}
		})
	}
}

// Below TaskLevel the leader does not wait for a superseded command, so the node has to.
func TestNodeRunsOneBeforeAtATime(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		runTaskIgnoringStop(h, fsm.TaskLevel-1, shopSpec("acts:1"))
		h.apply(fsm.PutService{Spec: shopSpec("acts:1"), Restart: "again"})
		h.apply(fsm.BeginTask{Service: "shop", Build: 2, Node: "n1"})
		for _, want := range []string{"1-1", "2-1"} {
			h.advance(shopGrace - time.Second)
			if list := shopContainers(h); len(list) != 1 || list[0].Labels[runner.LabelTask] != want {
				t.Fatalf("containers = %+v, want only that of task %s", list, want)
			}
		}
	})
}

func TestSingleWriterWaitsForStoppingBefore(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		spec := shopSpec("acts:1")
		spec.Volumes, spec.Scale.Max = []appspec.Volume{{Name: "data", Target: "/data"}}, 1
		runTaskIgnoringStop(h, fsm.VolumeLevel-1, spec)
		spec.Before = nil
		h.apply(fsm.PutService{Spec: spec, Restart: "again"})
		h.apply(fsm.Place{Service: "shop", Number: 1, Node: "n1", Port: 8500})
		for _, want := range []string{"1-1", ""} {
			h.advance(shopGrace - time.Second)
			if list := shopContainers(h); len(list) != 1 || list[0].Labels[runner.LabelTask] != want {
				t.Fatalf("containers = %+v, want only one, with task label %q", list, want)
			}
		}
	})
}

func TestBeforeOutputOutlivesItsContainer(t *testing.T) {
	for name, end := range map[string]func(*testNode){
		"exit": func(h *testNode) { h.engine.exit(taskContainers(h)[0].ID, 0, "") },
		"stop": func(h *testNode) { h.apply(fsm.StopService{Service: "shop", Stopped: true}) },
	} {
		withTestNode(t, func(h *testNode) {
			h.crashLogDir = t.TempDir()
			logs := func(o runner.Output) string {
				var out strings.Builder
				if err := h.runner.TaskLogs(h.t.Context(), "shop", o, &out); err != nil {
					t.Fatal(err)
				}
				return out.String()
			}
			runTaskIgnoringStop(h, fsm.TaskLevel, shopSpec("acts:1"))
			if got := logs(runner.Output{}); !strings.Contains(got, "table 1 of 2") {
				t.Errorf("%s: output while it runs = %q", name, got)
			}
			end(h)
			h.advance(2 * shopGrace)
			h.stop()
			h.start()
			if got := logs(runner.Output{}); got != "table 1 of 2\n" || len(taskContainers(h)) != 0 {
				t.Errorf("%s: output after its end = %q, with %d containers", name, got, len(taskContainers(h)))
			}
			if got := logs(runner.Output{Since: time.Date(2031, 1, 1, 0, 0, 0, 0, time.UTC)}); got != "" {
				t.Errorf("%s: output since a later time = %q, want none", name, got)
			}
		})
	}
}

// A program that handles its stop signal may exit with any code, and has not finished its work.
func TestBeforeThatExitsOnItsStopSignalDuringARestartIsCanceled(t *testing.T) {
	for _, code := range []int{0, 143} {
		withTestNode(t, func(h *testNode) {
			runTaskIgnoringStop(h, fsm.TaskLevel, shopSpec("acts:1"))
			h.apply(fsm.StopService{Service: "shop", Stopped: true})
			h.advance(time.Second)
			h.stop()
			h.engine.exit(taskContainers(h)[0].ID, code, "")
			h.start()
			h.advance(2 * shopGrace)
			if got := h.task(); !got.Canceled || got.Good || len(taskContainers(h)) != 0 {
				t.Errorf("exit code %d: task = %+v with %d containers, want it canceled and removed", code, got, len(taskContainers(h)))
			}
		})
	}
}
