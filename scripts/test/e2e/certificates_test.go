package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// tlsClient sends requests through each node in turn and trusts the given roots. It does not reuse
// connections, so each request sees the current certificate.
type tlsClient struct {
	nodes []*testcluster.Node
	next  atomic.Int64
	http  http.Client
}

func newTLSClient(nodes []*testcluster.Node, roots *x509.CertPool) *tlsClient {
	client := &tlsClient{nodes: nodes}
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		_, port, err := net.SplitHostPort(addr)
		if err != nil {
			return nil, err
		}
		switch port {
		case "80":
			port = testcluster.ProxyPort()
		case "443":
			port = tlsPort()
		}
		n := client.nodes[int(client.next.Add(1))%len(client.nodes)]
		return (&net.Dialer{}).DialContext(ctx, network, net.JoinHostPort(n.IP, port))
	}
	client.http = http.Client{Timeout: 30 * time.Second,
		Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: roots}}}
	return client
}

// get returns the container that responded and the certificate that was served.
func (tc *tlsClient) get(ctx context.Context, url string) (container string, served *x509.Certificate, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", nil, err
	}
	resp, err := tc.http.Do(req)
	if err != nil {
		return "", nil, err
	}
	defer resp.Body.Close()
	io.Copy(io.Discard, resp.Body)
	if resp.StatusCode != http.StatusOK || resp.TLS == nil {
		return "", nil, fmt.Errorf("%s: %s, over TLS: %v", url, resp.Status, resp.TLS != nil)
	}
	return resp.Header.Get("X-Orch-Container"), resp.TLS.PeerCertificates[0], nil
}

// waitForCertificate waits until every node serves a matching certificate for a URL.
func (tc *tlsClient) waitForCertificate(t *testing.T, ctx context.Context, url string, matches func(*x509.Certificate) bool) {
	t.Helper()
	for _, n := range tc.nodes {
		one := newTLSClient([]*testcluster.Node{n}, tc.http.Transport.(*http.Transport).TLSClientConfig.RootCAs)
		if err := testcluster.Poll(ctx, 50*time.Millisecond, func() error {
			_, c, err := one.get(ctx, url)
			if err == nil && !matches(c) {
				err = fmt.Errorf("%s serves a certificate issued by %s, valid until %s", n.ID, c.Issuer.CommonName, c.NotAfter)
			}
			return err
		}); err != nil {
			t.Fatalf("%s through %s: %v", url, n.ID, err)
		}
	}
}

func anyCertificate(*x509.Certificate) bool { return true }

