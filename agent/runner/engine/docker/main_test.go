package docker

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"orch/scripts/testkit/enginetest"
	"orch/scripts/testkit/testutil"
)

func TestMain(m *testing.M) { os.Exit(enginetest.Main(m, buildTestImage)) }

// buildTestImage builds the image of the test service, except in the fast tier. clean removes it.
func buildTestImage() (clean func(), err error) {
	clean = func() {}
	if !testutil.RunsSlowTier() {
		return clean, nil
	}
	if exec.Command("docker", "version").Run() != nil {
		if os.Getenv("CI") == "true" {
			return clean, fmt.Errorf("no Docker Engine responds, but CI must run the contract tests on one")
		}
		return clean, nil
	}

	dir := filepath.Dir(enginetest.Service.Binary)
	dockerfile := "FROM scratch\nCOPY served /served\nEXPOSE 81 53/udp\nENTRYPOINT [\"/served\"]\n"
	if err := os.WriteFile(filepath.Join(dir, "Dockerfile"), []byte(dockerfile), 0o600); err != nil {
		return clean, err
	}
	image := "orch-engine-test:" + enginetest.Service.RunID
	if out, err := exec.Command("docker", "build", "-q", "-t", image, dir).CombinedOutput(); err != nil {
		return clean, fmt.Errorf("build the test image: %w\n%s", err, out)
	}
	enginetest.Service.Image = image

	return func() {
		// Remove what failed tests left behind, selected only by this run's label.
		out, err := exec.Command("docker", "ps", "-aq", "--filter",
			"label=orch.test="+enginetest.Service.RunID).Output()
		if ids := strings.Fields(string(out)); err == nil && len(ids) > 0 {
			err = exec.Command("docker", append([]string{"rm", "-f"}, ids...)...).Run()
		}
		if err == nil {
			err = exec.Command("docker", "rmi", "-f", image).Run()
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, "engine test: clean up:", err)
		}
	}, nil
}

// dockerCLI runs the docker command, as an operator would.
func dockerCLI(t *testing.T, args ...string) string {
	t.Helper()
	testutil.SlowTier(t)
	out, err := exec.CommandContext(context.WithoutCancel(t.Context()), "docker", args...).CombinedOutput()
	if err != nil {
		t.Fatalf("docker %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out))
}

// newTestDocker returns a client for the real engine, and skips the test if there is none. In CI,
// TestMain fails instead.
func newTestDocker(t *testing.T) *Engine {
	t.Helper()
	testutil.SlowTier(t)
	if enginetest.Service.Image == "" {
		testutil.Missing(t, "no Docker Engine here")
	}
	d, err := New("")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	return d
}
