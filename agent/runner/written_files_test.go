package runner_test

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/agent/runner"
	"orch/agent/runner/engine"
	"orch/agent/runner/mounts"
	"orch/fsm"
	"orch/fsm/appspec"
)

// writingNode runs acts/1, whose source code at /app was left out. Its layer is a real directory.
type writingNode struct {
	*testNode
	layer, startsDir string
	// The engine's lock guards the other fields.
	found       engine.FileLocations
	hidesLayer  bool
	cannotCheck bool
}

var sourceMarks = appspec.SpecMarks{Compose: true, SafeDefaults: true, UnsavedMounts: ".:/app\n"}

func withWritingNode(t *testing.T, marks appspec.SpecMarks, f func(h *writingNode)) {
	withTestNode(t, func(tn *testNode) {
		h := &writingNode{testNode: tn, layer: tn.t.TempDir()}
		h.found = engine.FileLocations{Created: time.Now(), Started: time.Now()}
		h.apply(fsm.SetLevel{Level: fsm.SafeDefaultsLevel, Seen: h.index})

		spec := appspec.Spec{Name: "acts", Image: "acts:1"}
		spec.Health.StartTimeout = appspec.Duration(10 * time.Minute)
		h.apply(fsm.PutService{Spec: spec.WithDefaults(), Marks: marks})

		h.startsDir, h.filesDir = h.t.TempDir(), h.t.TempDir()
		h.edit = func(cfg *runner.Config) {
			cfg.KeptStore, cfg.FileFinder = fakeKeptStore{h.engine}, h
			cfg.StartsDir, cfg.Interval = h.startsDir, time.Minute
		}
		h.start()
		h.place(1, "n1", 8000)
		h.advance(soon)
		f(h)
	})
}

func (h *writingNode) LocateFiles(context.Context, string) (found engine.FileLocations, err error) {
	h.engine.locked(func() {
		found = h.found
		if !h.hidesLayer {
			found.Layer = h.layer
		}
		if h.cannotCheck {
			err = errors.New("input/output error")
		}
	})
	return found, err
}

func (h *writingNode) ChangedPaths(_ context.Context, _ string, visit func(string) error) error {
	return fs.WalkDir(os.DirFS(h.layer), "app", func(name string, _ fs.DirEntry, _ error) error {
		return visit("/" + name)
	})
}

func (h *writingNode) StatPath(_ context.Context, _, path string) (engine.PathInfo, error) {
	info, err := os.Stat(filepath.Join(h.layer, path))
	if err != nil {
		return engine.PathInfo{}, err
	}
	return engine.PathInfo{Mode: info.Mode(), Size: info.Size(), Modified: info.ModTime()}, nil
}

// writeAfter writes a file in a directory of /app, with the virtual time.
func (h *writingNode) writeAfter(wait time.Duration, dir string) {
	h.advance(wait)
	file := filepath.Join(h.layer, "app", dir, "file")
	err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte("x"), 0o644),
		os.Chtimes(file, time.Now(), time.Now()))
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *writingNode) becomeHealthy() {
	h.apply(fsm.SetStatus{Row: h.row(1).Row(), Status: true})
	h.advance(soon)
}

func (h *writingNode) wantListed(mounts appspec.UnsavedMounts, want ...string) {
	h.t.Helper()
	files, err := h.runner.WrittenFiles(h.t.Context(), api.WrittenFilesQuery{Service: "acts", Mounts: mounts})

	var got []string
	for _, p := range files.Paths {
		got = append(got, strings.TrimPrefix(p.Path, "/app/"))
	}
	slices.Sort(got)
	if err != nil || len(files.Unchecked) > 0 || !slices.Equal(got, want) {
		h.t.Fatalf("listed %q, %q, %v; want %q", got, files.Unchecked, err, want)
	}
}

func (h *writingNode) containerID() (id string) {
	name := h.containerName(1)
	h.engine.locked(func() { id = h.engine.find(name).ID })
	return id
}

func TestSlowStartIsNotListedAndItsEndOutlastsTheDaemon(t *testing.T) {
	for _, hidesLayer := range []bool{false, true} {
		withWritingNode(t, sourceMarks, func(h *writingNode) {
			h.engine.locked(func() { h.hidesLayer = hidesLayer })
			h.writeAfter(30*time.Minute, "collected") // it has waited for its database
			h.wantListed("")

			h.becomeHealthy()
			h.writeAfter(50*time.Second, "warmed")
			h.writeAfter(20*time.Second, "invoices")
			h.wantListed("", "invoices")

			h.stop()
			h.apply(fsm.SetStatus{Row: h.row(1).Row(), Status: false})
			h.advance(time.Minute)
			h.becomeHealthy()
			h.start()
			h.advance(soon)
			h.wantListed("", "invoices")
		})
	}
}

