package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"orch/scripts/testcluster"
)

const (
	workingTree = "tree"
	lastRelease = "release"
	haproxy     = "haproxy"
)

var allProxies = []string{workingTree, lastRelease, haproxy}

// contender is a proxy under test.
type contender struct {
	name            string
	binaries        *testcluster.Binaries // for HAProxy, the orch that starts the containers
	hasKeepAliveKey bool
}

// build builds the contender's orch in dir. The caller closes the binaries if there are any.
func (c *contender) build(ctx context.Context, dir, release string) (err error) {
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}

	source := "."
	switch c.name {
	case lastRelease:
		source = filepath.Join(dir, "source")
		if err := testcluster.ExtractCommit(ctx, release, source); err != nil {
			return err
		}
	case haproxy:
		if _, err := exec.LookPath("haproxy"); err != nil {
			return errors.New("haproxy is missing: apt install haproxy, or pass PROXY=tree,release")
		}
	}
	if c.binaries, err = testcluster.Build(ctx, source, dir); err != nil {
		return err
	}

	schema, err := exec.CommandContext(ctx, filepath.Join(dir, "orchctl"), "schema").Output()
	if err != nil {
		return fmt.Errorf("orchctl schema: %w", err)
	}
	c.hasKeepAliveKey = bytes.Contains(schema, []byte(`"keep_alive"`))
	return nil
}
