package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// startCallerCluster starts nodes for services of testdata/caller.
func startCallerCluster(t *testing.T, nodes int, configure func(*testcluster.Node)) *cluster {
	if os.Geteuid() != 0 {
		testutil.Missing(t, "service addresses and firewall rules need root")
	}
	image := testdataImage(t, "caller")
	c, _ := startClusterWith(t, nodes, "", configure)
	c.image = image
	return c
}

// applyCallers applies services, each given as the keys of a spec, and returns the output.
func (c *cluster) applyCallers(project string, services ...string) string {
	c.t.Helper()
	for i, keys := range services {
		services[i] = fmt.Sprintf("{project: '%s', image: %s, private: true, health: {path: /, failures: 10}, scale: {max: 1}, "+
			"rollout: {steady: 1s, healthy_within: 5m}, %s}\n", project, c.image, keys)
	}
	file, err := c.WriteSpec("services", strings.Join(services, "---\n"))
	c.must(err)
	return c.ctl("apply", "--yes", "--wait", "5m", "-f", file)
}

// expectCalls checks what a service's container reaches; see testdata/caller. how is exec or run.
func (c *cluster) expectCalls(how, service string, expectations ...string) {
	c.t.Helper()
	c.ctl(append([]string{how, service, "--", "/caller", "expect"}, expectations...)...)
}

// firstContainer returns the ID of a service's container.
func (c *cluster) firstContainer(service string) string {
	c.t.Helper()
	id, err := testcluster.ContainerID(c.ctx, waitForRow(c.t, c.via, c.ctx, service, func(testcluster.Row) error { return nil }))
	c.must(err)
	return id
}

// addresses returns a service's address on its node, and the bridge address of its container.
func (c *cluster) addresses(service string) (serviceAddr, bridgeAddr string) {
	c.t.Helper()
	out, err := testcluster.Docker(c.ctx, "inspect", "-f",
		`{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}} {{join .HostConfig.ExtraHosts " "}}`, c.firstContainer(service))
	c.must(err)
	fields := strings.Fields(out)
	i := slices.IndexFunc(fields, func(entry string) bool { return strings.HasPrefix(entry, service+".orch:") })
	return strings.TrimPrefix(fields[i], service+".orch:"), fields[0]
}

// forbiddenCalls returns the ways in which a service could be reached, as expectations of a refusal.
func (c *cluster) forbiddenCalls(service string) []string {
	addr, bridge := c.addresses(service)
	bridge += ":8000"
	version, err := testcluster.Docker(c.ctx, "version", "-f", "{{.Server.Version}}")
	c.must(err)
	if major, _ := strconv.Atoi(strings.Split(version, ".")[0]); major >= 28 { // its raw table drops the SYN
		bridge += "=dropped"
	}
	return []string{service + ":8000", service + ".orch:8000", addr + ":8000", addr + ":80", addr + ":9000", bridge}
}

// waitForCall waits until `orchctl calls` has a call that matches.
func (c *cluster) waitForCall(caller, callee string, matches func(api.Call) bool) {
	c.t.Helper()
	c.must(testcluster.Poll(stepContext(c.t, c.ctx, 30*time.Second), 100*time.Millisecond, func() error {
		var all api.Calls
		out := c.ctl("calls", "-o", "json")
		c.must(json.Unmarshal([]byte(out), &all))
		if !slices.ContainsFunc(all.Calls, func(call api.Call) bool { return call.Caller == caller && call.Callee == callee && matches(call) }) {
			return fmt.Errorf("the expected call from %s to %s is missing:\n%s", caller, callee, out)
		}
		return nil
	}))
}

