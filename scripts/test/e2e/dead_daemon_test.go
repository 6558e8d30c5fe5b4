package e2e

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
)

// TestRequestsAvoidADeadDaemon checks that a container whose orchd is dead gets no requests and is
// shown as degraded, and that the same container serves again when orchd is back.
func TestRequestsAvoidADeadDaemon(t *testing.T) {
	runParallel(t)
	useRaceDetector(t)
	c, ctx := startCluster(t, 3, strings.Replace(statelessSpec(3, 3), "max: 3}", "max: 3, per_node: 1}", 1))
	via, victim := c.Nodes[0], c.Nodes[2]
	before, err := via.WaitHealthy(stepContext(t, ctx, time.Minute), 3)
	if err != nil {
		t.Fatal(err)
	}
	waitUntilServing(t, c)
	// await waits until status contains a text and requests reach the given number of containers.
	await := func(status string, containers int) {
		t.Helper()
		err := testcluster.Poll(stepContext(t, ctx, time.Minute), 100*time.Millisecond, func() error {
			if out, _ := via.Ctl(ctx, "status", "-o", "wide"); !strings.Contains(out, status) {
				return errors.New(out)
			}
			var load testcluster.Load
			load.Burst(ctx, []*testcluster.Node{via}, "/api/v1/categories", 30)
			if failed := load.Failures(); len(failed) > 0 {
				t.Fatalf("%d requests failed: %v", len(failed), failed[0])
			}
			if len(load.Shares()) != containers {
				return errors.New("the requests reached a different number of containers")
			}
			return nil
		})
		if err != nil {
			t.Fatalf("want %q in status and requests on %d containers: %v", status, containers, err)
		}
	}
	await("3 of 3 voters", 3)

	victim.Kill()
	await("2 (+1 degraded)", 2)
	if out, _ := via.Ctl(ctx, "ps"); !strings.Contains(out, " degraded ") || !strings.Contains(out, "orchd on "+victim.ID+" is down") {
		t.Errorf("ps does not show the container of %s as degraded:\n%s", victim.ID, out)
	}

	if err := victim.Start(ctx); err != nil {
		t.Fatal(err)
	}
	await("3 of 3 voters", 3)
	after, err := via.WaitHealthy(stepContext(t, ctx, time.Minute), 3)
	if err != nil || !slices.EqualFunc(before, after, func(a, b testcluster.Row) bool { return a.Node == b.Node && a.Generation == b.Generation }) {
		t.Errorf("containers = %+v, %v; want %+v", after, err, before)
	}

	// The other nodes are at per_node, so this leave cannot finish.
	if out, err := victim.Ctl(ctx, "leave"); err != nil || !strings.Contains(out, "cannot finish yet: acts cannot move") {
		t.Errorf("leave: %v, want a warning\n%s", err, out)
	}
	await("is at scale.per_node (1)", 3)

	// The nodes have reported their memory, and none has a tebibyte.
	huge, err := c.WriteSpec("huge", "name: huge\nimage: "+binaries.Image+"\nhosts: [huge.test]\nresources: {memory_mib: 1048576}\n")
	if err != nil {
		t.Fatal(err)
	}
	if out, err := via.Ctl(ctx, "apply", "--dry-run", "-f", huge); err != nil || !strings.Contains(out, "the largest node that can run it") {
		t.Errorf("apply --dry-run: %v, want a warning about memory\n%s", err, out)
	}
}
