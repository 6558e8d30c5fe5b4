package e2e

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

const actsDomain = "acts.example.com"

// waitForDNS waits until the domain resolves to exactly these nodes.
func waitForDNS(t *testing.T, ctx context.Context, d *testutil.DNS, what string, nodes ...*testcluster.Node) {
	t.Helper()
	var want []string
	for _, n := range nodes {
		want = append(want, n.IP)
	}
	began := time.Now()
	err := testcluster.Poll(stepContext(t, ctx, 30*time.Second), 20*time.Millisecond, func() error {
		now, err := d.Resolver().LookupHost(ctx, actsDomain)
		slices.Sort(now)
		if err != nil || !slices.Equal(now, want) {
			return fmt.Errorf("%s resolves to %q, want %q: %v", actsDomain, now, want, err)
		}
		return nil
	})
	if err != nil {
		t.Fatalf("%s: %v", what, err)
	}
	t.Logf("%s: DNS was updated after %s", what, time.Since(began).Round(10*time.Millisecond))
}

// On a real DNS server, the domain resolves to the nodes that accept requests as nodes are lost,
// drained and restarted. Every node reports failed updates.
func TestDNSFailover(t *testing.T) {
	runParallelIdle(t)
	useRaceDetector(t)
	d := testutil.NewDNS(t)
	c, ctx := startCluster(t, 3, "", "--dns-name="+actsDomain, "--dns-server="+d.Addr, "--dns-key="+d.Key)
	waitForDNS(t, ctx, d, "a new cluster", c.Nodes...)

	others := func(except *testcluster.Node) []*testcluster.Node {
		return slices.DeleteFunc(slices.Clone(c.Nodes), func(n *testcluster.Node) bool { return n == except })
	}
	leader, err := c.Leader(ctx)
	if err != nil {
		t.Fatal(err)
	}
	lost := others(leader)[0]
	lost.Kill()
	waitForDNS(t, ctx, d, "a node is lost", others(lost)...)
	if err := lost.Start(ctx); err != nil {
		t.Fatal(err)
	}
	waitForDNS(t, ctx, d, "the node is back", c.Nodes...)

	leader.Kill()
	waitForDNS(t, ctx, d, "the leader is lost", others(leader)...)
	d.Stop()
	if err := leader.Start(ctx); err != nil {
		t.Fatal(err)
	}
	waitForDNSError(t, ctx, c.Nodes, "connection refused")
	d.Start()
	waitForDNS(t, ctx, d, "the DNS server and the node are back", c.Nodes...)

	if _, err := lost.Ctl(ctx, "drain", lost.ID); err != nil {
		t.Fatal(err)
	}
	waitForDNS(t, ctx, d, "a node is drained", others(lost)...)

	key, err := os.ReadFile(d.Key)
	if err == nil {
		err = os.WriteFile(d.Key, []byte(strings.Replace(string(key), `secret "`, `secret "AAAA`, 1)), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	waitForDNSError(t, ctx, c.Nodes, "the secret of key orch in "+d.Key+" does not match the server's")
}

// waitForDNSError waits until `orchctl status` reports a DNS error on every node.
func waitForDNSError(t *testing.T, ctx context.Context, nodes []*testcluster.Node, want string) {
	t.Helper()
	for _, n := range nodes {
		err := testcluster.Poll(stepContext(t, ctx, 60*time.Second), 200*time.Millisecond, func() error {
			if out, _ := n.Ctl(ctx, "status"); !strings.Contains(out, actsDomain+": ") || !strings.Contains(out, want) {
				return fmt.Errorf("status on %s does not contain %q:\n%s", n.ID, want, out)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}
