package runner_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"orch/agent/runner"
	"orch/fsm"
)

// slowAdopter is an engine whose adoptions fail until they are allowed.
type slowAdopter struct {
	*fakeEngine
	allowed atomic.Bool
	runs    atomic.Int32
}

func (a *slowAdopter) AdoptVolumes(context.Context, string) error {
	if !a.allowed.Load() {
		return errors.New("the copy is still in progress")
	}
	return nil
}

func (a *slowAdopter) Kill(ctx context.Context, id string) error {
	if err := a.AdoptVolumes(ctx, id); err != nil {
		return err
	}
	return a.fakeEngine.Kill(ctx, id)
}

func (a *slowAdopter) Run(ctx context.Context, s runner.Spec) (runner.Container, error) {
	a.runs.Add(1)
	return a.fakeEngine.Run(ctx, s)
}

func startWithAnonymousVolumes(h *testNode) *slowAdopter {
	e := &slowAdopter{fakeEngine: h.engine}
	h.place(1, "n1", 8000)
	h.startWith(e)
	h.advance(time.Second)
	name := h.containerName(1)
	h.engine.locked(func() { h.engine.find(name).AnonymousVolumes = true })
	return e
}

func TestCrashIsReportedAfterAdoption(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		e := startWithAnonymousVolumes(h)
		h.engine.crash(h.containerName(1), 1, "")
		h.advance(time.Minute)
		h.wantRow(1, fsm.Running, "")
		e.allowed.Store(true)
		h.advance(time.Minute)
		h.wantRow(1, fsm.Stopped, "exit code 1")
	})
}

func TestNextContainerIsCreatedAfterAdoption(t *testing.T) {
	for name, crash := range map[string]bool{"crashed": true, "running": false} {
		t.Run(name, func(t *testing.T) {
			withTestNode(t, func(h *testNode) {
				e := startWithAnonymousVolumes(h)
				if crash {
					h.engine.crash(h.containerName(1), 1, "")
					h.advance(time.Minute)
				}
				h.relaunch(1, "n1", 8000)
				h.advance(time.Minute)
				if runs := e.runs.Load(); runs != 1 {
					t.Errorf("Run was called %d times before the adoption, want 1", runs)
				}
				e.allowed.Store(true)
				h.advance(time.Minute)
				h.wantContainers(h.containerName(1) + "=running")
			})
		})
	}
}

func TestImageVolumesAreFreedADayAfterTheirRow(t *testing.T) {
	volumes := t.TempDir()
	withTestNode(t, func(h *testNode) {
		create := func(node, number, content string) string {
			labels := map[string]string{runner.LabelNode: node, runner.LabelService: "acts", runner.LabelNumber: number}
			dir := filepath.Join(volumes, runner.ImageVolumeDir(labels), "store")
			if err := os.MkdirAll(filepath.Join(dir, content), 0o700); err != nil {
				t.Fatal(err)
			}
			return dir
		}
		want := func(exists bool, dirs ...string) {
			t.Helper()
			for _, dir := range dirs {
				if _, err := os.Stat(dir); (err == nil) != exists {
					t.Errorf("stat %s = %v, want exists = %v", dir, err, exists)
				}
			}
		}
		used, unused, empty := create("n1", "1", ""), create("n1", "2", "data"), create("n1", "3", "")
		returns, neighbour := create("n1", "4", "data"), create("n2", "5", "")
		removed := filepath.Join(volumes, ".image-volumes", "n1", "removed")
		if err := os.MkdirAll(filepath.Join(removed, "1", "store"), 0o700); err != nil {
			t.Fatal(err)
		}
		h.edit = func(c *runner.Config) { c.VolumeDir, c.Interval = volumes, 10*time.Minute }
		h.place(1, "n1", 8000)
		h.start()
		h.advance(time.Second)
		want(false, empty, removed)
		h.advance(23 * time.Hour)
		want(true, unused)
		h.place(4, "n1", 8004)
		h.advance(30 * time.Minute)
		h.relaunch(4, "n2", 8004)
		h.advance(2 * time.Hour)
		want(false, unused, filepath.Join(volumes, ".image-volumes", "n1", ".trash"))
		want(true, used, returns, neighbour)
	})
}

func TestOneOffContainersKeepNoImageVolumes(t *testing.T) {
	labels := map[string]string{runner.LabelNode: "n1", runner.LabelService: "acts", runner.LabelTask: "3-1"}
	if dir := runner.ImageVolumeDir(labels); dir != "" {
		t.Errorf("ImageVolumeDir = %q, want none", dir)
	}
}
