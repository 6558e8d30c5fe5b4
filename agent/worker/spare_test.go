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

// spared runs acts/1 until it has its spare, and returns the name of that and the specs of all.
func spared(h *home, e worker.Engine) (name string, revision chan worker.Spec) {
	revision = make(chan worker.Spec, 10)
	h.edit = func(c *worker.Config) {
		c.Image = func(context.Context, fsm.Revision) (string, string, error) { return "sha256:1", "", nil }
		c.Spare = func(ctx context.Context, name string, s worker.Spec) error {
			h.engine.Kill(ctx, name)
			h.engine.plant(worker.Container{Name: name, Labels: s.Labels, State: "created"})
			revision <- s
			return nil
		}
	}
	h.place(1, "n1", 8000)
	h.startWith(e)
	h.elapse(time.Minute)
	h.apply(fsm.SetStatus{Row: h.row(1).Row(), Status: true})
	h.elapse(5 * time.Second)
	h.wantContainers(h.name(1) + "=running")
	h.elapse(5 * time.Minute)
	next := h.row(1)
	next.Generation++
	name = worker.Name(clusterID, next) + "-spare"
	h.wantContainers(h.name(1)+"=running", name+"=created")
	if len(revision) != 1 {
		h.t.Fatalf("%d spares were made, want 1", len(revision))
	}
	return name, revision
}

// asked tells what each container is run from, and what was there a moment later.
type asked struct {
	*memory
	tell func(worker.Spec, []string)
}

func (a asked) Run(ctx context.Context, s worker.Spec) (worker.Container, error) {
	<-time.After(soon)
	a.tell(s, a.names())
	return a.memory.Run(ctx, s)
}

func TestSpareIsWhatARepairRuns(t *testing.T) {
	inBubble(t, func(h *home) {
		var ran worker.Spec
		var existing string
		name, revision := spared(h, asked{h.engine, func(s worker.Spec, names []string) { ran, existing = s, strings.Join(names, " ") }})
		var logs strings.Builder
		if err := h.w.Logs(h.t.Context(), "acts", 1, worker.Output{}, &logs); err != nil || strings.Contains(logs.String(), "planted") {
			h.t.Errorf("the logs are those of the spare: %q, %v", logs.String(), err)
		}
		h.engine.die(h.name(1), 1, "")
		h.elapse(soon)
		h.relaunch(1, "n1", 8000)
		h.elapse(time.Second)
		ran.Room, ran.Heir = nil, false
		if spare := <-revision; !reflect.DeepEqual(ran, spare) || !strings.Contains(existing, name) {
			h.t.Errorf("beside %s\n%+v was run, and the spare is\n%+v", existing, ran, spare)
		}
		h.wantContainers(h.name(1) + "=running") // this engine had no use for it
	})
}

// TestWhoIsAnHeir: not the one whose port says nothing of a container that still runs.
func TestWhoIsAnHeir(t *testing.T) {
	for name, c := range map[string]struct {
		dead bool
		port int
		heir bool
	}{"runs on its port": {false, 8000, true}, "runs on another": {false, 8007, false}, "dead on another": {true, 8007, true}} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(h *home) {
				var ran worker.Spec
				h.place(1, "n1", 8000)
				h.startWith(asked{h.engine, func(s worker.Spec, _ []string) { ran = s }})
				h.elapse(time.Minute)
				if c.dead {
					h.engine.die(h.name(1), 1, "")
					h.elapse(soon)
				}
				h.relaunch(1, "n1", c.port)
				h.elapse(time.Second)
				if ran.Name != h.name(1) || ran.Heir != c.heir {
					h.t.Errorf("%s is an heir: %t", ran.Name, ran.Heir)
				}
			})
		})
	}
}

func TestSpareGoesWithItsRow(t *testing.T) {
	inBubble(t, func(h *home) {
		spared(h, h.engine)
		h.stop()
		h.relaunch(1, "n2", 8000)
		h.start()
		h.elapse(time.Minute)
		h.wantContainers()
	})
}

func TestSpareIsMadeAgain(t *testing.T) {
	for what, spoil := range map[string]func(*home, string){
		"removed":          func(h *home, name string) { h.engine.rm(name) },
		"started":          func(h *home, name string) { h.engine.set(name, "running") },
		"of a former life": func(h *home, _ string) { h.stop(); h.start() },
	} {
		inBubble(t, func(h *home) {
			name, revision := spared(h, h.engine)
			spoil(h, name)
			h.elapse(5 * time.Minute)
			h.wantContainers(h.name(1)+"=running", name+"=created")
			if len(revision) != 2 {
				h.t.Errorf("%s: %d were made, want 2", what, len(revision))
			}
		})
	}
}
