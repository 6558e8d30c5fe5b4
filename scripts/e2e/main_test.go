// Package e2e tests the real binaries together: orchd, orchctl and acts run as processes,
// containers run on a real Docker Engine, and requests go through port 80.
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

	"orch/scripts/testcluster"
	"orch/scripts/testutil"
)

// binaries are built once for all tests by TestMain.
var binaries *testcluster.Binaries

func TestMain(m *testing.M) {
	testutil.ExecBrowserIfRequested()
	os.Exit(runTests(m))
}

func runTests(m *testing.M) int {
	for name, value := range map[string]string{"AWS_EC2_METADATA_DISABLED": "true", "AWS_CONFIG_FILE": os.DevNull, "AWS_SHARED_CREDENTIALS_FILE": os.DevNull} {
		os.Setenv(name, value) // keeps child processes from contacting AWS
	}
	for name, value := range testutil.Credentials {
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
	binaries, err = testcluster.Build(ctx, root, dir)
	if err != nil {
		fmt.Fprintln(os.Stderr, "e2e:", err)
		return 1
	}
	defer binaries.Close()
	defer removeBaseImages()
	return m.Run()
}

// actsSpec returns a spec of acts with the given scale limits; callers may append lines. A new
// version must stay healthy for one second instead of ten. The volume has no scope, as in the first
// release, so containers on different nodes have different data.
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

const fastRollout = "rollout: {steady: 1s, healthy_within: 5m}" // tolerates a slow engine

// statelessSpec is actsSpec without a volume, so its containers can run on any node.
func statelessSpec(minimum, maximum int) string {
	s := strings.Replace(actsSpec(minimum, maximum), "volumes: [{name: acts, target: /data}]\n", "", 1)
	return strings.Replace(s, "ACTS_DATA: /data", "ACTS_DATA: /tmp", 1)
}

// startCluster starts n nodes with extra flags, applies a spec, and removes everything when the
// test ends. If the test fails, it logs the end of each node's log.
func startCluster(t *testing.T, n int, yaml string, flags ...string) (*testcluster.Cluster, context.Context) {
	t.Helper()
	return startClusterWith(t, n, yaml, func(n *testcluster.Node) { n.ExtraArgs = flags })
}

// startClusterWith is like startCluster, but calls configure on each node before it starts.
func startClusterWith(t *testing.T, n int, yaml string, configure func(*testcluster.Node)) (*testcluster.Cluster, context.Context) {
	t.Helper()
	ctx, cancel := context.WithTimeout(testutil.InterruptibleContext(t), 15*time.Minute)
	t.Cleanup(cancel)
	c := testcluster.New(binariesFor(t), testutil.TempDir(t), n)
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

// cleanUpCluster stops a cluster and removes its directory when the test ends.
func cleanUpCluster(t *testing.T, c *testcluster.Cluster) {
	t.Helper()
	requireScheduled(t)
	t.Cleanup(func() {
		if t.Failed() {
			for _, n := range c.Nodes {
				t.Logf("last lines of %s:\n%s", n.ID, n.Log(40))
			}
			for _, n := range c.Nodes {
				ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
				out, err := n.Ctl(ctx, "logs", "acts", "--previous", "--tail", "5")
				if cancel(); err == nil {
					t.Logf("logs of previous containers, from %s:\n%s", n.ID, out)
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
		for _, n := range c.Nodes {
			reportDataRace(t, n.LogFile())
		}
		os.RemoveAll(c.Dir)
	})
}

// stepContext returns a context with a deadline for one step of a test. d is the step's duration on
// a busy machine. The deadline is three times that, to allow for a shared disk.
func stepContext(t *testing.T, ctx context.Context, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, 3*d)
	t.Cleanup(cancel)
	return ctx
}
