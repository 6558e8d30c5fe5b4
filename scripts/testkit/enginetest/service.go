package enginetest

import (
	"crypto/rand"
	"encoding/hex"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"go.uber.org/goleak"

	"orch/scripts/testkit/testutil"
)

// TestService is the executable of the test service and, if there is a Docker Engine, its image.
type TestService struct {
	Binary string
	Image  string // empty without a Docker Engine
	RunID  string // label value of this test run
	Addr   string // the loopback address on which containers are published
}

// Service is set by Main.
var Service TestService

// Main is the body of a TestMain. It builds the test service, calls prepare unless that is nil, runs the
// tests and looks for leaked goroutines. It returns the exit code.
func Main(m *testing.M, prepare func() (clean func(), err error)) int {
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
	Service = TestService{Binary: filepath.Join(dir, "served"), RunID: hex.EncodeToString(id[:])}
	Service.Addr = testutil.ReserveNetwork() + ".1"

	const source = "orch/scripts/testkit/enginetest/testdata/served"
	cmd := exec.Command("go", "build", "-ldflags=-s -w", "-o", Service.Binary, source)
	cmd.Env = testutil.StaticBuildEnv()
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build the test service: %w\n%s", err, out)
	}
	return nil
}
