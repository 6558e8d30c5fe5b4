package e2e

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/scripts/testkit/testutil"
)

const (
	// The agent tries to add an element to the dashboard.
	crawlerAgent = `<b id="injected">ExampleBot</b> private-words`
	asCrawler    = "-A" + crawlerAgent
)

func TestCrawlerIsNamedAndDenied(t *testing.T) {
	if _, err := exec.LookPath("curl"); err != nil {
		testutil.Missing(t, "needs the package curl")
	}
	runParallel(t)
	open := statelessSpec(2, 2)
	c, ctx := startCluster(t, 3, open)
	before := c.describeContainers(2)

	for i, n := range c.Nodes {
		c.awaitCurl(n, "200")
		for j := range 10 {
			c.expectCurl(n, "200", asCrawler, "--interface", fmt.Sprintf("127.%d.%d.1", 200+i, j))
		}
	}
	c.awaitCrawlerLoad(api.ClientLoad{Requests: 30})

	c.applyActs(open + "deny: {agents: [examplebot], addresses: [127.0.0.4]}\n")
	for _, n := range c.Nodes {
		c.awaitCurl(n, "403", "--interface", "127.0.0.4")
		c.expectCurl(n, "200")
		for _, version := range curlVersions {
			c.expectCurl(n, "403", version, asCrawler)
		}
	}
	c.awaitCrawlerLoad(api.ClientLoad{Requests: 36, Refused: 6})
	if after := c.describeContainers(2); !maps.Equal(after, before) {
		t.Errorf("containers = %v, want %v as without deny", after, before)
	}

	b := startBrowser(t)
	b.load(startDashboard(t, ctx, c.Nodes[0], "ann", "read"))
	b.waitFor("document.body.dataset.state === 'live'")
	b.waitFor("location.hash = '#/services/acts'")
	b.waitForText(".client-ranking", crawlerAgent)
	b.waitForText("main", "(others)")
	b.waitFor("getComputedStyle(document.querySelector('.client-ranking')).position === 'static'")
	b.waitFor("!document.querySelector('#injected')")
	b.expectFitsPhone()
	b.expectNoErrors(false)

	for _, n := range c.Nodes {
		c.must(n.Stop(time.Minute))
		c.expectInNoFile(n.Dir, "private-words")
	}
}

// awaitCrawlerLoad waits until every node lists the crawler, with the load of all nodes.
func (c *cluster) awaitCrawlerLoad(want api.ClientLoad) {
	c.t.Helper()
	for _, n := range c.Nodes {
		c.await(n.ID+" lists the crawler", func() error {
			var report api.ClientReport
			c.must(json.Unmarshal([]byte(c.on(n).ctl("clients", "acts", "-o", "json")), &report))

			for _, agent := range report.Agents.Top {
				if agent.Name == crawlerAgent && agent.Requests == want.Requests && agent.Refused == want.Refused {
					return nil
				}
			}
			return fmt.Errorf("agents = %+v, want the crawler with %+v", report.Agents, want)
		})
	}
}

func (c *cluster) expectInNoFile(dir, text string) {
	c.must(filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}

		content, err := os.ReadFile(path)
		if strings.Contains(string(content), text) {
			c.t.Errorf("%s contains %q", path, text)
		}
		return err
	}))
}
