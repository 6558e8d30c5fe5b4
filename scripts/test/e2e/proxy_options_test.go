package e2e

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/agent/cluster/datadir"
	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

const (
	bobsHash     = "$2y$04$Q5wj4988FOaLkavfFF0xheWhc8l64jsJ0.nZYnF9AXYeRDcum.HSS" // htpasswd -nbB -C4 bob secret
	asBob        = "-ubob:secret"
	proxyOptions = "compress: true\nsticky: true\nallow: [127.0.0.0/30]\nrate_limit: {requests: 1000}\nbasic_auth: {bob: " + bobsHash + "}\n"
)

var curlVersions = []string{"--http1.1", "--http2-prior-knowledge"}

type curlResponse struct {
	body   string
	header http.Header
}

func (r curlResponse) container() string { return r.header.Get("X-Orch-Container") }

func (c *cluster) applyActs(spec string) string {
	c.t.Helper()
	path, err := c.WriteSpec("acts", spec)
	c.must(err)
	return c.ctl("apply", "--yes", "--wait", "0", "-f", path)
}

// curl sends a request, from 127.0.0.1 unless the arguments say otherwise.
func (c *cluster) curl(n *testcluster.Node, status string, args ...string) (curlResponse, error) {
	common := []string{"-qsSi", "--noproxy", "*", "--interface", "127.0.0.1", n.URL("/")}
	out, err := exec.CommandContext(c.ctx, "curl", append(common, args...)...).CombinedOutput()
	header, body, _ := strings.Cut(string(out), "\r\n\r\n")
	lines := strings.Split(header, "\r\n")
	if err != nil || !strings.Contains(lines[0], " "+status) {
		return curlResponse{}, fmt.Errorf("curl %q through %s: %v, %s; want status %s", args, n.ID, err, lines[0], status)
	}
	r := curlResponse{body, http.Header{}}
	for _, line := range lines[1:] {
		name, value, _ := strings.Cut(line, ": ")
		r.header.Add(name, value)
	}
	return r, nil
}

func (c *cluster) expectCurl(n *testcluster.Node, status string, args ...string) curlResponse {
	c.t.Helper()
	r, err := c.curl(n, status, args...)
	c.must(err)
	return r
}

func (c *cluster) awaitCurl(n *testcluster.Node, status string, args ...string) {
	c.t.Helper()
	c.await("curl gets status "+status, func() error { _, err := c.curl(n, status, args...); return err })
}

func TestProxyOptionsThroughEveryNode(t *testing.T) {
	if _, err := exec.LookPath("curl"); err != nil {
		testutil.Missing(t, "needs the package curl")
	}
	runParallel(t)
	open := statelessSpec(2, 2) + "ports: [{public: 7311, container: 8000}]\n"
	c, ctx := startCluster(t, 3, open)
	c.waitTime = 2 * time.Minute
	c.pollInterval = 50 * time.Millisecond
	first, jar := c.Nodes[0], filepath.Join(t.TempDir(), "cookies")
	before, err := first.WaitHealthy(ctx, 2)
	c.must(err)
	page := c.expectCurl(first, "200").body

	shown := c.applyActs(open + proxyOptions)
	for _, n := range c.Nodes {
		c.awaitCurl(n, "401")
	}
	browser := []string{asBob, "-HHost: acts.example.com", "-b", jar, "-c", jar}
	pinned := c.expectCurl(first, "200", browser...).container()
	for _, n := range c.Nodes {
		for _, version := range curlVersions {
			c.expectCurl(n, "401", version, "-ubob:wrong")
			c.expectCurl(n, "403", version, asBob, "--interface", "127.0.0.4")
			for _, encoding := range []string{"gzip", "zstd"} {
				r := c.expectCurl(n, "200", append(browser, version, "--compressed", "-HAccept-Encoding: "+encoding)...)
				if r.body != page || r.header.Get("Content-Encoding") != encoding || r.container() != pinned {
					t.Errorf("%s %s: %d bytes with %v, want %d as %s from %s", n.ID, version, len(r.body), r.header, len(page), encoding, pinned)
				}
			}
		}
	}
	for _, spec := range []string{open + proxyOptions, c.ctl("get", "acts")} {
		if plan := c.applyActs(spec); !strings.Contains(plan, "nothing changes") {
			t.Errorf("applying the same spec again changed something:\n%s\n%s", spec, plan)
		}
	}
	c.checkRateLimit(open)
	out := c.ctl("rollback", "acts", "--to", "1", "--wait", "0", "-o", "json")
	if !strings.Contains(out, "changes them: allow") {
		t.Errorf("the rollback does not say that allow stays:\n%s", out)
	}
	c.awaitCurl(first, "200", "--interface", "127.0.0.2") // the rate limit is gone
	c.expectCurl(first, "403", "--interface", "127.0.0.4")
	c.ctl("rollback", "acts", "--to", "2", "--wait", "0")
	waitForRevision(t, stepContext(t, ctx, 2*time.Minute), first, "acts", 5, "good")
	after, err := first.PS(ctx)
	c.must(err)
	if !slices.EqualFunc(before, after, func(a, b testcluster.Row) bool { return a.Generation == b.Generation }) {
		t.Errorf("containers were replaced: %+v became %+v", before, after)
	}
	c.checkDrainWins(after, browser)
	c.checkHashIsSealed(shown + c.ctl("get") + c.ctl("history", "acts") + c.ctl("events"))

	testutil.WaitFor(t, "the last revision is in the saved view", func() bool {
		v, _ := (&datadir.Dir{Path: filepath.Join(first.Dir, "data")}).LoadView()
		return v != nil && len(v.Services) == 1 && v.Services[0].Newest().Number == 5
	})
	for _, n := range c.Nodes {
		n.Kill()
	}
	c.must(first.Start(ctx)) // without a quorum
	c.awaitCurl(first, "200", browser...)
	c.expectCurl(first, "401")
	c.checkPublishedPort(first)
}