// Once an ACME server is configured, every node serves certificates for the services' hosts, even
// if the leader dies during an order. Renewal under load fails no request. An uploaded certificate
// takes precedence and survives a restart.
func TestAutomaticHTTPS(t *testing.T) {
	runParallelIdle(t)
	var lookups atomic.Int64
	var hold sync.Mutex // blocks DNS lookups while it is held
	c, ctx := startClusterWith(t, 3, siteSpec("shop", "hosts: [shop.example]"), func(n *testcluster.Node) {
		if tlsPort() != "443" {
			n.ExtraArgs = []string{"--tls-addr=" + net.JoinHostPort(n.IP, tlsPort())}
		}
	})
	port, err := strconv.Atoi(testcluster.ProxyPort())
	if err != nil {
		t.Fatal(err)
	}
	var up atomic.Pointer[[]*testcluster.Node] // the nodes that the names resolve to
	up.Store(&c.Nodes)
	const lifetime = 90 * time.Second
	server := testutil.ACME(t, port, lifetime, func(string) []net.IP {
		hold.Lock()
		defer hold.Unlock()
		nodes := *up.Load()
		return []net.IP{net.ParseIP(nodes[int(lookups.Add(1))%len(nodes)].IP)} // any node can answer a challenge
	})
	if _, err := c.Nodes[1].Ctl(ctx, "cert", "auto", server.Directory, "--ca", server.CA, "--agree", "--mail", "ops@shop.example"); err != nil {
		t.Fatal(err)
	}
	client := newTLSClient(c.Nodes, server.Roots)
	client.waitForCertificate(t, stepContext(t, ctx, 30*time.Second), "https://shop.example/", anyCertificate)
	if container, _, err := client.get(ctx, "http://shop.example/"); err != nil || !strings.HasPrefix(container, "shop/") {
		t.Errorf("HTTP is not redirected to HTTPS: %q, %v", container, err)
	}
	_, first, err := client.get(ctx, "https://shop.example/")
	if err != nil {
		t.Fatal(err)
	}
	load, stopLoad := context.WithCancel(ctx)
	firstFailure := client.startRequests(load, "https://shop.example/")

	// The leader dies in the middle of an order.
	leader, err := c.Leader(ctx)
	if err != nil {
		t.Fatal(err)
	}
	hold.Lock()
	c.applyFile("blog", siteSpec("blog", "hosts: [blog.example]"))
	err = testcluster.Poll(stepContext(t, ctx, 20*time.Second), 20*time.Millisecond,
		func() error { return checkOrderStarted(ctx, leader, "blog.example") })
	survivors := slices.DeleteFunc(slices.Clone(c.Nodes), func(n *testcluster.Node) bool { return n == leader })
	stopLoad() // requests through a killed node would fail
	if failure := firstFailure(); failure != "" {
		t.Error(failure)
	}
	leader.Kill()
	up.Store(&survivors)
	hold.Unlock()
	if err != nil {
		t.Fatal(err)
	}
	newTLSClient(survivors, server.Roots).waitForCertificate(t, stepContext(t, ctx, 40*time.Second), "https://blog.example/",
		anyCertificate)
	if err := leader.Start(ctx); err != nil {
		t.Fatal(err)
	}
	client.waitForCertificate(t, stepContext(t, ctx, 40*time.Second), "https://blog.example/", anyCertificate)
	up.Store(&c.Nodes)

	// Renewal must not fail a request. The client uses a whole core, so it starts shortly before
	// renewal is due, which is when a third of the certificate's lifetime is left.
	if err := testcluster.Poll(ctx, 200*time.Millisecond, func() error {
		if time.Now().Before(first.NotAfter.Add(-lifetime/3 - 5*time.Second)) {
			return errors.New("renewal is not due yet")
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	load, stopLoad = context.WithCancel(ctx)
	firstFailure = client.startRequests(load, "https://shop.example/")
	client.waitForCertificate(t, stepContext(t, ctx, 90*time.Second), "https://shop.example/",
		func(c *x509.Certificate) bool { return c.NotAfter.After(first.NotAfter) })
	stopLoad()
	if failure := firstFailure(); failure != "" {
		t.Error(failure)
	}
	checkUploadedCertificateWins(t, ctx, c, server)
}

// startRequests requests a URL until ctx is done. The returned function waits for that and returns
// the first failure.
func (tc *tlsClient) startRequests(ctx context.Context, url string) (failed func() string) {
	first := make(chan string, 1)
	go func() {
		what, n := "", 0
		for ; ctx.Err() == nil; n++ {
			if _, _, err := tc.get(ctx, url); err != nil && ctx.Err() == nil && what == "" {
				what = fmt.Sprintf("visit %d: %v", n, err)
			}
		}
		if n == 0 {
			what = "no request was sent"
		}
		first <- what
	}()
	return func() string { return <-first }
}

// checkOrderStarted returns nil once a node sees that an order for a name has started.
func checkOrderStarted(ctx context.Context, n *testcluster.Node, name string) error {
	out, err := n.Ctl(ctx, "cert", "list", "-o", "json")
	if err != nil {
		return err
	}
	var list struct {
		Certificates []struct {
			Names []string  `json:"names"`
			Tried time.Time `json:"tried"`
		} `json:"certificates"`
	}
	if err := json.Unmarshal([]byte(out), &list); err != nil {
		return err
	}
	for _, c := range list.Certificates {
		if c.Names[0] == name && !c.Tried.IsZero() {
			return nil
		}
	}
	return fmt.Errorf("no order for %s yet: %s", name, out)
}

// checkUploadedCertificateWins checks that an uploaded certificate is served instead of the ACME
// one, also by a restarted node, until it is removed.
func checkUploadedCertificateWins(t *testing.T, ctx context.Context, c *cluster, server testutil.ACMEServer) {
	t.Helper()
	cert, key := testutil.Certificate(t, t.TempDir(), "shop.example")
	uploaded, err := os.ReadFile(cert)
	if err != nil {
		t.Fatal(err)
	}
	roots := server.Roots.Clone() // other goroutines may still read the original
	roots.AppendCertsFromPEM(uploaded)
	client := newTLSClient(c.Nodes, roots)
	if _, err := c.Nodes[2].Ctl(ctx, "cert", "put", cert, key); err != nil {
		t.Fatal(err)
	}
	isUploaded := func(c *x509.Certificate) bool { return c.Issuer.CommonName == "self-signed" }
	client.waitForCertificate(t, stepContext(t, ctx, 10*time.Second), "https://shop.example/", isUploaded)
	restarted := c.Nodes[0]
	if err := restarted.Stop(20 * time.Second); err != nil {
		t.Fatal(err)
	}
	if err := restarted.Start(ctx); err != nil {
		t.Fatal(err)
	}
	client.waitForCertificate(t, stepContext(t, ctx, 30*time.Second), "https://shop.example/", isUploaded)
	if _, err := c.Nodes[1].Ctl(ctx, "cert", "rm", "shop.example"); err != nil {
		t.Fatal(err)
	}
	client.waitForCertificate(t, stepContext(t, ctx, 30*time.Second), "https://shop.example/",
		func(c *x509.Certificate) bool { return !isUploaded(c) })
}

// tlsPort is 443 for root.
func tlsPort() string {
	if testcluster.ProxyPort() == "80" {
		return "443"
	}
	return "8443"
}
