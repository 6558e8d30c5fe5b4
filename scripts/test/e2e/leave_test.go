package e2e

import (
	"errors"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
)

// A leave that would lose the quorum is rejected with an error that names the dead node, and
// succeeds once that node is removed.
func TestLeaveThatWouldLoseQuorumIsRejected(t *testing.T) {
	runParallel(t)
	c, ctx := startCluster(t, 3, "")
	lost := c.Nodes[2]
	lost.Kill()
	var leaver *testcluster.Node
	err := testcluster.Poll(stepContext(t, ctx, 30*time.Second), 50*time.Millisecond, func() error {
		leader, err := c.Leader(ctx)
		if err != nil {
			return err
		}
		leaver = c.Nodes[0]
		if leader == leaver {
			leaver = c.Nodes[1]
		}
		out, err := leaver.Ctl(ctx, "nodes")
		if err == nil && !strings.Contains(out, "dead") {
			err = errors.New(out)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	out, err := leaver.Ctl(stepContext(t, ctx, 20*time.Second), "leave")
	if err == nil || !strings.Contains(out, lost.ID+" is dead") || !strings.Contains(out, "orchctl node rm") {
		t.Errorf("leave = %v, want it rejected because %s is dead: %s", err, lost.ID, out)
	}
	if out, err := leaver.Ctl(ctx, "remove", lost.ID); err != nil {
		t.Fatal(out)
	}
	err = testcluster.Poll(stepContext(t, ctx, 30*time.Second), 100*time.Millisecond, func() error {
		_, err := leaver.Ctl(ctx, "leave")
		return err
	})
	if err != nil {
		t.Error(err)
	}
	err = testcluster.Poll(stepContext(t, ctx, 30*time.Second), 50*time.Millisecond, func() error {
		if leaver.Running() {
			return errors.New(leaver.Log(2))
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}
