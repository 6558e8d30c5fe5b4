package local

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"syscall"
)

// Static is the environment of a command of Go that compiles as the Makefile does, whose results
// Go has kept: else the libraries would be compiled once more.
func Static() []string {
	return append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS="+os.Getenv("GOFLAGS")+" -trimpath -gcflags=all=-dwarf=false '-gcflags=github.com/aws/...=-dwarf=false -l'")
}

// buildTool puts a program of others into a folder outside of this module.
func buildTool(ctx context.Context, program, into string) error {
	// The tests of several packages want it at once: without the lock each of them compiles it.
	if cache, err := os.UserCacheDir(); err == nil {
		if lock, err := os.Create(filepath.Join(cache, "orch-"+path.Base(program)+".lock")); err == nil {
			defer lock.Close()
			syscall.Flock(int(lock.Fd()), syscall.LOCK_EX)
		}
	}
	// Unlike 'go install', 'go run' keeps the linked program in Go's build cache: the next
	// test to want it waits for no linker. What it runs is a copy of the program to there.
	build := exec.CommandContext(ctx, "go", "run", "-exec", "cp", program, into)
	build.Env, build.Dir = Static(), into
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("build %s: %w\n%s", program, err, out)
	}
	return nil
}
