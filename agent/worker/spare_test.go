package worker_test

import (
	"context"
	"reflect"
	"strings"
	"testing"
	"time"

	"orch/agent/worker"
	"orch/fsm"
)

// startWithSpare runs acts/1 until it has its spare, and returns the name of that and the specs of all.
func startWithSpare(h *testNode, e worker.Engine) (name string, specs chan worker.Spec) {
	specs = make(chan worker.Spec, 10)
	h.edit = func(c *worker.Config) {
		c.Image = func(context.Context, fsm.Revision) (string, string, error) { return "sha256:1", "", nil }
		c.Spare = func(ctx context.Context, name string, s worker.Spec) error {
			h.engine.Kill(ctx, name)
			h.engine.addExternal(worker.Container{Name: name, Labels: s.Labels, State: "created"})
			specs <- s
			return nil
		}
	}
	h.place(1, "n1", 8000)
	h.startWith(e)
	h.advance(time.Minute)
	h.apply(fsm.SetStatus{Row: h.row(1).Row(), Status: true})
	h.advance(5 * time.Second)
	h.wantContainers(h.containerName(1) + "=running")
	h.advance(5 * time.Minute)
	next := h.row(1)
	next.Generation++
	name = worker.Name(clusterID, next) + "-spare"
	h.wantContainers(h.containerName(1)+"=running", name+"=created")
	if len(specs) != 1 {
		h.t.Fatalf("%d spares were made, want 1", len(specs))
	}
	return name, specs
}

// recordingEngine tells what each container is run from, and what was there a moment later.
type recordingEngine struct {
	*fakeEngine
	onRun func(worker.Spec, []string)
}

func (a recordingEngine) Run(ctx context.Context, s worker.Spec) (worker.Container, error) {
	<-time.After(soon)
	a.onRun(s, a.names())
	return a.fakeEngine.Run(ctx, s)
}

func TestSpareMatchesSpecOfRestart(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		var ran worker.Spec
		var existing string
		name, specs := startWithSpare(h, recordingEngine{h.engine, func(s worker.Spec, names []string) { ran, existing = s, strings.Join(names, " ") }})
		var logs strings.Builder
		if err := h.w.Logs(h.t.Context(), "acts", 1, worker.Output{}, &logs); err != nil || strings.Contains(logs.String(), "planted") {
			h.t.Errorf("the logs are those of the spare: %q, %v", logs.String(), err)
		}
		h.engine.crash(h.containerName(1), 1, "")
		h.advance(soon)
		h.relaunch(1, "n1", 8000)
		h.advance(time.Second)
		ran.Room, ran.Heir = nil, false
		if spare := <-specs; !reflect.DeepEqual(ran, spare) || !strings.Contains(existing, name) {
			h.t.Errorf("beside %s\n%+v was run, and the spare is\n%+v", existing, ran, spare)
		}
		h.wantContainers(h.containerName(1) + "=running") // this engine had no use for it
	})
}

// TestStartWhenPortFreeOnlyIfPortProvesExit: not the one whose port says nothing of a container that still runs.
func TestStartWhenPortFreeOnlyIfPortProvesExit(t *testing.T) {
	for name, c := range map[string]struct {
		dead bool
		port int
		heir bool
	}{"runs on its port": {false, 8000, true}, "runs on another": {false, 8007, false}, "dead on another": {true, 8007, true}} {
		t.Run(name, func(t *testing.T) {
			withTestNode(t, func(h *testNode) {
				var ran worker.Spec
				h.place(1, "n1", 8000)
				h.startWith(recordingEngine{h.engine, func(s worker.Spec, _ []string) { ran = s }})
				h.advance(time.Minute)
				if c.dead {
					h.engine.crash(h.containerName(1), 1, "")
					h.advance(soon)
				}
				h.relaunch(1, "n1", c.port)
				h.advance(time.Second)
				if ran.Name != h.containerName(1) || ran.Heir != c.heir {
					h.t.Errorf("%s is an heir: %t", ran.Name, ran.Heir)
				}
			})
		})
	}
}

func TestSpareIsRemovedWithItsRow(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		startWithSpare(h, h.engine)
		h.stop()
		h.relaunch(1, "n2", 8000)
		h.start()
		h.advance(time.Minute)
		h.wantContainers()
	})
}

func TestSpareIsRecreated(t *testing.T) {
	for what, disturb := range map[string]func(*testNode, string){
		"removed":          func(h *testNode, name string) { h.engine.forceRemove(name) },
		"started":          func(h *testNode, name string) { h.engine.setState(name, "running") },
		"of a former life": func(h *testNode, _ string) { h.stop(); h.start() },
	} {
		withTestNode(t, func(h *testNode) {
			name, specs := startWithSpare(h, h.engine)
			disturb(h, name)
			h.advance(5 * time.Minute)
			h.wantContainers(h.containerName(1)+"=running", name+"=created")
			if len(specs) != 2 {
				h.t.Errorf("%s: %d were made, want 2", what, len(specs))
			}
		})
	}
}
