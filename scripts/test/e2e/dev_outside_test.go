package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"orch/scripts/testkit/testutil"
)

func TestDevClusterOutsideTheClone(t *testing.T) {
	runParallel(t)
	clone := newClone(t, "process", 2)
	dir, err := os.MkdirTemp("", "dev") // keeps socket paths short
	if err != nil {
		t.Fatal(err)
	}

	orchctl := filepath.Join(clone.rootDir, "bin/orchctl")
	dev := &devCluster{t: t, rootDir: dir, workDir: dir, stateDir: filepath.Join(dir, "run"), env: os.Environ(),
		up:   []string{orchctl, "dev", "up", "--nodes", "2", "--engine", "process", "--network", testutil.ReserveNetwork()},
		down: []string{orchctl, "dev", "down"}}
	dev.registerCleanup()
	expect := func(want string, command ...string) string {
		t.Helper()
		out, err := dev.run(command)
		if err != nil || !strings.Contains(out, want) {
			t.Fatalf("%q: %v, want %q in:\n%s", command, err, want, out)
		}
		return out
	}

	if out := dev.start(); !strings.Contains(out, "share their volumes") || !strings.Contains(out, "data in ./run") {
		t.Errorf("want the shared volumes and the directory in:\n%s", out)
	}
	if _, err := os.Stat(clone.stateDir); !os.IsNotExist(err) {
		t.Errorf("stat %s = %v, want nothing in the clone", clone.stateDir, err)
	}

	expect("", orchctl, "--addr", "run/node1/orchd.sock", "service", "rm", "acts", "--yes")
	for n := 1; n <= 2; n++ {
		if err := syscall.Kill(dev.pid(n), syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
		testutil.WaitFor(t, "the node has exited", func() bool {
			_, err := dev.run([]string{orchctl, "--addr", fmt.Sprintf("run/node%d/orchd.sock", n), "ls"})
			return err != nil
		})
	}

	if out := expect("acts was not deployed: it was removed", dev.up...); strings.Contains(out, "/api/v1/") {
		t.Errorf("the summary suggests requests to acts:\n%s", out)
	}
	testutil.WaitFor(t, "acts is gone", func() bool {
		out, err := dev.run([]string{orchctl, "--addr", "run/node1/orchd.sock", "ls", "-o", "json"})
		return err == nil && !strings.Contains(out, "acts")
	})

	dev.checkDownLeavesNothing()
}
