package chaos

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// The test build is an orchd with an adjustable clock and a log that is compacted after seconds. It
// is built with an overlay of two source files, so that the released binary has no switch for
// either, and TLS and the libraries also see the adjusted time.
const (
	testBuildFile = "/usr/lib/orchd.test"
	clockFile     = "/run/clock" // seconds to add to the wall clock; the monotonic clock is unaffected
)

// adjustableClock is added to package time.
const adjustableClock = `
var added atomic.Int64

func readAdded() {
	if text, err := readFile("` + clockFile + `"); err == nil {
		n, _ := atoi(text)
		added.Store(int64(n))
	}
}

func init() {
	readAdded()
	go func() {
		for range Tick(100 * Millisecond) {
			readAdded()
		}
	}()
}
`

// linkGoRoot returns a symbolic link in dir to Go's own files. A toolchain that Go has downloaded is in the
// module cache, and an overlay may not name a path there.
func linkGoRoot(ctx context.Context, dir string) (string, error) {
	goroot, err := exec.CommandContext(ctx, "go", "env", "GOROOT").Output()
	if err != nil {
		return "", fmt.Errorf("go env GOROOT: %w", err)
	}

	link := filepath.Join(dir, "goroot")
	err = os.Symlink(strings.TrimSpace(string(goroot)), link)
	if errors.Is(err, os.ErrExist) {
		return link, nil
	}
	return link, err
}

// writeOverlay writes the patched files to dir and returns the path of the file for go build
// -overlay.
func writeOverlay(ctx context.Context, root, dir string) (string, error) {
	goroot, err := linkGoRoot(ctx, dir)
	if err != nil {
		return "", err
	}
	if root, err = filepath.Abs(root); err != nil {
		return "", err
	}
	files := map[string]string{}
	for path, changes := range map[string]map[string]string{
		filepath.Join(goroot, "src/time/time.go"): {
			"\nimport (": "\nimport (\n\"sync/atomic\"",
			"func Now() Time {\n\tsec, nsec, mono := runtimeNow()": adjustableClock + "func Now() Time {\nsec, nsec, mono := runtimeNow()\nsec += added.Load()",
		},
		filepath.Join(root, "agent/cluster/consensus/timings.go"): {
			"return t, nil": "t.SnapshotThreshold, t.SnapshotInterval, t.TrailingLogs = 32, time.Second, 64\nreturn t, nil",
		},
	} {
		files[path] = filepath.Join(dir, filepath.Base(path))
		if err := patchFile(files[path], path, changes); err != nil {
			return "", err
		}
	}
	text, err := json.Marshal(map[string]any{"Replace": files})
	if err != nil {
		return "", err
	}
	list := filepath.Join(dir, "overlay.json")
	return list, os.WriteFile(list, text, 0o644)
}

func patchFile(to, from string, changes map[string]string) error {
	content, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	text := string(content)
	for old, changed := range changes {
		if n := strings.Count(text, old); n != 1 {
			return fmt.Errorf("test build: %s contains %q %d times, want once", from, old, n)
		}
		text = strings.Replace(text, old, changed, 1)
	}
	return os.WriteFile(to, []byte(text), 0o644)
}

// copyTestBuild builds the test build and copies it to each machine. The first build takes a minute
// or two.
func (h *Harness) copyTestBuild(ctx context.Context) error {
	list, err := writeOverlay(ctx, h.root, h.dir)
	if err != nil {
		return err
	}
	if err := h.build(ctx, "-overlay", list, "./cmd/orchd"); err != nil {
		return err
	}
	for _, m := range h.Machines {
		if err := h.copyBinary(ctx, "orchd", m.Name, testBuildFile); err != nil {
			return err
		}
	}
	return nil
}
