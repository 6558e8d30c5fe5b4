package e2e

import (
	"context"
	"fmt"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
)

// Requests through three nodes are spread evenly over the containers: within ±3 with leased turns
// and ±1 with exact turns.
func TestRoundRobinSpreadsRequestsEvenly(t *testing.T) {
	runParallel(t)
	limitHeavyTests(t)
	c, ctx := startCluster(t, 3, actsSpec(5, 5)+"turn: exact\n")
	for _, n := range c.Nodes {
		if _, err := n.WaitHealthy(stepContext(t, ctx, 60*time.Second), 5); err != nil {
			t.Fatal(err)
		}
	}
	for _, mode := range []struct {
		turn            string
		total, maxLocal int
		slack           func(local int) int
	}{
		// Exact is first, so that no leased turns are left over. If a turn is delayed by more than a second,
		// the node uses a local turn and skips the delayed one. Both may affect the same container.
		{"exact", 3_000, 24, func(local int) int { return 1 + 2*local }},
		// A busy machine often delays a lease by the 100 ms after which nodes use local turns. Each node
		// continues its round through those too.
		{"leased", 12_000, 3_000, func(int) int { return len(c.Nodes) }},
	} {
		t.Run(mode.turn, func(t *testing.T) {
			c := newCluster(t, ctx, c.Cluster) // an error must fail the subtest
			c.applyFile("acts", actsSpec(5, 5)+"turn: "+mode.turn+"\n")
			waitUntilServing(t, c)
			load, passedOver := burstWithClusterTurns(t, ctx, c, mode.total, mode.maxLocal)
			slack := mode.slack(int(load.Local.Load())) + passedOver
			shares := load.Shares()
			if len(shares) != 5 {
				t.Fatalf("%d containers got requests, want 5: %v", len(shares), shares)
			}
			for container, got := range shares {
				if d := got - mode.total/5; d > slack || d < -slack {
					t.Errorf("%s served %d requests, want %d ± %d (all: %v)", container, got, mode.total/5, slack, shares)
				}
			}
		})
	}
}

// burstWithClusterTurns sends a burst in which most turns are cluster-wide. If other load
// starves the leader, nodes fall back to local turns, which say nothing about fairness, so the
// burst is repeated. So it is if that load makes many requests late.
func burstWithClusterTurns(
	t *testing.T, ctx context.Context, c *cluster, total, maxLocal int,
) (load *testcluster.Load, passedOver int) {
	t.Helper()
	for ctx.Err() == nil {
		before := countPassedOver(t, c)
		load = new(testcluster.Load)
		load.Burst(ctx, c.Nodes, "/api/v1/categories", total)
		if f := load.Failures(); len(f) > 0 {
			t.Fatalf("%d failed: %v", len(f), f[0])
		}

		passedOver = countPassedOver(t, c) - before
		if int(load.Local.Load()) <= maxLocal && passedOver <= total/20 {
			return load, passedOver
		}
		t.Logf("%d turns were local, and %d passed over a busy container", load.Local.Load(), passedOver)
	}
	t.Fatal("too many local turns or busy containers in every burst")
	return nil, 0
}

func countPassedOver(t *testing.T, c *cluster) (sum int) {
	for _, n := range c.Nodes {
		sum += int(metricValue(t, n, `orch_proxy_passed_over_total\{reason="busy",service="acts"\}`))
	}
	return sum
}

// With the original project's formula, a burst of 20 requests gives two containers and 65 give
// four. The request count survives the loss of the leader.
func TestAutoscalingFollowsRequestCount(t *testing.T) {
	runParallel(t)
	useRaceDetector(t)
	c, ctx := startCluster(t, 3, actsSpec(1, 10)+"uncounted: [/api/v1/_health]\n")
	n := c.Nodes[0]
	if _, err := n.WaitHealthy(stepContext(t, ctx, 60*time.Second), 1); err != nil {
		t.Fatal(err)
	}
	waitUntilServing(t, c)
	var load testcluster.Load
	load.Burst(ctx, c.Nodes, "/api/v1/categories", 20)
	rows, err := n.WaitHealthy(stepContext(t, ctx, 20*time.Second), 2)
	if err != nil {
		t.Fatal(err)
	}
	if rows[0].Port != 8000 || rows[1].Port != 8001 {
		t.Errorf("ports %d and %d, want 8000 and 8001", rows[0].Port, rows[1].Port)
	}
	leader, err := c.Leader(stepContext(t, ctx, 10*time.Second))
	if err != nil {
		t.Fatal(err)
	}
	leader.Kill()
	var alive []*testcluster.Node
	for _, m := range c.Nodes {
		if m != leader {
			alive = append(alive, m)
		}
	}
	load.Burst(ctx, alive, "/api/v1/categories", 45)
	err = testcluster.Poll(stepContext(t, ctx, 30*time.Second), 50*time.Millisecond, func() error {
		s, err := alive[0].Status(ctx)
		if err != nil {
			return err
		}
		if len(s.Services) != 1 || s.Services[0].RequestsInWindow != 65 || s.Services[0].Desired != 4 ||
			s.Services[0].Healthy+s.Services[0].Degraded != 4 {
			return fmt.Errorf("status %+v, want 65 requests and 4 containers", s)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if f := load.Failures(); len(f) > 0 {
		t.Errorf("%d requests failed: %v", len(f), f)
	}
}

// The service is scaled to five, one and three, and back to autoscaling, under load.
func TestManualScalingFailsNoRequest(t *testing.T) {
	runParallel(t)
	useRaceDetector(t)
	c, ctx := startCluster(t, 3, actsSpec(1, 10)+"uncounted: [/]\n")
	if _, err := c.Nodes[0].WaitHealthy(stepContext(t, ctx, 60*time.Second), 1); err != nil {
		t.Fatal(err)
	}
	waitUntilServing(t, c)
	load := startLoad(ctx, c)
	defer load.stop()
	for _, want := range []string{"5", "1", "3", "auto"} {
		if _, err := c.Nodes[2].Ctl(ctx, "scale", "acts", want); err != nil {
			t.Fatal(err)
		}
		n := 1
		if want != "auto" {
			fmt.Sscan(want, &n)
		}
		if _, err := c.Nodes[1].WaitHealthy(stepContext(t, ctx, 40*time.Second), n); err != nil {
			t.Fatalf("scale %s: %v", want, err)
		}
	}
	load.stop()
	if f := load.Failures(); len(f) > 0 {
		t.Errorf("%d of %d requests failed: %v", len(f), load.OK.Load(), f)
	}
	if load.OK.Load() < 100 {
		t.Errorf("only %d requests were sent", load.OK.Load())
	}
}

// waitUntilServing waits until every node responds on its public port.
func waitUntilServing(t *testing.T, c *cluster) {
	t.Helper()
	for _, n := range c.Nodes {
		err := testcluster.Poll(stepContext(t, t.Context(), 30*time.Second), 20*time.Millisecond, func() error {
			resp, err := c.HTTP.Get(n.URL("/"))
			if err != nil {
				return err
			}
			resp.Body.Close()
			if resp.StatusCode != 200 {
				return fmt.Errorf("%s: %s", n.ID, resp.Status)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}