func TestLaterStartHidesOnlyItsOwnFiles(t *testing.T) {
	withWritingNode(t, sourceMarks, func(h *writingNode) {
		h.writeAfter(time.Second, "collected")
		h.becomeHealthy()
		h.writeAfter(time.Hour, "invoices")

		h.advance(time.Millisecond)
		h.engine.locked(func() { h.found.Finished, h.found.Started = time.Now(), time.Now().Add(time.Second) })
		h.writeAfter(2*time.Second, "compiled")
		h.wantListed("", "invoices")

		h.stop()
		h.start()
		h.writeAfter(2*time.Minute, "reports")
		h.wantListed("", "invoices", "reports")

		// A start that fails has not generated the files again.
		h.advance(time.Hour)
		h.engine.locked(func() { h.found.Finished, h.found.Started = time.Now(), time.Now() })
		h.wantListed("", "invoices", "reports")
	})
}

func TestContainerOfAnEarlierReleaseIsListedForTheMountsOfARequest(t *testing.T) {
	withWritingNode(t, appspec.SpecMarks{Compose: true}, func(h *writingNode) {
		h.stop()
		h.writeAfter(time.Minute, "collected")
		h.becomeHealthy()
		h.writeAfter(2*time.Minute, "invoices")
		h.advance(time.Hour)
		h.start()
		h.advance(soon)

		h.wantListed("")
		h.wantListed(sourceMarks.UnsavedMounts, "invoices")
	})
}

func TestEveryReplacementKeepsAContainerThatHasWrittenFiles(t *testing.T) {
	drain := func(h *writingNode) { h.apply(fsm.Drain{Row: h.row(1).Row(), Deadline: time.Now().UnixMilli()}) }
	replacements := map[string]func(h *writingNode){
		"stop":         func(h *writingNode) { drain(h); h.apply(fsm.Stop{Row: h.row(1).Row()}) },
		"another port": func(h *writingNode) { h.relaunch(1, "n1", 8001) },
		"another node": func(h *writingNode) { h.relaunch(1, "n2", 8000) },
	}

	for name, replace := range replacements {
		for dir, isKept := range map[string]bool{"invoices": true, "logs": false, "unknown": true} {
			t.Run(name+"/"+dir, func(t *testing.T) {
				withWritingNode(t, sourceMarks, func(h *writingNode) {
					id := h.containerID()
					h.becomeHealthy()
					if dir == "unknown" {
						h.engine.locked(func() { h.cannotCheck = true })
					} else {
						h.writeAfter(time.Hour, dir)
					}

					replace(h)
					h.advance(time.Minute)
					if isKept {
						h.wantKept(id)
					} else {
						h.wantKept()
					}
				})
			})
		}
	}
}

// writeInLaterStart starts the container again, as after a reboot, and writes a file while it starts.
func (h *writingNode) writeInLaterStart(dir string) {
	h.advance(time.Hour)
	h.engine.locked(func() { h.found.Finished, h.found.Started = time.Now(), time.Now() })
	h.writeAfter(time.Second, dir)
}

// replace gives acts/1 a new, healthy container with an empty layer, and returns the old one's ID.
func (h *writingNode) replace() string {
	id := h.containerID()
	h.relaunch(1, "n1", h.row(1).Port+1)
	h.advance(time.Minute)

	if err := os.RemoveAll(filepath.Join(h.layer, "app")); err != nil {
		h.t.Fatal(err)
	}
	h.engine.locked(func() { h.found = engine.FileLocations{Created: time.Now(), Started: time.Now()} })
	h.becomeHealthy()
	return id
}

func TestContainerWhoseLatestStartHasWrittenFilesIsKept(t *testing.T) {
	withWritingNode(t, sourceMarks, func(h *writingNode) {
		h.writeAfter(time.Second, "collected")
		h.becomeHealthy()
		h.replace()
		h.wantKept()

		h.writeInLaterStart("data")
		h.wantListed("")
		h.wantKept(h.replace())
	})
}

