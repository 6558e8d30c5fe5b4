package runner_test

import (
	"context"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"orch/agent/runner"
	"orch/agent/storage/volumedir"
	"orch/fsm"
)

// engineWithImageData is an engine whose containers have written to a VOLUME while written is set.
type engineWithImageData struct {
	*fakeEngine
	written atomic.Bool
}

func (e *engineWithImageData) ImageData(context.Context, string) (string, error) {
	if e.written.Load() {
		return "/store", nil
	}
	return "", nil
}

// createImageVolume creates the VOLUME of a row of acts on n1, with a file from its image.
func createImageVolume(t *testing.T, store volumedir.Store, number string) string {
	labels := map[string]string{runner.LabelNode: "n1", runner.LabelService: "acts", runner.LabelNumber: number}
	dir := filepath.Join(store.Dir, runner.ImageVolumeDir(labels), "store")
	writeVolumeFile(t, dir, "from-image")
	if err := store.RecordSeed(dir, dir); err != nil {
		t.Fatal(err)
	}
	return dir
}

func writeVolumeFile(t *testing.T, dir, name string) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, name), []byte(name), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestRowReportsWhetherItHasDataInAnImageVolume(t *testing.T) {
	store := volumedir.Store{Dir: t.TempDir()}
	createImageVolume(t, store, "1")
	withTestNode(t, func(h *testNode) {
		e := &engineWithImageData{fakeEngine: h.engine}
		h.edit = func(c *runner.Config) { c.VolumeDir = store.Dir }
		h.apply(fsm.SetLevel{Level: fsm.SafeDefaultsLevel, Seen: h.store.View().Applied})
		h.place(1, "n1", 8000)
		h.startWith(e)

		for _, step := range []struct {
			maxReplicas   int
			written, want bool
		}{{10, true, false}, {1, false, false}, {1, true, true}, {1, false, false}, {1, true, true}, {3, true, false}} {
			sv, _ := h.store.View().Service("acts")
			sv.Spec.Volumes = nil // they would limit the replicas
			sv.Spec.Scale.Max = step.maxReplicas
			h.apply(fsm.PutService{Spec: sv.Spec})
			e.written.Store(step.written)

			h.advance(time.Minute)
			if row := h.row(1); row.HasImageData() != step.want {
				t.Errorf("step %+v: image data = %q", step, row.ImageData)
			}
		}
	})
}

func TestWrittenImageVolumesStayUntilTheirServiceIsRemoved(t *testing.T) {
	store := volumedir.Store{Dir: t.TempDir()}
	written, untouched := createImageVolume(t, store, "2"), createImageVolume(t, store, "3")
	writeVolumeFile(t, written, "upload")
	exists := func(dir string) bool { _, err := os.Stat(dir); return err == nil }

	withTestNode(t, func(h *testNode) {
		h.edit = func(c *runner.Config) { c.VolumeDir, c.HasDataAt, c.Interval = store.Dir, store.HasDataAt, time.Hour }
		h.place(1, "n2", 8000)
		h.start()
		h.advance(72 * time.Hour)
		if !exists(written) || exists(untouched) {
			t.Fatalf("the written VOLUME exists = %t, the untouched one = %t; want only the first",
				exists(written), exists(untouched))
		}

		h.apply(fsm.RemoveService{Name: "acts"})
		h.apply(fsm.Drain{Row: h.row(1).Row()})
		h.apply(fsm.Forget{Row: h.row(1).Row()})
		h.advance(26 * time.Hour)
		if exists(written) {
			t.Error("the VOLUME exists a day after its service was removed")
		}
	})
}
