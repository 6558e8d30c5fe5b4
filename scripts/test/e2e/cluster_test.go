package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// cluster is the cluster of one test. Its methods fail that test on error. A scenario with state of
// its own embeds it.
type cluster struct {
	*testcluster.Cluster
	t     *testing.T
	ctx   context.Context
	via   *testcluster.Node // receives commands and requests
	image string            // replaces IMAGE in apply

	// commandTime and waitTime are durations on a busy machine; see stepContext.
	commandTime  time.Duration // of ctl; if zero, only ctx limits a command
	waitTime     time.Duration // of await
	pollInterval time.Duration // of await
}

// newCluster starts nothing. Commands go to the first node, if there is one yet.
func newCluster(t *testing.T, ctx context.Context, nodes *testcluster.Cluster) *cluster {
	c := &cluster{
		Cluster:      nodes,
		t:            t,
		ctx:          ctx,
		image:        nodes.Binaries.Image,
		waitTime:     30 * time.Second,
		pollInterval: 100 * time.Millisecond,
	}
	if len(c.Nodes) > 0 {
		c.via = c.Nodes[0]
	}
	return c
}

// startCluster starts n nodes with extra flags, applies a spec, and removes everything when the
// test ends. If the test fails, it logs the end of each node's log.
func startCluster(t *testing.T, n int, yaml string, flags ...string) (*cluster, context.Context) {
	t.Helper()
	return startClusterWith(t, n, yaml, func(n *testcluster.Node) { n.ExtraArgs = flags })
}

// startClusterWith is like startCluster, but calls configure on each node before it starts.
func startClusterWith(
	t *testing.T, n int, yaml string, configure func(*testcluster.Node),
) (*cluster, context.Context) {
	t.Helper()
	ctx, cancel := context.WithTimeout(testutil.InterruptibleContext(t), 15*time.Minute)
	t.Cleanup(cancel)
	c := newCluster(t, ctx, testcluster.New(binariesFor(t), testutil.TempDir(t), n))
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
func cleanUpCluster(t *testing.T, c *cluster) {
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

// on returns a copy of c whose commands go to n.
func (c *cluster) on(n *testcluster.Node) *cluster {
	other := *c
	other.via = n
	return &other
}

func (c *cluster) node(id string) *testcluster.Node {
	c.t.Helper()
	i := slices.IndexFunc(c.Nodes, func(n *testcluster.Node) bool { return n.ID == id })
	if i < 0 {
		c.t.Fatalf("there is no node %q", id)
	}
	return c.Nodes[i]
}

// others returns the running nodes except the given ones.
func (c *cluster) others(except ...*testcluster.Node) []*testcluster.Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n *testcluster.Node) bool { return !n.Running() || slices.Contains(except, n) })
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// ctl runs orchctl, which must succeed, and returns its output.
func (c *cluster) ctl(args ...string) string {
	c.t.Helper()
	ctx := c.ctx
	if c.commandTime > 0 {
		ctx = stepContext(c.t, ctx, c.commandTime)
	}
	out, err := c.via.Ctl(ctx, args...)
	c.must(err)
	return out
}

// expectOutput runs a command that must succeed and print want, and returns its output.
func (c *cluster) expectOutput(want string, args ...string) string {
	c.t.Helper()
	out := c.ctl(args...)
	if !strings.Contains(out, want) {
		c.t.Fatalf("%v on %s: want %q in:\n%s", args, c.via.ID, want, out)
	}
	return out
}

// expectTexts runs a command line that must succeed and print all of the texts, and logs its output.
func (c *cluster) expectTexts(command string, texts ...string) {
	c.t.Helper()
	out := c.ctl(strings.Fields(command)...)
	c.t.Logf("orchctl %s\n%s", command, out)
	for _, text := range texts {
		if !strings.Contains(out, text) {
			c.t.Fatalf("orchctl %s does not print %q", command, text)
		}
	}
}

// expectRejected runs a command that must fail with the given message. The test continues either way.
func (c *cluster) expectRejected(want string, args ...string) {
	c.t.Helper()
	if out, err := c.via.Ctl(c.ctx, args...); err == nil || !strings.Contains(out, want) {
		c.t.Errorf("%v: %v, want %q", args, err, want)
	}
}

// await waits until condition returns nil.
func (c *cluster) await(what string, condition func() error) {
	c.t.Helper()
	if err := testcluster.Poll(stepContext(c.t, c.ctx, c.waitTime), c.pollInterval, condition); err != nil {
		c.t.Fatalf("%s: %v", what, err)
	}
}

// awaitOutput repeats a command until it prints want, whether or not it succeeds.
func (c *cluster) awaitOutput(want string, args ...string) {
	c.t.Helper()
	c.await(fmt.Sprintf("orchctl %s prints %q", strings.Join(args, " "), want), func() error {
		if out, _ := c.via.Ctl(c.ctx, args...); !strings.Contains(out, want) {
			return errors.New(out)
		}
		return nil
	})
}

// awaitSuccess repeats a command until it succeeds and prints want.
func (c *cluster) awaitSuccess(want string, args ...string) {
	c.t.Helper()
	c.await(fmt.Sprintf("orchctl %s succeeds and prints %q", strings.Join(args, " "), want), func() error {
		out, err := c.via.Ctl(c.ctx, args...)
		if err == nil && !strings.Contains(out, want) {
			return errors.New(out)
		}
		return err
	})
}

// apply applies a spec from compose.yaml, and returns the printed plan. It does not wait for the rollout.
func (c *cluster) apply(yaml string) string {
	c.t.Helper()
	path, err := c.WriteSpec("compose", strings.ReplaceAll(yaml, "IMAGE", c.image))
	c.must(err)
	return c.ctl("apply", "--yes", "--wait", "0", "-f", path)
}

// openProjects creates open projects, like those from release 1.0.0.
func (c *cluster) openProjects(names ...string) {
	c.t.Helper()
	for _, name := range names {
		c.must(c.via.OpenProject(c.ctx, name))
	}
}

// applyFile applies a spec from NAME.yaml, in which IMAGE is the image of acts. It has no deadline, and does not
// wait for the rollout.
func (c *cluster) applyFile(name, yaml string) {
	c.t.Helper()
	path, err := c.WriteSpec(name, yaml)
	c.must(err)
	_, err = c.via.Ctl(c.t.Context(), "apply", "--yes", "--wait", "0", "-f", path)
	c.must(err)
}
