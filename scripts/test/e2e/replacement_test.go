package e2e

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
)

// A container that is killed, removed, paused or stopped from outside is replaced by a new one on
// the same port.
func TestExternallyStoppedContainerIsReplaced(t *testing.T) {
	runParallel(t)
	useRaceDetector(t)
	c, ctx := startCluster(t, 1, actsSpec(2, 10)+"health: {silence: 2s}\n")
	n := c.Nodes[0]
	rows, err := n.WaitHealthy(stepContext(t, ctx, 30*time.Second), 2)
	if err != nil {
		t.Fatal(err)
	}
	for _, fault := range [][]string{{"kill"}, {"rm", "-f"}, {"pause"}, {"stop", "-t", "1"}} {
		t.Run(fault[0], func(t *testing.T) {
			old := containerIDs(t, ctx, rows[1:])[0]
			if _, err := testcluster.Docker(ctx, append(fault, old)...); err != nil {
				t.Fatal(err)
			}
			rows[1] = waitForReplacement(t, ctx, n, rows[1])
			if id := containerIDs(t, ctx, rows[1:])[0]; id == old {
				t.Errorf("container %s was restarted, want a new one", id)
			}
			if fault[0] == "kill" {
				waitForCrashLog(t, ctx, n, rows[1])
			}
		})
	}
	if now, err := n.WaitHealthy(stepContext(t, ctx, 10*time.Second), 2); err != nil || now[0].Generation != rows[0].Generation {
		t.Errorf("the other row changed: %+v, %v", now, err)
	}
}

// waitForCrashLog waits for the logs of the killed container that row has replaced. They are saved
// when it is removed, which may be after the new one serves.
func waitForCrashLog(t *testing.T, ctx context.Context, n *testcluster.Node, row testcluster.Row) {
	t.Helper()
	// If a health check fails before a slow engine reports the exit, the leader's reason takes the
	// place of the exit code. How the check fails depends on when it meets the dying process.
	reasons := []string{"exit code 137", "possibly out of memory (its own limit, or the whole node)"}
	events, err := n.Events(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range events {
		if _, reason, ok := strings.Cut(e.Reason, ": "); ok && e.Kind == "relaunched" && e.Number == row.Number {
			reasons = append(reasons, reason)
		}
	}
	if err := testcluster.Poll(stepContext(t, ctx, 30*time.Second), 200*time.Millisecond, func() error {
		out, err := n.Ctl(ctx, "logs", row.Service, "--previous")
		if err != nil {
			return err
		}
		hasReason := slices.ContainsFunc(reasons, func(reason string) bool { return strings.Contains(out, ": "+reason+")") })
		if !hasReason || !strings.Contains(out, fmt.Sprintf("%s/%d | ", row.Service, row.Number)) {
			return fmt.Errorf("logs --previous = %q, want the container's output and one of the reasons %q", out, reasons)
		}
		return nil
	}); err != nil {
		t.Error(err)
	}
}

// A container that exits at every start is restarted with growing delays, shows the reason in ps,
// and affects no other service.
func TestCrashLoopBacksOff(t *testing.T) {
	runParallelIdle(t)
	c, ctx := startCluster(t, 1, actsSpec(1, 10))
	n := c.Nodes[0]
	if _, err := n.WaitHealthy(stepContext(t, ctx, 30*time.Second), 1); err != nil {
		t.Fatal(err)
	}
	c.on(n).applyFile("dying", `name: dying
image: IMAGE
command: ["--no-such-flag"]
routes: ["/dying"]
`)
	row := waitForRow(t, n, stepContext(t, ctx, 40*time.Second), "dying", func(r testcluster.Row) error {
		if r.Generation < 3 || !strings.Contains(r.Reason, "exit") {
			return fmt.Errorf("row = %+v, want generation 3 and an exit reason", r)
		}
		return nil
	})
	t.Logf("row: %+v", row)
	if rows, err := n.PS(ctx); err != nil || !rows[0].Status || rows[0].Generation != 1 {
		t.Errorf("acts was affected: %+v, %v", rows, err)
	}
	events, err := n.Events(ctx)
	if err != nil {
		t.Fatal(err)
	}
	waits := 0
	for _, e := range events {
		if e.Kind == "back-off" && e.Service == "dying" {
			waits++
		}
	}
	if waits == 0 {
		t.Errorf("no back-off among %d events", len(events))
	}
}

// A container whose image is missing waits, and its reason names the image.
func TestMissingImageIsReported(t *testing.T) {
	runParallel(t)
	c, ctx := startCluster(t, 1, "name: ghost\nimage: ghost:never-built\n")
	row := waitForRow(t, c.Nodes[0], stepContext(t, ctx, 30*time.Second), "ghost", func(r testcluster.Row) error {
		if !strings.Contains(r.Reason, "ghost:never-built") {
			return fmt.Errorf("row = %+v, want the image in its reason", r)
		}
		return nil
	})
	if row.Status {
		t.Errorf("healthy without an image: %+v", row)
	}
}

// If another process listens on a port, the next port is used and an event reports it.
func TestOccupiedPortIsSkipped(t *testing.T) {
	runParallel(t)
	c, ctx := startCluster(t, 1, "")
	n := c.Nodes[0]
	l, err := net.Listen("tcp", net.JoinHostPort(n.IP, "8000"))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	c.on(n).applyFile("acts", actsSpec(1, 10))
	rows, err := n.WaitHealthy(stepContext(t, ctx, 30*time.Second), 1)
	if err != nil {
		t.Fatal(err)
	}
	if rows[0].Port != 8001 {
		t.Errorf("port %d, want 8001", rows[0].Port)
	}
	events, err := n.Events(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range events {
		if e.Kind == "port-taken" && strings.Contains(e.Reason, "8000") {
			return
		}
	}
	t.Errorf("no event reports that port 8000 is taken: %+v", events)
}
