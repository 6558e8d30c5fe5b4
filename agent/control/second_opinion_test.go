package control

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// A container with data waits for its dead node, possibly for days, and fails a check every second.
func TestDeadNodeDoesNotFillTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		c := newFakeCluster(t, "a", "b", "c")
		c.logger = slog.New(slog.NewTextHandler(&log, nil))
		defer c.startDefaultRunners("a", "b", "c")()
		_, stop := c.startLeader("a")

		spec := crashingSpec(1)
		spec.Volumes = []appspec.Volume{{Name: "data", Target: "/data", Scope: appspec.ScopeReplica}}
		c.mustPropose(fsm.PutService{Spec: spec})
		c.mustPropose(fsm.ManualScale{Service: "acts", Count: 3})
		c.waitUntil(time.Minute, "all containers healthy", healthyRows(3))

		row := mustRow(t, c, 2)
		c.cutLeaderLink(row, false)
		c.locked(func() { c.apiDown[row.Node], c.gossip[row.Node] = true, "dead" })
		time.Sleep(10 * time.Minute)
		stop()

		if node, _ := c.View().Node(row.Node); node.Status != fsm.NodeDead || mustRow(t, c, 2).Node != row.Node {
			t.Fatalf("want acts/2 to wait for its dead node:\n%s", c.dump())
		}
		if lines := strings.Count(log.String(), "\n"); lines > 50 {
			t.Errorf("the leader logged %d lines in 10 minutes, want at most 50", lines)
		}
	})
}
