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
	RunID  string // label value of this test run
	addr   string // the loopback address on which containers are published
}

// service is set by Main.
var service testService

// runTests is the body of a TestMain. It builds the test service, calls prepare unless that is nil, runs the
// tests and looks for leaked goroutines. It returns the exit code.
func runTests(m *testing.M, prepare func() (clean func(), err error)) int {
	flag.Parse() // for testutil.RunsSlowTier
	if err := runWithService(m, prepare); err != nil {
		fmt.Fprintln(os.Stderr, "engine test:", err)
		return 1
	}
	return 0
}

func runWithService(m *testing.M, prepare func() (clean func(), err error)) error {
	dir, err := os.MkdirTemp("", "engine-test")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	if err := buildService(dir); err != nil {
		return err
	}
	if prepare != nil {
		clean, err := prepare()
		if err != nil {
			return err
		}
		defer clean()
	}

	if code := m.Run(); code != 0 {
		return fmt.Errorf("the tests ended with exit code %d", code)
	}
	return goleak.Find()
}

func buildService(dir string) error {
	// Other users run it too.
	if err := os.Chmod(dir, 0o755); err != nil {
		return err
	}

	var id [4]byte
	rand.Read(id[:])
	service = testService{binary: filepath.Join(dir, "served"), RunID: hex.EncodeToString(id[:])}
	service.addr = testutil.ReserveNetwork() + ".1"

	const source = "orch/scripts/testkit/enginetest/testdata/served"
	cmd := exec.Command("go", "build", "-ldflags=-s -w", "-o", service.binary, source)
	cmd.Env = testutil.StaticBuildEnv()
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build the test service: %w\n%s", err, out)
	}
	return nil
}

func TestMain(m *testing.M) { os.Exit(runTests(m, buildTestImage)) }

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

	dir := filepath.Dir(service.binary)
	dockerfile := "FROM scratch\nCOPY served /served\nEXPOSE 81 53/udp\nENTRYPOINT [\"/served\"]\n"
	if err := os.WriteFile(filepath.Join(dir, "Dockerfile"), []byte(dockerfile), 0o600); err != nil {
		return clean, err
	}
	image := "orch-engine-test:" + service.RunID
	if out, err := exec.Command("docker", "build", "-q", "-t", image, dir).CombinedOutput(); err != nil {
		return clean, fmt.Errorf("build the test image: %w\n%s", err, out)
	}
	service.image = image

	return func() {
		// Remove what failed tests left behind, selected only by this run's label.
		out, err := exec.Command("docker", "ps", "-aq", "--filter", "label=orch.test="+service.RunID).Output()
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