func TestContainerWithUploadsFromItsFirstMinuteIsKept(t *testing.T) {
	withWritingNode(t, sourceMarks, func(h *writingNode) {
		h.writeAfter(time.Second, "uploads")
		h.becomeHealthy()
		h.wantListed("")
		h.wantKept(h.replace())
	})
}

func TestOnlyAContainerWithListedFilesPushesOutAKeptOne(t *testing.T) {
	withWritingNode(t, sourceMarks, func(h *writingNode) {
		h.becomeHealthy()
		h.writeAfter(time.Hour, "uploads")
		withUploads := h.replace()

		h.writeInLaterStart("data")
		h.replace()
		h.wantKept(withUploads)

		h.engine.locked(func() { h.cannotCheck = true })
		h.replace()
		h.wantKept(withUploads)

		h.engine.locked(func() { h.cannotCheck = false })
		h.writeAfter(time.Hour, "uploads")
		h.wantKept(h.replace())
	})
}

func TestKeptContainerIsListedWithoutWhatItsStartsWrote(t *testing.T) {
	withWritingNode(t, sourceMarks, func(h *writingNode) {
		h.becomeHealthy()
		h.writeAfter(2*time.Minute, "invoices") // within the start timeout, so only the record shows that it counts
		h.writeInLaterStart("compiled")

		id := h.containerID()
		if err := os.Chtimes(filepath.Join(h.startsDir, id), time.Time{}, time.Now().Add(-time.Hour)); err != nil {
			h.t.Fatal(err)
		}
		h.relaunch(1, "n1", 8001)
		h.advance(time.Minute)
		h.becomeHealthy() // sweeps the records
		h.wantKept(id)

		for _, withKept := range []bool{false, true} {
			q := api.WrittenFilesQuery{Service: "acts", WithKept: withKept}
			files, err := h.runner.WrittenFiles(h.t.Context(), q)
			kept := slices.DeleteFunc(files.Paths, func(p api.WrittenPath) bool { return !p.Kept })
			hasInvoices := len(kept) == 1 && kept[0].Path == "/app/invoices"
			if err != nil || hasInvoices != withKept {
				h.t.Errorf("WithKept = %t: kept paths = %+v, %v; want the invoices only with it", withKept, kept, err)
			}
		}
	})
}

func TestCopyOfAKeptContainerIsListedAfterItHasMoved(t *testing.T) {
	withWritingNode(t, sourceMarks, func(h *writingNode) {
		h.becomeHealthy()
		h.writeAfter(time.Hour, "uploads")
		mounted := filepath.Join(h.filesDir, h.containerName(1), "bundle-0")
		h.relaunch(1, "n1", 8001)
		h.advance(time.Minute)

		kept, err := h.runner.KeptContainers(h.t.Context(), "acts")
		if err != nil || len(kept) != 1 {
			h.t.Fatalf("kept containers = %v, %v; want one", kept, err)
		}
		moved := filepath.Join(h.filesDir, kept[0].Name, "bundle-0")
		if err := os.CopyFS(moved, os.DirFS(filepath.Join(h.layer, "app"))); err != nil {
			h.t.Fatal(err)
		}
		h.engine.locked(func() { h.found.Binds = map[string]string{"/app": mounted} })

		files, err := h.runner.WrittenFiles(h.t.Context(), api.WrittenFilesQuery{Service: "acts", WithKept: true})
		if err != nil || len(files.Paths) != 1 || !files.Paths[0].Kept {
			h.t.Errorf("files = %+v, %v; want the uploads of the kept container", files, err)
		}
	})
}

func TestKeptFilesThatAVolumeCoversStopNoRemoval(t *testing.T) {
	withWritingNode(t, sourceMarks, func(h *writingNode) {
		h.becomeHealthy()
		h.writeAfter(time.Hour, "uploads")
		h.writeAfter(time.Second, "invoices")
		h.relaunch(1, "n2", 8000)
		h.advance(time.Minute)

		spec := appspec.Spec{Name: "acts", Image: "acts:1", Volumes: []appspec.Volume{{Name: "up", Target: "/app/uploads"}}}
		h.apply(fsm.PutService{Spec: spec.WithDefaults(), Marks: sourceMarks})

		files, err := h.runner.WrittenFiles(h.t.Context(), api.WrittenFilesQuery{Service: "acts", WithKept: true})
		if err != nil || len(files.Paths) != 1 || files.Paths[0].Path != "/app/invoices" {
			h.t.Errorf("files = %+v, %v; want only the invoices", files, err)
		}
	})
}

