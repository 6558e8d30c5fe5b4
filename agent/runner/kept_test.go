package runner_test

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/agent/runner"
	"orch/agent/runner/engine"
	"orch/fsm"
)

// fakeKeptStore lets the fake engine keep containers.
type fakeKeptStore struct{ *fakeEngine }

func (k fakeKeptStore) StopAndKeep(_ context.Context, id string, _ time.Duration) (bool, error) {
	k.locked(func() { k.exit(id, 0, "") })
	return false, nil
}

func (k fakeKeptStore) Keep(_ context.Context, id, name string) (err error) {
	k.locked(func() {
		c := k.containers[id]
		if c == nil {
			err = engine.ErrNotFound
			return
		}

		k.exit(id, 137, "")
		if !c.IsKept() {
			c.Name = name
		}
	})
	return err
}

// withKeepingNode runs f on a node that keeps containers and runs acts/1.
func withKeepingNode(t *testing.T, f func(h *testNode)) {
	withTestNode(t, func(h *testNode) {
		h.apply(fsm.SetLevel{Level: fsm.SafeDefaultsLevel, Seen: h.index})
		h.filesDir = h.t.TempDir()
		h.edit = func(cfg *runner.Config) {
			cfg.KeptStore = fakeKeptStore{h.engine}
			cfg.Interval = time.Minute // a week has few passes
		}

		h.start()
		h.place(1, "n1", 8000)
		h.advance(soon)
		f(h)
	})
}

// replaceAndKeep keeps the container of acts/1, starts the next one on its port, and returns the old one's ID.
func (tn *testNode) replaceAndKeep(unlessOneIsKept bool) string {
	tn.t.Helper()
	var old runner.Container
	tn.engine.locked(func() { old = copyContainer(tn.engine.find(tn.containerName(1))) })

	if err := tn.runner.KeepContainer(tn.t.Context(), old, time.Second, unlessOneIsKept); err != nil {
		tn.t.Fatal(err)
	}
	tn.advance(soon)
	tn.relaunch(1, "n1", 8000)
	tn.advance(time.Second)
	tn.wantRow(1, fsm.Running, "")
	return old.ID
}

// wantKept fails unless exactly these containers are kept in the engine, and none of them runs.
func (tn *testNode) wantKept(ids ...string) {
	tn.t.Helper()
	list, _ := tn.engine.List(tn.t.Context(), nil)

	var got []string
	for _, c := range list {
		if c.IsKept() && c.State == "exited" {
			got = append(got, c.ID)
		} else if c.IsKept() {
			tn.t.Fatalf("kept container %s is %s, want exited", c.Name, c.State)
		}
	}
	if !slices.Equal(got, ids) {
		tn.t.Fatalf("kept containers = %v, want %v; all: %v", got, ids, tn.engine.names())
	}
}

func TestKeptContainerOutlastsRestartsAndExpires(t *testing.T) {
	withKeepingNode(t, func(h *testNode) {
		dir := filepath.Join(h.filesDir, h.containerName(1))
		if err := os.Mkdir(dir, 0o700); err != nil {
			h.t.Fatal(err)
		}
		id := h.replaceAndKeep(false)

		if !slices.ContainsFunc(h.View().Events, func(e fsm.Event) bool {
			return e.Kind == runner.EventKept && strings.Contains(e.Reason, "orchctl cp --previous acts/1:")
		}) {
			h.t.Errorf("events = %+v, want one that names cp --previous", h.View().Events)
		}

		h.stop()
		h.start()
		h.advance(runner.KeptFor - time.Hour)
		h.wantKept(id)
		if _, err := os.Stat(dir); err != nil {
			h.t.Errorf("the files of the kept container are gone: %v", err)
		}
		if list, _ := h.runner.Containers(h.t.Context()); len(list) != 1 {
			h.t.Errorf("the node's containers = %+v, want only the row's", list)
		}

		h.advance(2 * time.Hour)
		h.wantContainers(h.containerName(1) + "=running")
		if _, err := os.Stat(dir); err == nil {
			h.t.Error("the files of the expired container are still there")
		}
	})
}

func TestReplicaKeepsOneContainer(t *testing.T) {
	withKeepingNode(t, func(h *testNode) {
		first := h.replaceAndKeep(true)
		h.wantKept(first)

		h.replaceAndKeep(true)
		h.wantKept(first)

		h.wantKept(h.replaceAndKeep(false))
	})
}

func TestKeptContainerThatIsStartedIsStopped(t *testing.T) {
	withKeepingNode(t, func(h *testNode) {
		id := h.replaceAndKeep(false)
		kept, err := h.runner.KeptContainers(h.t.Context(), "acts")
		if err != nil || len(kept) != 1 {
			h.t.Fatalf("KeptContainers = %v, %v; want one", kept, err)
		}

		h.engine.setState(kept[0].Name, "running")
		h.advance(time.Second)
		h.wantKept(id)
		h.wantRow(1, fsm.Running, "")
	})
}

func TestKeptContainerGoesWithItsService(t *testing.T) {
	withKeepingNode(t, func(h *testNode) {
		h.replaceAndKeep(false)

		h.apply(fsm.RemoveService{Name: "acts"})
		h.advance(2 * time.Minute)
		h.wantKept()
	})
}