// One node has all the containers, so that each could reach the others' addresses.
func TestStagingCannotCallProduction(t *testing.T) {
	runParallel(t)
	c := startCallerCluster(t, 1, func(*testcluster.Node) {})
	const db = "name: db, command: [serve, shop], aliases: [shop_db]"
	c.openProjects("shop")
	c.applyCallers("shop", db, "name: cache, command: [serve, shop]")
	c.ctl("project", "create", "staging")
	c.applyCallers("staging", "name: db, hostname: db, command: [serve, staging]",
		"name: web, hostname: box, command: [serve, staging], before: [/caller, expect, 'db:8000=staging', 'cache:8000']")

	own := []string{"db:8000=staging", "db.orch:80=staging", "staging-db:9000=staging", "shop_db:8000"}
	for _, how := range []string{"exec", "run"} {
		c.expectCalls(how, "staging-web", slices.Concat(own, c.forbiddenCalls("cache"))...)
		c.expectCalls(how, "cache", append(c.forbiddenCalls("staging-db"), "db:8000=shop")...)
	}
	c.expectCalls("exec", "staging-db", "box:8000") // Docker's own DNS server would resolve a host name
	c.waitForCall("staging-web", "staging-db", func(call api.Call) bool { return !call.Last.IsZero() && call.Allow == "" })
	c.waitForCall("staging-web", "cache", func(call api.Call) bool { return call.Last.IsZero() && call.Allow == "shared_with: [staging]" })
	c.waitForCall("cache", "staging-db", func(call api.Call) bool { return !call.LastRefused.IsZero() })

	cache, web := c.firstContainer("cache"), c.firstContainer("staging-web")
	c.applyCallers("shop", "name: cache, command: [serve, shop], shared_with: [staging]")
	c.applyCallers("staging", "name: db, hostname: db, command: [serve, staging], shared_with: [shop]")
	c.expectCalls("exec", "staging-web", "cache:8000=shop", "cache:9000=shop", "db:8000=staging")
	c.expectCalls("run", "cache", "staging-db:8000=staging", "staging-web:8000")

	held := make(chan error, 1)
	go func() {
		_, err := c.via.Ctl(c.ctx, "exec", "staging-web", "--", "/caller", "hold", "cache:8000")
		held <- err
	}()
	c.waitForCall("staging-web", "cache", func(call api.Call) bool { return call.Open > 0 })
	c.applyCallers("shop", "name: cache, command: [serve, shop]")
	c.must(<-held)

	c.must(c.via.Stop(time.Minute))
	c.must(c.via.Start(c.ctx))
	c.awaitSuccess("", "exec", "staging-web", "--", "/caller", "expect", "db:8000=staging")
	c.expectCalls("exec", "staging-web", c.forbiddenCalls("cache")...)
	if c.firstContainer("cache") != cache || c.firstContainer("staging-web") != web {
		t.Error("shared_with or a restart of orchd has replaced a container")
	}

	c.must(c.via.Stop(time.Minute)) // without firewall rules, only the proxy refuses an address
	c.via.ExtraArgs = []string{"--firewall=off"}
	c.must(c.via.Start(c.ctx))
	c.awaitSuccess("host ports 8000-8999", "status")
	cacheAddr, _ := c.addresses("cache")
	c.awaitSuccess("", "exec", "staging-web", "--", "/caller", "expect", "db:8000=staging", "cache:8000")
	c.awaitSuccess("", "exec", "staging-web", "--", "/caller", "reset", cacheAddr+":8000")
}

// No call between the projects of the third release fails in rolling upgrades to 1.0.0 and then to this code, and
// isolating one names the calls that it would cut.
func TestUpgradeKeepsCallsBetweenProjects(t *testing.T) {
	useThirdRelease, firstNumbered := useRelease(t, thirdRelease), buildRelease(t, lastRelease)
	runParallelIdle(t)
	c := startCallerCluster(t, 2, func(n *testcluster.Node) {
		useFakeSystemd(t, n)
		useThirdRelease(n)
	})
	c.applyCallers("shop", "name: db, command: [serve, shop]", "name: web, command: [serve, shop, 'db:8000']")
	c.applyCallers("blog", "name: posts, command: [serve, blog, 'db:8000']")
	c.expectCalls("exec", "posts", "db:8000=shop")
	noCallFailed := func(services ...string) {
		t.Helper()
		for _, service := range services {
			if failures := c.ctl("exec", service, "--", "/caller", "failures"); strings.TrimSpace(failures) != "" {
				t.Errorf("calls of %s have failed:\n%s", service, failures)
			}
		}
	}
	posts := c.firstContainer("posts")

	for _, orchd := range []string{firstNumbered, ""} {
		for _, n := range c.Nodes {
			n.Binary, n.Orchctl = orchd, ""
			c.must(n.Reload())
			c.must(n.WaitForPredecessors(stepContext(t, c.ctx, time.Minute)))
		}
	}
	c.expectRejected("state level 18", "project", "isolate", "shop")
	c.awaitSuccess("upgrade finished", "upgrade", "--finish")
	c.expectEqualStates()
	c.waitForCall("posts", "db", func(api.Call) bool { return true })
	noCallFailed("posts", "web")
	plan := c.ctl("project", "isolate", "shop", "--dry-run")
	if !strings.Contains(plan, "shared_with: [blog]") || strings.Count(plan, "shared_with") != 1 {
		t.Errorf("the plan should cut only the call from posts to db:\n%s", plan)
	}

	c.applyCallers("shop", "name: db, command: [serve, shop], shared_with: [blog]")
	c.expectOutput("No known call would be cut", "project", "isolate", "shop", "--yes")
	for _, service := range []string{"db", "web"} {
		networks, err := testcluster.Docker(c.ctx, "inspect", "-f", "{{json .NetworkSettings.Networks}}", c.firstContainer(service))
		if err != nil || !strings.HasPrefix(networks, `{"orch-shop-`) {
			t.Errorf("networks of %s = %s, %v; want that of its project", service, networks, err)
		}
	}
	c.expectCalls("exec", "web", "db:8000=shop", "posts:8000")
	c.expectCalls("exec", "posts", "db:8000=shop", "web:8000")
	noCallFailed("posts")
	if c.firstContainer("posts") != posts {
		t.Error("the container of the other project was replaced")
	}
}
