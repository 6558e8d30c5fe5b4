package e2e

import (
	"crypto/x509"
	"fmt"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// cloudflareScenario is a cluster whose zone, shop.example, is on a stand-in for Cloudflare on loopback.
type cloudflareScenario struct {
	*cluster
	api *testutil.Cloudflare
}

// nodeRecords returns a node's records. The IPv6 address stands for one behind NAT, and gets no traffic.
func nodeRecords(n *testcluster.Node) []testutil.CloudflareRecord {
	return []testutil.CloudflareRecord{
		{ID: n.ID + "-4", Type: "A", Name: "shop.example", Content: n.IP, TTL: 1, Proxied: true},
		{ID: n.ID + "-6", Type: "AAAA", Name: "*.shop.example", Content: "2001:db8::" + n.ID[len(n.ID)-1:], TTL: 120},
	}
}

func startCloudflareCluster(t *testing.T) cloudflareScenario {
	var c cloudflareScenario
	c.cluster, _ = startClusterWith(t, 3, siteSpec("shop", `hosts: [shop.example, "*.shop.example"]`), func(n *testcluster.Node) {
		n.ExtraArgs = []string{"--tls-addr=" + net.JoinHostPort(n.IP, tlsPort())}
	})
	c.waitTime = 2 * time.Minute
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	c.api = &testutil.Cloudflare{Zones: map[string][]testutil.CloudflareRecord{}, NameServer: l.Addr().String(), Propagation: time.Hour}
	for _, n := range c.Nodes {
		c.api.Zones["shop.example"] = append(c.api.Zones["shop.example"], nodeRecords(n)...)
		c.on(n).ctl("dns", "address", n.ID, nodeRecords(n)[1].Content)
	}
	go dns.ActivateAndServe(l, nil, c.api)
	server := httptest.NewServer(c.api)
	t.Cleanup(server.Close)
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte("\ufeff"+testutil.CloudflareToken+"\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if out := c.on(c.Nodes[1]).ctl("dns", "login", "cloudflare", "--token-file", file, "--api-url", server.URL); strings.Count(out, "published") != 6 {
		t.Errorf("login printed\n%s\nwant six published records", out)
	}
	return c
}

// waitForZone waits until the zone has exactly that many TXT records, and the records of the nodes.
func (c cloudflareScenario) waitForZone(txt int, nodes ...*testcluster.Node) {
	c.t.Helper()
	c.await("the zone has the expected records", func() error {
		c.api.Lock()
		defer c.api.Unlock()
		rest := slices.Clone(c.api.Zones["shop.example"])
		total := len(rest)
		for _, n := range nodes {
			for _, want := range nodeRecords(n) {
				rest = slices.DeleteFunc(rest, func(r testutil.CloudflareRecord) bool {
					r.ID, r.Created = want.ID, want.Created
					return r == want
				})
			}
		}
		if total != txt+2*len(nodes) || len(rest) != txt || slices.ContainsFunc(rest, func(r testutil.CloudflareRecord) bool { return r.Type != "TXT" }) {
			return fmt.Errorf("zone = %+v, want %d nodes and %d TXT records", c.api.Zones, len(nodes), txt)
		}
		return nil
	})
}

// The leader dies during the orders for an apex and its wildcard. Its successor withdraws its
// records, gets both certificates and cleans up. Records return unchanged, and the wildcard is renewed.
func TestCloudflareFailoverAndWildcards(t *testing.T) {
	runParallelIdle(t)
	useRaceDetector(t)
	c := startCloudflareCluster(t)
	server := testutil.ACMEWithNameServer(t, 45*time.Second, c.api.NameServer)
	c.ctl("cert", "auto", server.Directory, "--ca", server.CA, "--agree")
	c.waitForZone(2, c.Nodes...)
	lost, err := c.Leader(c.ctx)
	if err != nil {
		t.Fatal(err)
	}
	lost.Kill()
	c.api.Lock()
	c.api.Propagation = 6 * time.Second // longer than orchd's fixed margin
	c.api.Unlock()
	up := slices.DeleteFunc(slices.Clone(c.Nodes), func(n *testcluster.Node) bool { return n == lost })
	client := newTLSClient(up, server.Roots)
	var first *x509.Certificate
	client.waitForCertificate(t, stepContext(t, c.ctx, 3*time.Minute), "https://any.shop.example/", func(x *x509.Certificate) bool { first = x; return true })
	client.waitForCertificate(t, stepContext(t, c.ctx, time.Minute), "https://shop.example/", anyCertificate)
	c.waitForZone(0, up...)
	t.Log(c.on(up[0]).ctl("dns", "status"))
	if _, err := up[0].Ctl(c.ctx, "dns", "logout"); err == nil || !strings.Contains(err.Error(), "--force") {
		t.Fatalf("logout with withdrawn records: %v, want a refusal", err)
	}

	if err := lost.Start(c.ctx); err != nil {
		t.Fatal(err)
	}
	c.waitForZone(0, c.Nodes...)
	c.on(up[0]).ctl("node", "drain", up[1].ID)
	c.waitForZone(0, lost, up[0])
	c.on(up[0]).ctl("node", "undrain", up[1].ID)
	client.waitForCertificate(t, stepContext(t, c.ctx, 2*time.Minute), "https://other.shop.example/", func(x *x509.Certificate) bool { return x.NotAfter.After(first.NotAfter) })
	c.waitForZone(0, c.Nodes...)

	c.api.Lock()
	c.api.BlockedUntil = time.Now().Add(time.Hour)
	c.api.Unlock()
	c.on(up[0]).ctl("dns", "address", lost.ID) // causes a pass
	c.await("the rate limit is reported", func() error {
		_, err := lost.Ctl(c.ctx, "dns", "status")
		if out, _ := lost.Ctl(c.ctx, "status"); err == nil || !strings.Contains(out, "DNS failover") {
			return fmt.Errorf("dns status: %v; status: %s; want both to report the rate limit", err, out)
		}
		return nil
	})
	c.on(lost).ctl("dns", "logout", "--force")
	if out := c.on(lost).ctl("dns", "logout"); !strings.HasPrefix(out, "nothing changed") {
		t.Errorf("a second logout printed %q, want that nothing changed", out)
	}
	c.checkTokenIsNotOnDisk()
}

func (c cloudflareScenario) checkTokenIsNotOnDisk() {
	for _, n := range c.Nodes {
		filepath.WalkDir(n.Dir, func(path string, d os.DirEntry, err error) error {
			if err == nil && d.Type().IsRegular() {
				if b, _ := os.ReadFile(path); strings.Contains(string(b), testutil.CloudflareToken) {
					c.t.Errorf("%s contains the token", path)
				}
			}
			return nil
		})
	}
}
