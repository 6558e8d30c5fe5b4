package e2e

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
)

// siteSpec returns a spec of acts under another name.
func siteSpec(name string, lines ...string) string {
	return strings.Replace(statelessSpec(1, 1), "name: acts", "name: "+name, 1) + strings.Join(lines, "\n") + "\n"
}

// getWithHost sends a GET with a Host header through a node. It returns the container that
// responded, or else the status and body.
func getWithHost(c *cluster, ctx context.Context, n *testcluster.Node, host, path string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, n.URL(path), nil)
	if err != nil {
		return "", err
	}
	req.Host = host
	resp, err := c.HTTP.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, 1000))
	if container := resp.Header.Get("X-Orch-Container"); container != "" && resp.StatusCode < 300 {
		return container, err
	}
	return fmt.Sprintf("%d %s", resp.StatusCode, body), err
}

// Every node, including a restarted one, routes each host name to its service. A host name belongs
// to one service until that service releases it.
func TestHostBasedRouting(t *testing.T) {
	runParallel(t)
	c, ctx := startCluster(t, 3, siteSpec("shop", `hosts: [Shop.Example., "*.shop.example"]`))
	c.on(c.Nodes[1]).applyFile("blog", siteSpec("blog", "hosts: [bücher.example]"))
	c.on(c.Nodes[2]).applyFile("cart", siteSpec("cart", "hosts: [shop.example]", "routes: [/api/v1/categories]"))
	if _, err := c.Nodes[0].WaitHealthy(stepContext(t, ctx, 60*time.Second), 3); err != nil {
		t.Fatal(err)
	}
	type route struct{ host, path, want string }
	expectRoutes := func(through []*testcluster.Node, routes ...route) {
		t.Helper()
		err := testcluster.Poll(stepContext(t, ctx, 10*time.Second), 20*time.Millisecond, func() error { // the table takes a moment to reach every node
			for _, n := range through {
				for _, v := range routes {
					if got, err := getWithHost(c, ctx, n, v.host, v.path); err != nil || !strings.HasPrefix(got, v.want) {
						return fmt.Errorf("%s at %s through %s: %q, %v; want %s", v.path, v.host, n.ID, got, err, v.want)
					}
				}
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	const noService = `404 {"error":{"code":404,"message":"no service is configured for this host name`
	sites := []route{
		{"shop.example", "/", "shop/1"}, {"SHOP.example.:80", "/", "shop/1"}, {"www.shop.example", "/api/v1/categories", "shop/1"},
		{"shop.example", "/api/v1/categories", "cart/1"}, {"xn--bcher-kva.example", "/", "blog/1"},
		{"other.example", "/", noService}, {"other.example", "/-/alive", "200"}, {"shop.example", "/-/alive", "200"},
	}
	expectRoutes(c.Nodes, sites...)

	second, err := c.WriteSpec("second", siteSpec("second", "hosts: [new.example, shop.example]"))
	if err != nil {
		t.Fatal(err)
	}
	c.on(c.Nodes[1]).expectRejected("shop.example/ belongs to service shop; give second its own routes or hosts", "apply", "--yes", "-f", second)
	c.on(c.Nodes[1]).applyFile("shop", siteSpec("shop", "hosts: [www.shop.example]"))
	c.on(c.Nodes[2]).applyFile("second", siteSpec("second", "hosts: [new.example, shop.example]"))
	if _, err := c.Nodes[0].WaitHealthy(stepContext(t, ctx, 60*time.Second), 4); err != nil {
		t.Fatal(err)
	}
	moved := []route{{"shop.example", "/", "second/1"}, {"shop.example", "/api/v1/categories", "cart/1"},
		{"www.shop.example", "/", "shop/1"}, {"a.shop.example", "/", noService}}
	expectRoutes(c.Nodes, moved...)

	// The rollback restores the old hosts, except the one that another service has taken.
	if _, err := c.Nodes[0].Ctl(ctx, "rollback", "shop", "--to", "1", "--wait", "0"); err != nil {
		t.Fatal(err)
	}
	moved[3].want = "shop/1"
	expectRoutes(c.Nodes, moved...)
	if out, err := c.Nodes[1].Ctl(ctx, "events"); err != nil || !strings.Contains(out, "; serves *.shop.example") {
		t.Errorf("%v; no event lists the hosts of shop:\n%s", err, out)
	}

	restarted := c.Nodes[2]
	if err := restarted.Stop(20 * time.Second); err != nil {
		t.Fatal(err)
	}
	if err := restarted.Start(ctx); err != nil {
		t.Fatal(err)
	}
	if err := testcluster.Poll(stepContext(t, ctx, 60*time.Second), 50*time.Millisecond, func() error { return restarted.Ready(ctx) }); err != nil {
		t.Fatal(err)
	}
	expectRoutes([]*testcluster.Node{restarted}, moved...)
}
