package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// builds maps the name of a program or an image to the function that builds it once.
var builds sync.Map

// buildOnce returns the result of the first build with that name. Only tests that need the same
// thing wait for each other.
func buildOnce[T any](t *testing.T, name string, build func() (T, error)) T {
	t.Helper()
	once, _ := builds.LoadOrStore(name, sync.OnceValues(build))
	result, err := once.(func() (T, error))()
	if err != nil {
		t.Fatalf("build %s: %v", name, err)
	}
	return result
}

// runBuild runs a build command in a directory. No test's context limits it, because other tests share its result.
func runBuild(dir string, args ...string) error {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir, cmd.Env = dir, testutil.StaticBuildEnv()
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return nil
}

// raceTests are the tests whose nodes run with the race detector.
var raceTests testSet

// useRaceDetector builds the nodes of a test with the race detector. That makes them several times
// slower, so it is for the tests of failures and of concurrency. `make test-smoke` turns it off.
func useRaceDetector(t *testing.T) {
	t.Helper()
	if os.Getenv("ORCH_TEST_RACE") == "off" {
		return
	}
	requireCompiler(t)
	raceTests.add(t)
	binariesFor(t) // builds them before the test sets its deadlines
	limitHeavyTests(t)
}

// requireCompiler ends a test that cannot build a program with the race detector.
func requireCompiler(t *testing.T) {
	t.Helper()
	if _, err := exec.LookPath("gcc"); err != nil && os.Getenv("CC") == "" {
		testutil.Missing(t, "the race detector needs a C compiler: apt install gcc")
	}
}

// reportDataRace fails the test if a program's log has a report of the race detector.
func reportDataRace(t *testing.T, logFile string) {
	t.Helper()
	log, err := os.ReadFile(logFile)
	if i := strings.Index(string(log), "WARNING: DATA RACE"); err == nil && i >= 0 {
		t.Errorf("%s:\n%.4000s", logFile, log[i:])
	}
}

func binariesFor(t *testing.T) *testcluster.Binaries {
	t.Helper()
	if !raceTests.has(t) {
		return binaries
	}
	return buildOnce(t, "orchd with the race detector", func() (*testcluster.Binaries, error) {
		return binaries.WithRaceDetector(context.Background(), "../../..")
	})
}

// buildProgram returns the path of the binary of a main package. Tests must not modify it.
func buildProgram(t *testing.T, pkg string) string {
	t.Helper()
	binary := filepath.Join(binaries.Dir, "programs", filepath.Base(pkg))
	return buildOnce(t, pkg, func() (string, error) {
		return binary, runBuild(".", "go", "build", "-ldflags=-s -w", "-o", binary, pkg)
	})
}

// copyProgram copies the binary of a main package to a path.
func copyProgram(t *testing.T, pkg, to string) {
	t.Helper()
	if _, err := runCommand("install", "-D", buildProgram(t, pkg), to); err != nil {
		t.Fatal(err)
	}
}

// buildRelease builds the orchd of an earlier release. Call it before runParallel, so that the compiler
// starves no other test.
func buildRelease(t *testing.T, commit string) string {
	t.Helper()
	return buildReleasedProgram(t, commit, "orchd")
}

func buildReleasedProgram(t *testing.T, commit, program string) string {
	t.Helper()
	if _, err := runCommand("git", "cat-file", "-e", commit+"^{commit}"); err != nil {
		testutil.Missing(t, "this checkout does not have the release %s (git fetch --unshallow): %v", commit, err)
	}
	return buildOnce(t, program+" of "+commit, func() (string, error) {
		return testcluster.ReleasedProgram("../../..", commit, program)
	})
}

// baseImages are the names of the images that TestMain removes.
var baseImages sync.Map

// sharedImage builds an image once, and returns a copy of it that belongs to this test: it has its
// own ID, and the label test=NAME, which the images that are built from it inherit. build gets an
// empty directory and the name to give to the image.
func sharedImage(t *testing.T, name string, build func(dir, image string) error) string {
	t.Helper()
	if binaries.Engine != "docker" {
		testutil.Missing(t, "needs a Docker Engine")
	}
	base := buildOnce(t, "the image "+name, func() (string, error) {
		image := binaries.Image + "-base-" + name
		baseImages.Store(image, true)
		return image, build(t.TempDir(), image)
	})
	image := fmt.Sprintf("%s-%s-%08x", binaries.Image, name, rand.Uint32())
	cmd := exec.CommandContext(t.Context(), "docker", "build", "-q", "--no-cache", "--label", "test="+image, "-t", image, "-")
	cmd.Stdin = strings.NewReader("FROM " + base + "\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build %s: %v\n%s", image, err, out)
	}
	t.Cleanup(func() { testcluster.Docker(context.Background(), "rmi", "-f", image) })
	return image
}

func removeBaseImages() {
	for image := range baseImages.Range {
		testcluster.Docker(context.Background(), "rmi", "-f", image.(string))
	}
}

// testdataImage returns an image that runs the program in testdata/name.
func testdataImage(t *testing.T, name string) string {
	t.Helper()
	binary := buildProgram(t, "./testdata/"+name)
	return sharedImage(t, name, func(dir, image string) error {
		dockerfile := fmt.Appendf(nil, "FROM scratch\nCOPY %s /\nENTRYPOINT [\"/%[1]s\"]\n", name)
		if err := os.WriteFile(filepath.Join(dir, "Dockerfile"), dockerfile, 0o600); err != nil {
			return err
		}
		if err := runBuild(dir, "cp", binary, name); err != nil {
			return err
		}
		return runBuild(dir, "docker", "build", "-q", "--no-cache", "-t", image, ".")
	})
}

// removeBuiltImages removes images that Compose or apply has built, by their names in Compose. The build for an
// isolated project has a longer name.
func removeBuiltImages(names ...string) {
	for _, name := range names {
		built, _ := testcluster.Docker(context.Background(), "images", "--format", "{{.Repository}}", "orch-build/*-"+name+"-*")
		testcluster.Docker(context.Background(), append([]string{"rmi", "-f", name}, strings.Fields(built)...)...)
	}
}

// derivedImage builds an image from the acts image and extra Dockerfile lines.
func derivedImage(t *testing.T, name string, lines ...string) string {
	t.Helper()
	if binaries.Engine != "docker" {
		testutil.Missing(t, "needs a Docker Engine")
	}
	tag := binaries.Image + "-" + name
	cmd := exec.CommandContext(t.Context(), "docker", "build", "-q", "-t", tag, "-")
	cmd.Stdin = strings.NewReader("FROM " + binaries.Image + "\n" + strings.Join(lines, "\n") + "\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build %s: %v\n%s", tag, err, out)
	}
	t.Cleanup(func() { exec.Command("docker", "rmi", "-f", tag).Run() })
	return tag
}
