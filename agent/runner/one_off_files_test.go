package runner_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/agent/runner"
	"orch/agent/runner/engine"
	"orch/fsm"
	"orch/fsm/appspec"
)

// runWriting runs a one-off container that writes a file in a directory of /app, and has a directory on the node.
func (h *writingNode) runWriting(dir string, command runner.OneOffCommand) (id, warning string, err error) {
	if err := os.RemoveAll(filepath.Join(h.layer, "app")); err != nil {
		h.t.Fatal(err)
	}
	h.engine.locked(func() { h.found = engine.FileLocations{Created: time.Now(), Started: time.Now()} })

	command.Warn = func(text string) { warning = text }
	_, err = h.runner.RunOneOff(h.t.Context(), h.row(1), command, func(s runner.Spec) (int, error) {
		c, err := h.engine.Run(h.t.Context(), s)
		if err != nil {
			return 0, err
		}
		if err := os.Mkdir(filepath.Join(h.filesDir, s.Name), 0o700); err != nil {
			return 0, err
		}

		id = c.ID
		h.writeAfter(time.Second, dir)
		h.engine.locked(func() { h.engine.exit(id, 0, "") })
		if s.AfterExit != nil && s.AfterExit(id) {
			return 0, nil
		}
		return 0, h.engine.Kill(h.t.Context(), id)
	})

	h.advance(2 * time.Minute)
	return id, warning, err
}

func (h *writingNode) keptContainers() []runner.KeptContainer {
	kept, err := h.runner.KeptContainers(h.t.Context(), "acts")
	if err != nil {
		h.t.Fatal(err)
	}
	return kept
}

func TestOneOffIsKeptWithTheFilesThatNoVolumeHolds(t *testing.T) {
	for dir, want := range map[string]struct{ discards, isKept, fails bool }{
		"uploads":   {discards: true},
		"media":     {isKept: true, fails: true},
		"generated": {isKept: true},
		"tmp":       {},
	} {
		withWritingNode(t, sourceMarks, func(h *writingNode) {
			id, warning, err := h.runWriting(dir, runner.OneOffCommand{DiscardsFiles: want.discards})

			warns := strings.Contains(warning, "/app/"+dir+"/file") && strings.Contains(warning, `source: "./`+dir)
			if warns != want.isKept || (err != nil) != want.fails {
				h.t.Errorf("%s: warning = %q, err = %v; want %+v", dir, warning, err, want)
			}
			if !want.isKept {
				h.wantKept()
				return
			}

			h.wantKept(id)
			command := fmt.Sprintf("mkdir -p %s && orchctl cp --previous acts/%d:/app/%[1]s/file ./%[1]s/file\n",
				dir, h.keptContainers()[0].Number)
			if !strings.Contains(warning, command) {
				h.t.Errorf("warning = %q, want %q", warning, command)
			}
		})
	}
}

func TestKeptOneOffPushesOutNoContainerAndExpires(t *testing.T) {
	withWritingNode(t, sourceMarks, func(h *writingNode) {
		h.becomeHealthy()
		h.writeAfter(time.Hour, "uploads")
		replica := h.replace()

		first, _, _ := h.runWriting("first", runner.OneOffCommand{})
		second, _, _ := h.runWriting("second", runner.OneOffCommand{})
		h.runWriting("tmp", runner.OneOffCommand{})
		h.runWriting("discarded", runner.OneOffCommand{DiscardsFiles: true})
		h.engine.locked(func() { h.cannotCheck = true })
		unknown, _, _ := h.runWriting("unknown", runner.OneOffCommand{})

		h.stop()
		h.start()
		h.advance(time.Hour)
		h.wantKept(replica, first, second, unknown)

		dirs, _ := filepath.Glob(filepath.Join(h.filesDir, "acts-0-*"))
		located := map[string]bool{}
		for _, c := range h.keptContainers()[:3] {
			located[h.runner.FileAccess(c.Container).Locate(dirs[0])] = true
		}
		if len(dirs) != 3 || len(located) != 3 || located[""] {
			h.t.Errorf("directories = %q, located %v; want one for each one-off container", dirs, located)
		}

		h.advance(runner.KeptFor)
		h.wantKept()
	})
}

