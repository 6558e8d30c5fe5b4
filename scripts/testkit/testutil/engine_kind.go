package testutil

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// EngineKind selects the Docker release and the image store of an Engine.
type EngineKind string

const (
	// InstalledEngine is the dockerd of this machine with its default store.
	InstalledEngine EngineKind = ""
	// ContainerdStore is the Docker of Debian 13 with the containerd image store.
	ContainerdStore EngineKind = "containerd"
	// ClassicStore is the Docker of Debian 13 with the classic image store.
	ClassicStore EngineKind = "classic"
)

const (
	// EngineVariable names the environment variable that selects the kind that tests start.
	EngineVariable = "ORCH_TEST_ENGINE"
	// ProgramsVariable names the environment variable for a directory with another release of
	// dockerd, docker-proxy and containerd, which takes the place of Debian 13's.
	ProgramsVariable = "ORCH_TEST_ENGINE_PROGRAMS"
)

// SelectedEngine returns the kind of engine that the environment selects.
func SelectedEngine() EngineKind { return EngineKind(os.Getenv(EngineVariable)) }

func (k EngineKind) daemonConfig() string {
	if k == InstalledEngine {
		return "{}"
	}
	// Docker 29 gives each container a time namespace, which Debian 12's runc rejects.
	return fmt.Sprintf(`{"features": {"containerd-snapshotter": %t, "time-namespaces": false}}`, k == ContainerdStore)
}

// Programs returns the directory with the daemons of this kind, or "" for those in PATH. The first
// call on a machine downloads them. The working directory must be in this module.
func (k EngineKind) Programs(ctx context.Context) (string, error) {
	if k == InstalledEngine {
		return "", nil
	}
	if k != ContainerdStore && k != ClassicStore {
		return "", fmt.Errorf("unknown kind of engine %q: use %q or %q", k, ContainerdStore, ClassicStore)
	}
	if dir := os.Getenv(ProgramsVariable); dir != "" {
		return filepath.Abs(dir)
	}
	return Debian13Programs(ctx)
}

// Debian13Programs returns the directory with Debian 13's dockerd, containerd and docker-compose.
func Debian13Programs(ctx context.Context) (string, error) { return DebianPrograms(ctx, "trixie") }

// DebianPrograms is like Debian13Programs for another suite, such as testing.
func DebianPrograms(ctx context.Context, suite string) (string, error) {
	module, err := exec.CommandContext(ctx, "go", "env", "GOMOD").Output()
	if err != nil {
		return "", fmt.Errorf("find the module: %w", err)
	}
	var stderr bytes.Buffer
	path := filepath.Join(filepath.Dir(string(module)), "scripts/testkit/testutil/debian-docker")
	script := exec.CommandContext(ctx, path, suite)
	script.Stderr = &stderr
	dir, err := script.Output()
	if err != nil {
		return "", fmt.Errorf("get the Docker of Debian %s: %w: %s", suite, err, &stderr)
	}
	return strings.TrimSpace(string(dir)), nil
}

// StartTemporaryEngine starts an engine in a new temporary directory.
func StartTemporaryEngine(ctx context.Context, kind EngineKind) (*Engine, error) {
	dir, err := os.MkdirTemp("", "engine")
	if err != nil {
		return nil, err
	}
	e, err := StartEngine(ctx, kind, dir)
	if err != nil {
		os.Remove(dir)
		return nil, err
	}
	return e, nil
}
