// Package e2e tests the real programs together: orchd, orchctl and acts as
// processes, containers on the real Docker Engine, requests over port 80.
package e2e

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"orch/scripts/local"
	"orch/scripts/testcluster"
)

// binaries are built once for all tests; TestMain is their owner.
var binaries *testcluster.Binaries

func TestMain(m *testing.M) {
	os.Exit(runTests(m))
}

func runTests(m *testing.M) int {
	for name, value := range map[string]string{"AWS_EC2_METADATA_DISABLED": "true", "AWS_CONFIG_FILE": os.DevNull, "AWS_SHARED_CREDENTIALS_FILE": os.DevNull} {
		os.Setenv(name, value) // nothing that a test starts asks AWS
	}
	for name, value := range local.Credentials {
		os.Setenv(name, value)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	dir, err := os.MkdirTemp("", "e2e")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	root, err := filepath.Abs("../..")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	binaries, err = testcluster.Build(ctx, root, dir, true)
	if err != nil {
		fmt.Fprintln(os.Stderr, "e2e:", err)
		return 1
	}
	defer binaries.Close()
	return m.Run()
}

// actsSpec of acts with a fixed number of containers; more lines may follow. A new version has
// to prove itself for a second, not for ten. Its volume has no scope, as in the first release:
// containers on different nodes have different data.
func actsSpec(minimum, maximum int) string {
	return fmt.Sprintf(`name: acts
image: IMAGE
user: "10001:10001"
env: {ACTS_DATA: /data}
volumes: [{name: acts, target: /data}]
resources: {memory_mib: 256}
expose_internal: true
debug_headers: true
scale: {min: %d, max: %d}
%s
`, minimum, maximum, fastRollout)
}

const fastRollout = "rollout: {steady: 1s, healthy_within: 5m}" // however slow the engine is

// statelessSpec is a spec of containers that may be anywhere, for they have no volume.
func statelessSpec(minimum, maximum int) string {
	s := strings.Replace(actsSpec(minimum, maximum), "volumes: [{name: acts, target: /data}]\n", "", 1)
	return strings.Replace(s, "ACTS_DATA: /data", "ACTS_DATA: /tmp", 1)
}

// startCluster starts n nodes with acts on them and takes all down at the end; where
// the test has failed it shows each node's last lines first. flags are further ones of
// each node.
func startCluster(t *testing.T, n int, yaml string, flags ...string) (*testcluster.Cluster, context.Context) {
	t.Helper()
	return startClusterWith(t, n, yaml, func(n *testcluster.Node) { n.ExtraArgs = flags })
}

// startClusterWith is cluster of nodes to which something is done before they start.
func startClusterWith(t *testing.T, n int, yaml string, configure func(*testcluster.Node)) (*testcluster.Cluster, context.Context) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	t.Cleanup(cancel)
	c := testcluster.New(binaries, local.Folder(t), n)
	for _, n := range c.Nodes {
		configure(n)
	}
	cleanUpCluster(t, c)
	path := ""
	if yaml != "" {
		var err error
		if path, err = c.WriteSpec("acts", yaml); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.Up(ctx, path); err != nil {
		t.Fatal(err)
	}
	return c, ctx
}

// cleanUpCluster ends a cluster with its test, and removes its folder.
func cleanUpCluster(t *testing.T, c *testcluster.Cluster) {
	t.Cleanup(func() {
		if t.Failed() {
			for _, n := range c.Nodes {
				t.Logf("last lines of %s:\n%s", n.ID, n.Log(40))
			}
			for _, n := range c.Nodes {
				ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
				out, err := n.Ctl(ctx, "logs", "acts", "--previous", "--tail", "5")
				if cancel(); err == nil {
					t.Logf("last words of containers, by %s:\n%s", n.ID, out)
					break
				}
			}
		}
		if err := c.Down(); err != nil {
			t.Error(err)
		}
		for _, n := range c.Nodes {
			if n.Engine != nil {
				if err := n.Engine.Stop(); err != nil {
					t.Error(err)
				}
			}
		}
		for _, n := range c.Nodes { // orchd is built with the race detector
			log, err := os.ReadFile(n.LogFile())
			if i := strings.Index(string(log), "WARNING: DATA RACE"); err == nil && i >= 0 {
				t.Errorf("%s:\n%.4000s", n.ID, log[i:])
			}
		}
		os.RemoveAll(c.Dir)
	})
}

// stepContext gives a step of a test a deadline of its own. Three times as long as it takes on a
// busy machine: a disk that others use too may need that.
func stepContext(t *testing.T, ctx context.Context, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, 3*d)
	t.Cleanup(cancel)
	return ctx
}
