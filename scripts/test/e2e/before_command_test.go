package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
)

// TestBeforeIsStoppedGracefully follows a hanging before command through the logs of both nodes,
// while it is superseded and when it times out.
func TestBeforeIsStoppedGracefully(t *testing.T) {
	runParallel(t)
	spec := "name: shop\nimage: " + testdataImage(t, "migrate") + "\ncontainer_port: 8000\ngrace: 2m\nrollout: {steady: 1s, healthy_within: 5m}\n"
	c, ctx := startCluster(t, 2, "")
	logsShow := func(want string) {
		t.Helper()
		for _, n := range c.Nodes {
			if err := testcluster.Poll(stepContext(t, ctx, 2*time.Minute), 200*time.Millisecond, func() error {
				out, err := n.Ctl(ctx, "logs", "shop")
				if err == nil && strings.Count(out, "shop/before | "+want) != 1 {
					err = fmt.Errorf("logs = %q, want %q once", out, want)
				}
				return err
			}); err != nil {
				t.Fatalf("through %s: %v", n.ID, err)
			}
		}
	}
	c.applyFile("shop", spec)
	waitForRevision(t, stepContext(t, ctx, 3*time.Minute), c.Nodes[0], "shop", 1, "good")

	c.applyFile("shop", spec+"before: [/migrate, first]\n")
	logsShow("first began")
	if _, err := c.Nodes[0].Ctl(ctx, "scale", "shop", "2"); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Nodes[0].WaitHealthy(stepContext(t, ctx, 2*time.Minute), 2); err != nil {
		t.Fatalf("scaling while the command runs: %v", err)
	}

	spec += "before: [/migrate, second]\n"
	c.applyFile("shop", spec)
	logsShow("second began")
	c.applyFile("shop", spec+"before_timeout: 1s\n")
	revisions := waitForRevision(t, stepContext(t, ctx, 3*time.Minute), c.Nodes[0], "shop", 5, "good")
	if r := revisions[1]; r.Outcome != "failed" || !strings.Contains(r.Reason, "before_timeout (1s)") {
		t.Errorf("revision 4 = %+v, want it to have failed with a timeout", r)
	}
	logsShow("second cleaned up")
}
