package e2e

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/scripts/testkit/testcluster"
)

const queryToken = "kq7Zp2Xw9RtV4mNc8LbY"

// A healthy service that responds with 500 is failing. Its statistics and requests outlive a restart of every node,
// and go with its project.
func TestFailedRequestsAreKept(t *testing.T) {
	runParallel(t)
	c := newVolumeCluster(t, 2, testdataImage(t, "status"))
	path, err := c.WriteSpec("web", fmt.Sprintf(`{name: web, image: %s, env: {STATUS: 500}, hosts: [shop.test],
  health: {path: /health, failures: 10}, scale: {max: 1}, rollout: {steady: 1s, healthy_within: 5m}}`, c.image))
	c.must(err)
	c.ctl("apply", "-p", "shop", "-f", path, "--yes", "--wait", "1m")

	const perNode, sent = 60, 120 // more than a node keeps singly
	for _, n := range c.Nodes {
		_, err := n.WaitHealthy(stepContext(t, c.ctx, time.Minute), 1)
		c.must(err)
		c.await(n.ID+" serves the shop", func() error { return c.getFromShop(n, "/health", http.StatusOK) })
	}
	for _, n := range c.Nodes {
		for i := range perNode {
			target := fmt.Sprintf("/orders/%d?token=%s", 1000+i, queryToken)
			c.must(c.getFromShop(n, target, http.StatusInternalServerError))
		}
	}
	awaitJSON(c, "status", "web is failing", func(s api.Status) bool {
		return len(s.Services) == 1 && s.Services[0].Failing != nil && s.Services[0].Healthy == 1
	})
	var exit *exec.ExitError
	if out, err := c.via.Ctl(c.ctx, "status", "--check"); !errors.As(err, &exit) || exit.ExitCode() != 1 {
		t.Errorf("status --check = %q, %v, want exit code 1", out, err)
	}

	awaitRecords := func() {
		t.Helper()
		awaitJSON(c, "requests web -p shop --since 1h", "one group has all requests", func(r api.RequestReport) bool {
			return slices.ContainsFunc(r.Groups, func(g api.RequestGroup) bool {
				return g.Path == "/orders/:id" && g.Status == http.StatusInternalServerError && g.Count == sent
			})
		})
		awaitJSON(c, "stats web -p shop --since 1h", "the failures are counted once", func(p api.StatsPeriod) bool {
			// The first requests for /health may have failed too.
			return slices.ContainsFunc(p.Services, func(s api.ServiceStats) bool {
				return s.Traffic != nil && s.Traffic.Errors >= sent && s.Traffic.Errors < sent+perNode
			})
		})
	}
	awaitRecords()
	for _, n := range c.Nodes {
		c.must(n.Stop(time.Minute))
		checkRequestFiles(t, n)
		c.must(n.Start(c.ctx))
		c.await(n.ID+" is ready", func() error { return n.Ready(c.ctx) })
	}
	awaitRecords()

	c.await("the shop is down", func() error { _, err := c.via.Ctl(c.ctx, "down", "-p", "shop", "--yes"); return err })
	c.ctl("project", "rm", "shop", "--yes")
	c.await("the statistics and requests are deleted", func() error {
		for _, n := range c.Nodes {
			if left := append(directoriesOfWeb(n, "stats"), directoriesOfWeb(n, "requests")...); len(left) > 0 {
				return fmt.Errorf("%s has %v", n.ID, left)
			}
		}
		return nil
	})
}

