package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"orch/scripts/testkit/testcluster"
)

const workingTree = "working tree"

// version is a commit or the working tree, with its programs and its image of acts.
type version struct {
	name     string
	dir      string // temporary
	source   string
	binaries *testcluster.Binaries
}

func buildVersion(ctx context.Context, commit string) (v *version, err error) {
	v = &version{name: commit, source: "."}
	if v.dir, err = os.MkdirTemp("", "bench"); err != nil {
		return nil, err
	}
	if commit != workingTree {
		v.source = filepath.Join(v.dir, "source")
		err = testcluster.ExtractCommit(ctx, commit, v.source)
	}
	if err == nil {
		v.binaries, err = testcluster.Build(ctx, v.source, v.dir)
	}
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(v.dir))
	}
	return v, nil
}

func (v *version) remove() {
	v.binaries.Close()
	os.RemoveAll(v.dir)
}

// output runs a program in dir, and returns what it printed.
func output(ctx context.Context, dir, program string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return string(out), nil
}
