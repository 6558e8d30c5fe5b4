package engine

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"orch/scripts/testkit/testutil"
)

// testService is the executable of the test service and, if there is a Docker Engine, its image.
type testService struct {
	binary string
	image  string // empty without a Docker Engine
	run    string // label value of this test run
	addr   string // the loopback address on which containers are published
}

var service testService

func TestMain(m *testing.M) {
	flag.Parse() // for testutil.RunsSlowTier
	clean, err := buildTestService()
	if err != nil {
		fmt.Fprintln(os.Stderr, "engine test:", err)
		clean()
		os.Exit(1)
	}
	code := m.Run()
	if code == 0 {
		if err := goleak.Find(); err != nil {
			fmt.Fprintln(os.Stderr, "engine test:", err)
			code = 1
		}
	}
	clean()
	os.Exit(code)
}

// buildTestService builds the executable and, except in the fast tier, the image. clean removes both.
func buildTestService() (clean func(), err error) {
	clean = func() {}
	dir, err := os.MkdirTemp("", "engine-test")
	if err != nil {
		return clean, err
	}
	clean = func() { os.RemoveAll(dir) }
	// Other users run it too.
	if err := os.Chmod(dir, 0o755); err != nil {
		return clean, err
	}
	var id [4]byte
	rand.Read(id[:])
	service = testService{binary: filepath.Join(dir, "served"), run: hex.EncodeToString(id[:])}
	service.addr = testutil.ReserveNetwork() + ".1"
	cmd := exec.Command("go", "build", "-ldflags=-s -w", "-o", service.binary, "./testdata/served")
	cmd.Env = testutil.StaticBuildEnv()
	if out, err := cmd.CombinedOutput(); err != nil {
		return clean, fmt.Errorf("build the test service: %w\n%s", err, out)
	}
	if !testutil.RunsSlowTier() {
		return clean, nil
	}
	if exec.Command("docker", "version").Run() != nil {
		if os.Getenv("CI") == "true" {
			return clean, fmt.Errorf("no Docker Engine responds, but CI must run the contract tests on one")
		}
		return clean, nil
	}
	dockerfile := "FROM scratch\nCOPY served /served\nEXPOSE 81 53/udp\nENTRYPOINT [\"/served\"]\n"
	if err := os.WriteFile(filepath.Join(dir, "Dockerfile"), []byte(dockerfile), 0o600); err != nil {
		return clean, err
	}
	image := "orch-engine-test:" + service.run
	if out, err := exec.Command("docker", "build", "-q", "-t", image, dir).CombinedOutput(); err != nil {
		return clean, fmt.Errorf("build the test image: %w\n%s", err, out)
	}
	service.image = image
	return func() {
		// Remove what failed tests left behind, selected only by this run's label.
		out, err := exec.Command("docker", "ps", "-aq", "--filter", "label=orch.test="+service.run).Output()
		if ids := strings.Fields(string(out)); err == nil && len(ids) > 0 {
			err = exec.Command("docker", append([]string{"rm", "-f"}, ids...)...).Run()
		}
		if err == nil {
			err = exec.Command("docker", "rmi", "-f", image).Run()
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, "engine test: clean up:", err)
		}
		os.RemoveAll(dir)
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
func newTestDocker(t *testing.T) *Docker {
	t.Helper()
	testutil.SlowTier(t)
	if service.image == "" {
		testutil.Missing(t, "no Docker Engine here")
	}
	d, err := NewDocker("")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	return d
}
