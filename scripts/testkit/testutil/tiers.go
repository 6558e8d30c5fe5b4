package testutil

import (
	"errors"
	"flag"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
)

// SlowVariable asks for the slow tier when it is 1. The Makefile sets it for all of its targets.
const SlowVariable = "ORCH_TEST_SLOW"

// HowToRunSlowTier is the advice for a test that was named, but is left out.
const HowToRunSlowTier = "put " + SlowVariable + "=1 before the command to run it, or add -short to skip it"

// deferredVariable names the directory in which the Makefile finds the tests that a run left to a
// later one. Each is an empty file: RUN/PACKAGE DIRECTORY/TEST.
const deferredVariable = "ORCH_DEFERRED_TESTS"

// packageDir is read before any test changes the working directory.
var packageDir, packageDirErr = os.Getwd()

// The runs of `make test-programs`, in order.
const (
	slowWithRace    = "slow-race"
	slowWithoutRace = "slow"
)

// RunsSlowTier reports whether this run includes the slow tier. The flags must have been parsed.
func RunsSlowTier() bool { return os.Getenv(SlowVariable) == "1" && !testing.Short() }

// SlowTier says that a test starts an outside program, such as Docker, restic or iptables, or takes
// many seconds. A test or a helper calls it before it looks for the program. In the fast tier, the test
// is skipped and left to `make test-programs`, but it fails if the command line names it.
func SlowTier(t testing.TB) {
	t.Helper()
	if RunsSlowTier() {
		return
	}

	const reason = "belongs to the slow tier"
	failIfNamed(t, reason+": "+HowToRunSlowTier)
	deferTest(t, slowWithRace, reason+", which runs with "+SlowVariable+"=1 and without -short")
}

// failIfNamed fails a test that is about to be skipped although -run or -bench has selected it. Without -v,
// go test would print only "ok". With -short, the user has asked for the skip.
func failIfNamed(t testing.TB, advice string) {
	t.Helper()
	_, isBenchmark := t.(*testing.B)
	isNamed := isBenchmark || flag.Lookup("test.run").Value.String() != ""
	if isNamed && !testing.Short() {
		t.Fatal("not run, because it " + advice)
	}
}

// WithoutRace says that the race detector would distort a test, or only slow it down because the
// work happens in another process. With -race, the test is skipped and left to a run without it.
func WithoutRace(t testing.TB) {
	t.Helper()
	if !raceDetector() {
		return
	}
	const reason = "runs without the race detector"
	if !RunsSlowTier() {
		t.Skip(reason) // `make test-packages` runs it, or leaves it to the slow tier
	}
	deferTest(t, slowWithoutRace, reason)
}

// ChangesRaftAddress says that a leader changes the address of a follower to which it is replicating.
// hashicorp/raft, up to 1.8.0, then overwrites the follower's ID with an equal one, while updateLastAppended
// reads it without the lock. The race detector reports that now and then, so the test runs without it.
func ChangesRaftAddress(t testing.TB) {
	t.Helper()
	WithoutRace(t)
}

func raceDetector() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}

// deferTest skips a test and records it for another run. For a subtest, it records the whole test.
func deferTest(t testing.TB, run, reason string) {
	t.Helper()
	if dir := os.Getenv(deferredVariable); dir != "" {
		name, _, _ := strings.Cut(t.Name(), "/")
		if err := errors.Join(packageDirErr, createRecord(filepath.Join(dir, run, packageDir, name))); err != nil {
			t.Fatal(err)
		}
	}
	t.Skip(reason)
}

// createRecord creates an empty file unless it exists. The test cache watches the files of this
// module that a test calls Stat on, so a cached result is used only while its records are there.
func createRecord(path string) error {
	if _, err := os.Stat(path); err == nil {
		return nil
	}
	return errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, nil, 0o644))
}
