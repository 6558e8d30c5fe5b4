package testcluster

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"orch/scripts/testkit/testutil"
)

// ReleasedProgram returns the path of a program of a commit in the checkout at root. It keeps the binary for later
// runs, because a release does not change. The programs of one commit are in one directory.
func ReleasedProgram(root, commit, program string) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}

	binary := filepath.Join(cache, "orch-tests", "releases", commit, program)
	if _, err := os.Stat(binary); err == nil {
		return binary, nil
	}
	return binary, compileRelease(root, commit, program, binary)
}

func compileRelease(root, commit, program, binary string) error {
	if err := os.MkdirAll(filepath.Dir(binary), 0o755); err != nil {
		return err
	}
	dir, err := os.MkdirTemp(filepath.Dir(binary), "sources")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	for _, args := range [][]string{
		{"git", "-C", root, "archive", "-o", filepath.Join(dir, "sources.tar"), commit},
		{"tar", "-C", dir, "-xf", filepath.Join(dir, "sources.tar")},
		{"go", "-C", dir, "build", "-buildvcs=false", "-ldflags=-s -w", "-o", "built", "./cmd/" + program},
	} {
		cmd := exec.Command(args[0], args[1:]...)
		cmd.Env = testutil.StaticBuildEnv()
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w\n%s", cmd, err, out)
		}
	}
	return os.Rename(filepath.Join(dir, "built"), binary) // another run must not find half a binary
}
