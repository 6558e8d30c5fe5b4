package e2e

import (
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
)

// A user who has run init on both machines gets one cluster by following the messages, without restarting orchd.
func TestInitOnBothNodesThenLeaveAndJoin(t *testing.T) {
	runParallel(t)
	first, ctx := startCluster(t, 1, "")
	second, _ := startClusterWith(t, 1, "", func(n *testcluster.Node) { n.ID = "second" })
	member, joiner := first.Nodes[0], second.Nodes[0]

	if out, err := joiner.Join(ctx, member); err == nil || !strings.Contains(out, "'orchctl leave'") {
		t.Fatalf("join on a member = %v, want the advice to leave: %s", err, out)
	}

	second.apply(statelessSpec(1, 1))
	second.expectRejected("services: acts", "leave")
	second.ctl("service", "rm", "acts")
	second.awaitSuccess("has left its cluster", "leave")
	second.expectRejected("not in a cluster", "ps")

	if out, err := joiner.Join(ctx, member); err != nil {
		t.Fatalf("join after the leave: %v: %s", err, out)
	}

	first.apply(statelessSpec(2, 2))
	rows, err := joiner.WaitHealthy(stepContext(t, ctx, 30*time.Second), 2)
	if err != nil || rows[0].Node == rows[1].Node {
		t.Fatalf("containers = %+v, %v; want one on each node", rows, err)
	}

	var load testcluster.Load
	load.Burst(ctx, []*testcluster.Node{joiner}, "/api/v1/categories", 10)
	if failures := load.Failures(); len(failures) > 0 {
		t.Errorf("requests through the node that joined: %v", failures)
	}
}
