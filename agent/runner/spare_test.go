package runner_test

import (
	"context"
	"reflect"
	"strings"
	"testing"
	"time"

	"orch/agent/runner"
	"orch/fsm"
)

// enableSpares makes the next runner create spares, and returns a channel with their specs.
func enableSpares(h *testNode) chan runner.Spec {
	specs := make(chan runner.Spec, 10)
	h.edit = func(c *runner.Config) {
		c.Image = func(context.Context, fsm.Revision) (string, string, error) { return "sha256:1", "", nil }
		c.CreateSpare = func(ctx context.Context, name string, s runner.Spec) error {
			h.engine.Kill(ctx, name)
			h.engine.addExternal(runner.Container{Name: name, Labels: s.Labels, State: "created"})
			specs <- s
			return nil
		}
	}
	return specs
}

// startWithSpare runs acts/1 until it has a spare. It returns the spare's name and a channel with
// the specs of all spares created.
func startWithSpare(h *testNode, e runner.Engine) (name string, specs chan runner.Spec) {
	specs = enableSpares(h)
	h.place(1, "n1", 8000)
	h.startWith(e)
	h.advance(time.Minute)
	h.apply(fsm.SetStatus{Row: h.row(1).Row(), Status: true})
	h.advance(5 * time.Second)
	h.wantContainers(h.containerName(1) + "=running")
	h.advance(5 * time.Minute)
	next := h.row(1)
	next.Generation++
	name = runner.Name(clusterID, next) + "-spare"
	h.wantContainers(h.containerName(1)+"=running", name+"=created")
	if len(specs) != 1 {
		h.t.Fatalf("%d spares were created, want 1", len(specs))
	}
	return name, specs
}

// recordingEngine reports the spec of each Run, and the containers that exist a moment after the
// call.
type recordingEngine struct {
	*fakeEngine
	onRun func(runner.Spec, []string)
}

func (e recordingEngine) Run(ctx context.Context, s runner.Spec) (runner.Container, error) {
	virtualSleep(soon)
	e.onRun(s, e.names())
	return e.fakeEngine.Run(ctx, s)
}

func TestSpareMatchesSpecOfRestart(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		var ran runner.Spec
		var existing string
		name, specs := startWithSpare(h, recordingEngine{h.engine, func(s runner.Spec, names []string) { ran, existing = s, strings.Join(names, " ") }})
		var logs strings.Builder
		if err := h.runner.Logs(h.t.Context(), "acts", 1, runner.Output{}, &logs); err != nil || strings.Contains(logs.String(), "planted") {
			h.t.Errorf("the logs are those of the spare: %q, %v", logs.String(), err)
		}
		h.engine.crash(h.containerName(1), 1, "")
		h.advance(soon)
		h.relaunch(1, "n1", 8000)
		h.advance(time.Second)
		ran.WaitForSlot, ran.StartWhenPortFree = nil, false
		if spare := <-specs; !reflect.DeepEqual(ran, spare) || !strings.Contains(existing, name) {
			h.t.Errorf("containers: %s\nran   %+v\nspare %+v", existing, ran, spare)
		}
		h.wantContainers(h.containerName(1) + "=running") // the fake engine does not use spares
	})
}

// A free port proves nothing about an old container that still runs on another port.
func TestEarlyStartRequiresSamePortOrExit(t *testing.T) {
	for name, c := range map[string]struct {
		dead bool
		port int
		want bool
	}{"runs on its port": {false, 8000, true}, "runs on another": {false, 8007, false}, "dead on another": {true, 8007, true}} {
		t.Run(name, func(t *testing.T) {
			withTestNode(t, func(h *testNode) {
				var ran runner.Spec
				h.place(1, "n1", 8000)
				h.startWith(recordingEngine{h.engine, func(s runner.Spec, _ []string) { ran = s }})
				h.advance(time.Minute)
				if c.dead {
					h.engine.crash(h.containerName(1), 1, "")
					h.advance(soon)
				}
				h.relaunch(1, "n1", c.port)
				h.advance(time.Second)
				if ran.Name != h.containerName(1) || ran.StartWhenPortFree != c.want {
					h.t.Errorf("%s: StartWhenPortFree = %t, want %t", ran.Name, ran.StartWhenPortFree, c.want)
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
		"removed":                func(h *testNode, name string) { h.engine.forceRemove(name) },
		"started":                func(h *testNode, name string) { h.engine.setState(name, "running") },
		"from an earlier daemon": func(h *testNode, _ string) { h.stop(); h.start() },
	} {
		withTestNode(t, func(h *testNode) {
			name, specs := startWithSpare(h, h.engine)
			disturb(h, name)
			h.advance(5 * time.Minute)
			h.wantContainers(h.containerName(1)+"=running", name+"=created")
			if len(specs) != 2 {
				h.t.Errorf("%s: %d spares were created, want 2", what, len(specs))
			}
		})
	}
}
