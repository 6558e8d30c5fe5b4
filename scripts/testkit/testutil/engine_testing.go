package testutil

import (
	"context"
	"os"
	"os/exec"
	"testing"
	"time"
)

// engineStartLimit includes the download of Debian 13's packages.
const engineStartLimit = 10 * time.Minute

// EngineForTest starts an engine of that kind and stops it when the test ends. Without root, Docker
// or mmdebstrap the test is skipped, or fails if CI=true.
func EngineForTest(t testing.TB, kind EngineKind) *Engine {
	t.Helper()
	SlowTier(t)
	if os.Getuid() != 0 {
		Missing(t, "starting a Docker Engine needs root")
	}
	needed := map[string]string{"docker": "docker.io", "runc": "runc", "ip": "iproute2"}
	if kind != InstalledEngine && os.Getenv(ProgramsVariable) == "" {
		needed["mmdebstrap"] = "mmdebstrap"
	}
	for binary, debianPackage := range needed {
		if _, err := exec.LookPath(binary); err != nil {
			Missing(t, "%s is missing: apt install %s", binary, debianPackage)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), engineStartLimit)
	defer cancel()
	e, err := StartTemporaryEngine(ctx, kind)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := e.Stop(); err != nil {
			t.Error(err)
		}
	})
	return e
}