// What one node refuses, another lists with the setting, and the service does not count as failing.
func TestRefusalsAreListedWithTheirReasons(t *testing.T) {
	runParallel(t)
	c := newVolumeCluster(t, 2, testdataImage(t, "status"))
	path, err := c.WriteSpec("web", fmt.Sprintf(`{name: web, image: %s, env: {STATUS: 200}, hosts: [shop.test],
  routes: [/health, /api], health: {path: /health, failures: 10}, scale: {max: 1}}`, c.image))
	c.must(err)
	c.ctl("apply", "-p", "shop", "-f", path, "--yes", "--wait", "1m")

	other := c.Nodes[1]
	c.await("the shop is served", func() error { return c.getFromShop(other, "/health", http.StatusOK) })
	c.must(c.getFromShop(other, "/api/v1/_elastic", http.StatusForbidden))
	c.must(c.getFromShop(other, "/api/"+strings.Repeat("x", 20<<10), http.StatusRequestURITooLong))
	c.must(c.getFromShop(other, "/typo", http.StatusNotFound))

	hasRefusal := func(r api.RequestReport, service, setting string) bool {
		return slices.ContainsFunc(r.Groups, func(g api.RequestGroup) bool {
			return g.Service == service && strings.Contains(g.Reason, setting)
		})
	}
	awaitJSON(c, "requests -p shop", "the project has its refusal", func(r api.RequestReport) bool {
		return hasRefusal(r, "web", "expose_internal") && !hasRefusal(r, api.NoService, "")
	})
	awaitJSON(c, "requests --project=", "the cluster has all refusals", func(r api.RequestReport) bool {
		// The node may have refused the long request before it had read its Host.
		isTooLong := hasRefusal(r, "web", "--max-target") || hasRefusal(r, api.NoService, "--max-target")
		return isTooLong && hasRefusal(r, api.NoService, "routes")
	})
	awaitJSON(c, "requests --project= no_service", "they can be named", func(r api.RequestReport) bool {
		return hasRefusal(r, api.NoService, "routes") && !hasRefusal(r, "web", "")
	})
	c.ctl("status", "--check", "--requests")
}

func (c *cluster) getFromShop(n *testcluster.Node, path string, want int) error {
	req, err := http.NewRequestWithContext(c.ctx, http.MethodGet, n.URL(path), nil)
	if err != nil {
		return err
	}
	req.Host = "shop.test"
	resp, err := c.HTTP.Do(req)
	if err != nil {
		return err
	}
	resp.Body.Close()
	if resp.StatusCode != want {
		return fmt.Errorf("GET %s through %s = %s, want %d", path, n.ID, resp.Status, want)
	}
	return nil
}

// awaitJSON repeats a command until its output matches.
func awaitJSON[T any](c *cluster, command, what string, matches func(T) bool) {
	c.t.Helper()
	c.await(what, func() error {
		out, err := c.via.Ctl(c.ctx, strings.Fields(command+" -o json")...)
		var value T
		object := strings.NewReader(out[max(0, strings.Index(out, "{")):]) // warnings may surround it
		if err == nil && (json.NewDecoder(object).Decode(&value) != nil || !matches(value)) {
			err = fmt.Errorf("orchctl %s = %s", command, out)
		}
		return err
	})
}

func directoriesOfWeb(n *testcluster.Node, kind string) []string {
	found, _ := filepath.Glob(filepath.Join(n.Dir, "data", kind, "web*")) // the pattern is valid
	return found
}

// checkRequestFiles reads what a stopped node has stored.
func checkRequestFiles(t *testing.T, n *testcluster.Node) {
	t.Helper()
	for _, kind := range []string{"stats", "requests"} {
		if len(directoriesOfWeb(n, kind)) == 0 {
			t.Fatalf("%s has no directory of web in %s", n.ID, kind)
		}
	}
	var stored string
	dir := filepath.Join(n.Dir, "data", "requests")
	err := filepath.WalkDir(dir, func(name string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		content, err := os.ReadFile(name)
		if unzipped, notGzip := gzip.NewReader(bytes.NewReader(content)); notGzip == nil {
			content, err = io.ReadAll(unzipped)
		}
		stored += string(content)
		return err
	})
	if err != nil || !strings.Contains(stored, "/orders/:id") ||
		strings.Contains(stored, queryToken) || strings.Contains(stored, "/orders/1") {
		t.Errorf("%s has stored %.2000q (%v), want the path without its ID and its query", n.ID, stored, err)
	}
}