func TestOneOffIsRefusedAtTheLimitUnlessItsFilesAreDiscarded(t *testing.T) {
	withWritingNode(t, sourceMarks, func(h *writingNode) {
		var ids []string
		for range runner.MaxKeptOneOffs {
			id, _, _ := h.runWriting("generated", runner.OneOffCommand{})
			ids = append(ids, id)
		}

		id, _, err := h.runWriting("generated", runner.OneOffCommand{})
		if id != "" || !errors.Is(err, fsm.ErrLimit) {
			h.t.Errorf("container = %q, err = %v; want a refusal before the command starts", id, err)
		}
		h.wantKept(ids...)

		if _, _, err := h.runWriting("generated", runner.OneOffCommand{DiscardsFiles: true}); err != nil {
			h.t.Fatal(err)
		}
		h.wantKept(ids...)
	})
}

func TestFilesOfAKeptOneOffAreListedOnlyForARemoval(t *testing.T) {
	withWritingNode(t, sourceMarks, func(h *writingNode) {
		h.runWriting("generated", runner.OneOffCommand{})
		if paths := h.listInCluster(api.WrittenFilesQuery{}); len(paths) > 0 {
			h.t.Errorf("paths = %+v, want none for an update", paths)
		}

		// The mount is still checked if the service no longer has it.
		spec := appspec.Spec{Name: "acts", Image: "acts:2"}
		h.apply(fsm.PutService{Spec: spec.WithDefaults(), Marks: appspec.SpecMarks{Compose: true, SafeDefaults: true}})

		files, err := h.runner.WrittenFiles(h.t.Context(), api.WrittenFilesQuery{Service: "acts", WithKept: true})
		if err != nil || len(files.Paths) != 1 {
			h.t.Fatalf("files = %+v, %v; want one path", files, err)
		}
		if p := files.Paths[0]; !p.Kept || !p.OneOff || p.Number != h.keptContainers()[0].Number {
			h.t.Errorf("path = %+v, want that of the one-off container, with the number that cp takes", p)
		}
	})
}

func TestKeptOneOffIsRemovedWithItsService(t *testing.T) {
	withWritingNode(t, sourceMarks, func(h *writingNode) {
		id, _, _ := h.runWriting("generated", runner.OneOffCommand{})
		h.wantKept(id)
		h.engine.locked(func() {
			if h.engine.containers[id].Labels[runner.LabelServiceAdded] == "" {
				h.t.Error("the container lacks the label that tells its service from a later one of that name")
			}
		})

		h.apply(fsm.RemoveService{Name: "acts"})
		h.advance(time.Hour)
		h.wantKept()
	})
}

// Under Compose, such a container has its own anonymous volumes.
func TestOneOffMayWriteToAnAnonymousVolume(t *testing.T) {
	marks := appspec.SpecMarks{Compose: true, SafeDefaults: true, UnsavedMounts: ":/app/uploads\n"}
	withWritingNode(t, marks, func(h *writingNode) {
		if _, warning, err := h.runWriting("uploads", runner.OneOffCommand{}); warning != "" || err != nil {
			h.t.Errorf("warning = %q, err = %v; want neither", warning, err)
		}
		h.wantKept()
	})
}

func TestOneOffThatWasKeptDuringAListingIsNotRemoved(t *testing.T) {
	withWritingNode(t, sourceMarks, func(h *writingNode) {
		id, _, _ := h.runWriting("generated", runner.OneOffCommand{})

		var listed runner.Container
		h.engine.locked(func() { listed = copyContainer(h.engine.containers[id]) })
		listed.Name, _, _ = strings.Cut(listed.Name, "-kept-")
		h.runner.ReconcileTasks(h.t.Context(), listed)
		h.advance(time.Minute)
		h.wantKept(id)
	})
}

func TestCopyCommandOfAOneOffOverwritesNoSourceCodeAndIsSafeToPaste(t *testing.T) {
	for want, p := range map[string]api.WrittenPath{
		"orchctl cp --previous web/0:/app/a.py ./a.py": {Source: ".", Newest: "/app/a.py", Files: 1},
		"web/0:/app/a.py ./src/a.py":                   {Source: "./src", Newest: "/app/a.py", Files: 1},
		"web/0:/app/a.py ./web-0-files/app/a.py":       {Source: "~/src", Newest: "/app/a.py", Files: 1},
		"web/0:/app/shop/. ./web-0-files/app/shop":     {Source: ".", Path: "/app/shop", Files: 2},
		"orchctl cp --previous web/0:PATH .":           {Source: ".", Newest: "/app/$(id)/a", Files: 1},
	} {
		p.Target = "/app"
		if got := runner.CopyCommand("web", 0, p); !strings.HasSuffix(got, want) || strings.Contains(got, "$") {
			t.Errorf("command = %q, want %q", got, want)
		}
	}
}
