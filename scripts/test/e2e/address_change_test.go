package e2e

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
)

// A machine reboots with a different IP address. Its node rejoins as a voter and its containers
// serve at the new address, without operator action. Then a new node takes the old address.
func TestNodeRestartsWithNewAddress(t *testing.T) {
	runParallel(t)
	c, ctx := startCluster(t, 3, actsSpec(3, 3))
	if _, err := c.Nodes[0].WaitHealthy(stepContext(t, ctx, 60*time.Second), 3); err != nil {
		t.Fatal(err)
	}
	n, old := c.Nodes[2], c.Nodes[2].IP
	n.Kill()
	n.IP = strings.TrimSuffix(old, ".3") + ".33"
	if err := n.Start(ctx); err != nil {
		t.Fatal(err)
	}
	err := testcluster.Poll(stepContext(t, ctx, 40*time.Second), 100*time.Millisecond, func() error {
		out, err := c.Nodes[0].Ctl(ctx, "nodes", "-o", "json")
		if err != nil {
			return err
		}
		var nodes []struct{ ID, Addr, Role, Status string }
		if err := json.Unmarshal([]byte(out), &nodes); err != nil {
			return err
		}
		for _, x := range nodes {
			if x.ID == n.ID && x.Addr == n.IP && x.Status == "alive" && (x.Role == "voter" || x.Role == "leader") {
				return nil
			}
		}
		return fmt.Errorf("%s has not moved to %s: %s", n.ID, n.IP, out)
	})
	if err != nil {
		t.Fatal(err)
	}
	rows, err := c.Nodes[0].WaitHealthy(stepContext(t, ctx, 60*time.Second), 3)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range rows {
		if strings.HasPrefix(r.Addr, old+":") {
			t.Errorf("a row is still at the old address: %+v", r)
		}
	}
	fresh := testcluster.AddNode(c.Cluster, "n9", old)
	if err := fresh.Start(ctx); err != nil {
		t.Fatal(err)
	}
	if out, err := fresh.Join(ctx, c.Nodes[0]); err != nil {
		t.Fatalf("a new node at an old address: %v: %s", err, out)
	}
}
