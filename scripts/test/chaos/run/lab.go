package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"time"

	"orch/scripts/test/machines"
)

const (
	labName = "chaos" // of the temporary lab for a run
	// bootTimeout covers booting three machines and, the first time, building their image.
	bootTimeout = 25 * time.Minute
)

// findOrBootLab returns the named lab if it is running and no package is given, and down then does
// nothing. Otherwise it boots three machines, and down removes them.
func findOrBootLab(ctx context.Context, o options, stdout io.Writer) (l *machines.Lab, down func() error, err error) {
	ctx, cancel := context.WithTimeout(ctx, bootTimeout)
	defer cancel()
	if o.deb != "" {
		return bootLab(ctx, o.deb)
	}
	l, err = machines.Find(ctx, o.lab)
	if err == nil {
		fmt.Fprintln(stdout, "Using the running machines of 'make lab'.")
		return l, func() error { return nil }, l.WaitForService(ctx) // they may still be building acts
	}
	if !errors.Is(err, machines.ErrNotFound) {
		return nil, nil, err
	}
	fmt.Fprintln(stdout, "Booting three machines. Run 'make lab' first to keep them between runs.")
	deb, err := buildPackage(ctx)
	if err != nil {
		return nil, nil, err
	}
	return bootLab(ctx, deb)
}

func bootLab(ctx context.Context, deb string) (l *machines.Lab, down func() error, err error) {
	if l, err = machines.Up(ctx, labName, ".", deb, 3); err != nil {
		return nil, nil, err
	}
	down = func() error { return machines.Down(context.WithoutCancel(ctx), labName) }
	if err := errors.Join(l.WaitForCluster(ctx), l.WaitForService(ctx)); err != nil {
		return nil, nil, errors.Join(err, down())
	}
	return l, down, nil
}

// buildPackage builds the package for this machine's architecture.
func buildPackage(ctx context.Context) (string, error) {
	cmd := exec.CommandContext(ctx, "make", "-s", "package", "ARCHS="+runtime.GOARCH)
	cmd.Stdout, cmd.Stderr = os.Stderr, os.Stderr
	if err := cmd.Run(); err != nil {
		return "", fmt.Errorf("make package: %w", err)
	}
	found, err := filepath.Glob("dist/orch_*_" + runtime.GOARCH + ".deb")
	if err != nil || len(found) != 1 {
		return "", fmt.Errorf("dist has %d packages for %s, want one", len(found), runtime.GOARCH)
	}
	return found[0], nil
}
