package e2e

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"orch/scripts/local"
	"orch/scripts/testcluster"
)

// startClusterUnderLoad is a cluster whose nodes have a service manager, and which is asked on all addresses,
// on kept and on new connections. end says what has failed since.
func startClusterUnderLoad(t *testing.T, flags []string) (c *testcluster.Cluster, ctx context.Context, end func() (longest time.Duration)) {
	t.Helper()
	c, ctx = startClusterWith(t, 3, actsSpec(3, 3), func(n *testcluster.Node) {
		m, err := local.NewManager(local.Folder(t))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(m.Close)
		n.Manager, n.ExtraArgs = m, flags
	})
	if _, err := c.Nodes[0].WaitHealthy(stepContext(t, ctx, 60*time.Second), 3); err != nil {
		t.Fatal(err)
	}
	waitUntilServing(t, c)
	clients := retryAfterStalls(t, ctx, c)
	stop, load := startGETs(t, ctx, c.Nodes)
	stopPosts := startPOSTs(t, ctx, c, c.Nodes)
	fresh := &testcluster.Load{NewConnections: true}
	arriving, leave := context.WithCancel(ctx)
	var arrivals sync.WaitGroup
	for _, n := range c.Nodes {
		arrivals.Go(func() { fresh.Run(arriving, n, "/api/v1/categories", 20*time.Millisecond) })
	}
	return c, ctx, func() time.Duration {
		t.Helper()
		stop()
		leave()
		arrivals.Wait()
		t.Logf("%d GETs and %d POSTs, and %d GETs on new connections; the longest took %s and %s; %d were sent again, for this machine had held them up", load.OK.Load(), stopPosts(), fresh.OK.Load(),
			load.Longest().Round(time.Millisecond), fresh.Longest().Round(time.Millisecond), clients.retries.Load())
		for _, f := range append(load.Failures(), fresh.Failures()...) {
			t.Errorf("failed through %s: %s", f.Node, f.What)
		}
		return max(load.Longest(), fresh.Longest())
	}
}

// TestNodeRestartFailsNoRequest: each node in turn is ended and started again, as a service manager
// does it. Who connects meanwhile waits.
func TestNodeRestartFailsNoRequest(t *testing.T) {
	runParallel(t)
	c, ctx, end := startClusterUnderLoad(t, nil)
	for _, n := range c.Nodes {
		began := time.Now()
		if err := n.Stop(20 * time.Second); err != nil {
			t.Fatal(err)
		}
		ended := time.Since(began)
		if err := n.Start(stepContext(t, ctx, 20*time.Second)); err != nil {
			t.Fatal(err)
		}
		if err := testcluster.Poll(stepContext(t, ctx, 20*time.Second), 10*time.Millisecond, func() error { return n.Ready(ctx) }); err != nil {
			t.Fatal(err)
		}
		t.Logf("%s ended after %s and took requests after %s", n.ID, ended.Round(time.Millisecond), time.Since(began).Round(time.Millisecond))
	}
	end()
}

// TestHandoverFailsNoRequest: each node in turn is relieved by a new orchd, three times over, as an
// upgrade does it. No request fails at any address, a download that has begun comes to its end,
// and a WebSocket goes on. A container that is to stop waits for what the old orchd has on it.
func TestHandoverFailsNoRequest(t *testing.T) {
	runParallel(t)
	const drain = 10 * time.Second
	flags, streamSpec := streamService(t, 3, drain)
	c, ctx, end := startClusterUnderLoad(t, flags)
	applySpec(t, c, c.Nodes[0], "talk", streamSpec)
	if _, err := c.Nodes[0].WaitHealthy(stepContext(t, ctx, 60*time.Second), 6); err != nil {
		t.Fatal(err)
	}
	reload := func(n *testcluster.Node) {
		t.Helper()
		began := time.Now()
		if err := n.Reload(); err != nil {
			t.Fatal(err)
		}
		t.Logf("%s was relieved after %s", n.ID, time.Since(began).Round(time.Millisecond))
	}
	for range 3 {
		for _, n := range c.Nodes {
			session, downloaded := startEchoSession(t, ctx, c, n), startDownload(c, n)
			reload(n)
			if err := <-downloaded; err != nil {
				t.Errorf("a download through %s: %v", n.ID, err)
			}
			if err := session.checkOpen(); err != nil {
				t.Error(err)
			}
			session.conn.CloseNow()
		}
		for _, n := range c.Nodes {
			if err := n.WaitForPredecessors(stepContext(t, ctx, 10*time.Second)); err != nil {
				t.Error(err)
			}
		}
	}
	end()

	n, first := c.Nodes[0], make(chan time.Time, 3)
	for range 3 { // with each container
		session := startEchoSession(t, ctx, c, n)
		go func() { first <- <-session.ended }()
	}
	reload(n)
	scaledDown := time.Now()
	applySpec(t, c, n, "fewer", strings.Replace(streamSpec, "min: 3, max: 3", "min: 1, max: 1", 1))
	if lasted := (<-first).Sub(scaledDown); lasted < drain-time.Second {
		t.Errorf("a WebSocket was cut off %s after its container was to stop; its drain is %s", lasted, drain)
	}
}
