package testutil

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// slowTestsVariable names the directory in which the fast tier lists the tests that it skips.
const slowTestsVariable = "ORCH_SLOW_TESTS"

// packageDir is read before any test changes the working directory.
var packageDir, packageDirErr = os.Getwd()

// SlowTier says that a test starts an outside program, such as Docker, restic or iptables, or needs a
// namespace. A test or a helper calls it before it looks for the program. With -short the test is
// skipped and recorded, and `make test-programs` runs the recorded tests. If a subtest calls it,
// that target runs the whole test.
func SlowTier(t testing.TB) {
	t.Helper()
	if !testing.Short() {
		return
	}
	if dir := os.Getenv(slowTestsVariable); dir != "" {
		name, _, _ := strings.Cut(t.Name(), "/")
		if err := errors.Join(packageDirErr, recordSlowTest(filepath.Join(dir, packageDir, name))); err != nil {
			t.Fatal(err)
		}
	}
	t.Skip("belongs to the slow tier")
}

// recordSlowTest creates an empty file unless it exists. The test cache watches the files of this
// module that a test calls Stat on, so a cached result is used only while its records are there.
func recordSlowTest(path string) error {
	if _, err := os.Stat(path); err == nil {
		return nil
	}
	return errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, nil, 0o644))
}
