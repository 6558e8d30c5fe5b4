package e2e

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// startClusterUnderLoad starts nodes under a fake systemd and sends requests to all of them, on
// both reused and new connections. end stops the load and reports failed requests.
func startClusterUnderLoad(t *testing.T, flags []string) (c *cluster, ctx context.Context, end func() (longest time.Duration)) {
	t.Helper()
	c, ctx = startClusterWith(t, 3, actsSpec(3, 3), func(n *testcluster.Node) {
		m, err := testutil.NewFakeSystemd(testutil.TempDir(t))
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
	transport := retryAfterStalls(t, ctx, c)
	stop, load := startGETs(t, ctx, c.Nodes)
	stopPosts := startPOSTs(t, ctx, c, c.Nodes)
	fresh := &testcluster.Load{NewConnections: true}
	freshCtx, stopFresh := context.WithCancel(ctx)
	var freshClients sync.WaitGroup
	for _, n := range c.Nodes {
		freshClients.Go(func() { fresh.Run(freshCtx, n, "/api/v1/categories", 20*time.Millisecond) })
	}
	return c, ctx, func() time.Duration {
		t.Helper()
		stop()
		stopFresh()
		freshClients.Wait()
		t.Logf("%d GETs and %d POSTs, and %d GETs on new connections; the slowest took %s and %s; %d were retried because this machine stalled", load.OK.Load(), stopPosts(), fresh.OK.Load(),
			load.Longest().Round(time.Millisecond), fresh.Longest().Round(time.Millisecond), transport.retries.Load())
		for _, f := range append(load.Failures(), fresh.Failures()...) {
			t.Error("failed:", f)
		}
		return max(load.Longest(), fresh.Longest())
	}
}

// Each node in turn is stopped and started as systemd would do it. Clients that connect meanwhile
// wait.
func TestNodeRestartFailsNoRequest(t *testing.T) {
	runParallel(t)
	useRaceDetector(t)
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
		t.Logf("%s exited after %s and accepted requests after %s", n.ID, ended.Round(time.Millisecond),
			time.Since(began).Round(time.Millisecond))
	}
	end()
}

// Each node hands over to a new orchd three times, as in an upgrade. No request fails at any
// address, downloads in progress complete, and WebSockets stay open. A container that is scaled
// away waits for the old process's connections to drain.
func TestHandoverFailsNoRequest(t *testing.T) {
	runParallel(t)
	useRaceDetector(t)
	const drain = 10 * time.Second
	flags, streamSpec := streamService(t, 3, drain)
	c, ctx, end := startClusterUnderLoad(t, flags)
	c.applyFile("stream", streamSpec)
	if _, err := c.Nodes[0].WaitHealthy(stepContext(t, ctx, 60*time.Second), 6); err != nil {
		t.Fatal(err)
	}
	reload := func(n *testcluster.Node) {
		t.Helper()
		began := time.Now()
		if err := n.Reload(); err != nil {
			t.Fatal(err)
		}
		t.Logf("handover on %s took %s", n.ID, time.Since(began).Round(time.Millisecond))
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
	c.expectEqualStates()

	n, first := c.Nodes[0], make(chan time.Time, 3)
	for range 3 { // one for each container
		session := startEchoSession(t, ctx, c, n)
		go func() { first <- <-session.ended }()
	}
	reload(n)
	scaledDown := time.Now()
	c.on(n).applyFile("fewer", strings.Replace(streamSpec, "min: 3, max: 3", "min: 1, max: 1", 1))
	if lasted := (<-first).Sub(scaledDown); lasted < drain-time.Second {
		t.Errorf("a WebSocket was closed %s after the scale-down, want the drain timeout of %s", lasted, drain)
	}
}