func TestRepairDoesNotPushOutTheContainerWithTheUploads(t *testing.T) {
	repairTwiceAfterUploads(t, sourceMarks)
	repairTwiceAfterUploads(t, appspec.SpecMarks{Compose: true}) // as 1.0.0 has applied it
}

func repairTwiceAfterUploads(t *testing.T, marks appspec.SpecMarks) {
	withWritingNode(t, marks, func(h *writingNode) {
		h.stop()
		restarter := &restartingEngine{fakeKeptStore: fakeKeptStore{h.engine}, lineTimes: map[string][]time.Time{}}
		edit, records := h.edit, h.t.TempDir()
		h.edit = func(cfg *runner.Config) {
			edit(cfg)
			cfg.Restarter, cfg.RecordDir = restarter, records
		}
		h.startWith(restarter)

		h.becomeHealthy()
		h.writeAfter(time.Hour, "uploads")
		withUploads := h.containerID()
		h.relaunch(1, "n1", 8001)
		h.advance(time.Minute)

		if err := os.RemoveAll(filepath.Join(h.layer, "app", "uploads")); err != nil { // the next container has none
			h.t.Fatal(err)
		}
		h.becomeHealthy()
		h.advance(time.Hour)
		h.relaunch(1, "n2", 8001)
		h.advance(time.Hour)
		h.wantKept(withUploads)
	})
}

func TestContainerOfAnEarlierReleaseIsKeptUntilItsMountsAreKnown(t *testing.T) {
	withWritingNode(t, appspec.SpecMarks{Compose: true}, func(h *writingNode) {
		h.becomeHealthy()
		h.writeAfter(time.Hour, "uploads")
		withUploads := h.replace()
		h.replace()
		h.wantKept(withUploads)
	})

	withWritingNode(t, appspec.SpecMarks{Compose: true}, func(h *writingNode) {
		h.becomeHealthy()
		sv, _ := h.View().Service("acts")
		sv.Spec.Env = map[string]string{"A": "1"}
		h.apply(fsm.PutService{Spec: sv.Spec, Marks: appspec.SpecMarks{Compose: true, SafeDefaults: true}})
		h.replace()
		h.wantKept()
	})

	withWritingNode(t, appspec.SpecMarks{}, func(h *writingNode) {
		h.becomeHealthy()
		h.replace()
		h.wantKept()
	})
}

// listInCluster sends a query as the API does, which asks only the nodes that may have such files.
func (h *writingNode) listInCluster(q api.WrittenFilesQuery) []api.WrittenPath {
	q.Service = "acts"
	lister := mounts.WrittenFilesLister{Self: "n1", View: h.View, ListLocal: h.runner.WrittenFiles}
	lister.Client = func(string) (*api.Client, error) { return nil, errors.New("connection refused") }

	return lister.WrittenFiles(h.t.Context(), q).Paths
}

func TestFirstApplyKeepsTheFilesThatItsNewVolumeHides(t *testing.T) {
	for dir, isHidden := range map[string]bool{"uploads": true, "other": false} {
		withWritingNode(t, appspec.SpecMarks{Compose: true}, func(h *writingNode) {
			id := h.containerID()
			h.becomeHealthy()
			h.writeAfter(time.Hour, dir)

			paths := h.listInCluster(api.WrittenFilesQuery{Covered: []string{"/app/uploads", "/", "/../app/none"}})
			if isListed := len(paths) == 1 && paths[0].Covered; isListed != isHidden {
				h.t.Errorf("%s: paths = %+v, want only what the volume covers", dir, paths)
			}

			sv, _ := h.View().Service("acts")
			sv.Spec.Volumes = []appspec.Volume{{Name: "up", Target: "/app/uploads"}}
			marks := appspec.SpecMarks{Compose: true, SafeDefaults: true}
			h.apply(fsm.PutService{Spec: sv.Spec.WithDefaults(), Marks: marks})
			h.apply(fsm.Drain{Row: h.row(1).Row(), Deadline: time.Now().UnixMilli()})
			h.apply(fsm.Stop{Row: h.row(1).Row()})
			h.advance(time.Minute)

			if isHidden {
				h.wantKept(id)
			} else {
				h.wantKept()
			}
		})
	}
}