// checkPublishedPort relies on a port that leads to the container port being proxied as HTTP.
func (c *cluster) checkPublishedPort(n *testcluster.Node) {
	c.awaitCurl(n, "200", "--connect-to", ":::7311", asBob)
	for _, version := range curlVersions {
		port := []string{"--connect-to", ":::7311", version}
		c.expectCurl(n, "401", port...)
		c.expectCurl(n, "403", append(port, asBob, "--interface", "127.0.0.4")...)
		if r := c.expectCurl(n, "200", append(port, asBob, "--compressed")...); r.header.Get("Content-Encoding") == "" {
			c.t.Errorf("%s on the published port: header = %v, want Content-Encoding", version, r.header)
		}
	}
}

// checkRateLimit uses another client address for each HTTP version.
func (c *cluster) checkRateLimit(spec string) {
	c.applyActs(spec + "allow: [127.0.0.0/30]\nrate_limit: {requests: 2, per: 24h}\n")
	for _, n := range c.Nodes {
		c.awaitCurl(n, "429")
		for i, version := range curlVersions {
			client := []string{version, "--interface", fmt.Sprint("127.0.0.", 2+i)}
			c.expectCurl(n, "200", client...)
			c.expectCurl(n, "200", client...)
			if r := c.expectCurl(n, "429", client...); r.header.Get("Retry-After") == "" {
				c.t.Errorf("%s %s: header = %v, want Retry-After", n.ID, version, r.header)
			}
		}
	}
}

// checkDrainWins drains the node of the browser's container. No request may fail meanwhile.
func (c *cluster) checkDrainWins(rows []testcluster.Row, browser []string) {
	pinned := c.expectCurl(c.Nodes[0], "200", browser...).container()
	i := slices.IndexFunc(rows, func(r testcluster.Row) bool { return pinned == fmt.Sprint("acts/", r.Number) })
	if i < 0 {
		c.t.Fatalf("container %q is not in %+v", pinned, rows)
	}
	c.ctl("node", "drain", rows[i].Node)
	c.await("another container gets the requests", func() error {
		if c.expectCurl(c.Nodes[0], "200", browser...).container() == pinned {
			return fmt.Errorf("%s still gets the requests", pinned)
		}
		return nil
	})
}

func (c *cluster) checkHashIsSealed(shown string) {
	if strings.Contains(shown, bobsHash) {
		c.t.Errorf("orchctl shows the hash:\n%s", shown)
	}
	c.ctl("snapshot", "save", filepath.Join(c.Dir, "saved.snap"))
	c.must(filepath.WalkDir(c.Dir, func(name string, e os.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() || filepath.Ext(name) == ".yaml" {
			return nil // the nodes are running, so files come and go
		}
		if content, _ := os.ReadFile(name); strings.Contains(string(content), bobsHash) {
			c.t.Errorf("%s contains the hash", name)
		}
		return nil
	}))
}
