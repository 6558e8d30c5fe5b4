package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"orch/scripts/testkit/testcluster"
)

const (
	workingTree = "tree"
	lastRelease = "release"
	nginx       = "nginx"
	haproxy     = "haproxy"
)

var allProxies = []string{workingTree, lastRelease, nginx, haproxy}

// contender is a proxy under test.
type contender struct {
	name     string
	binaries *testcluster.Binaries // for a peer, the orch that starts the containers
}

// peersCluster has the containers of all peers. They can share it, because its nodes are killed before the traffic.
const peersCluster = "peers"

// clusterName names the cluster that has the proxy's containers.
func (c *contender) clusterName() string {
	if isPeer(c.name) {
		return peersCluster
	}
	return c.name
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
	case nginx, haproxy:
		if _, err := exec.LookPath(c.name); err != nil {
			return fmt.Errorf("%[1]s is missing: apt install %[1]s, or pass PROXY=tree", c.name)
		}
	}
	c.binaries, err = testcluster.Build(ctx, source, dir)
	return err
}
