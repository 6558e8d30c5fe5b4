package e2e

import (
	"fmt"
	"strings"
	"testing"

	"orch/agent/api"
)

func TestUpdateWaitsForPortsAndMigrations(t *testing.T) {
	runParallelIdle(t)
	c, _ := startConsumers(t, 2)
	caller := testdataImage(t, "caller")

	// The steps share a cluster, which reports to t.
	updateSlowServer(c, caller)
	failMigration(c, caller)
}

// updateSlowServer updates a server that the file gives neither a port nor a check, while it is called.
func updateSlowServer(c *cluster, caller string) {
	const server = "api: {image: IMAGE, environment: {V: v%d}, command: [-listen, 'tcp,:9000', -delay, 15s], " +
		quickRollout + "}"

	c.mustDeployServices(fmt.Sprintf(server, 1))
	c.awaitOutput("listening on :9000", "logs", "api")
	c.awaitNoWorker("api")

	// The client has a file of its own, so that the conversion cannot infer the port.
	c.apply("name: client\nproject: shop\nprivate: true\nimage: " + caller + "\ncommand: [serve, ok, 'api:9000']\n" +
		"health: {type: tcp}\n")
	c.awaitHealthy("client", 1)
	c.waitForCall("client", "api", func(call api.Call) bool { return !call.Last.IsZero() })

	c.mustDeployServices(fmt.Sprintf(server, 2))
	if failures := c.ctl("exec", "client", "--", "/caller", "failures"); strings.TrimSpace(failures) != "" {
		c.t.Errorf("calls have failed during the update:\n%s", failures)
	}
}

func failMigration(c *cluster, image string) {
	release := func(version, before string) []string {
		return []string{
			fmt.Sprintf("jobs: {image: %s, command: [serve, %s], expose: [8000], %s}", image, version, quickRollout),
			fmt.Sprintf("web: {image: %s, command: [serve, %s], expose: [8000], "+
				"x-orch: {before: [/caller, %s], rollout: {steady: 1s}}}", image, version, before),
		}
	}
	c.mustDeployServices(release("one", "expect")...)

	out, err := c.deployServices(release("two", "reset, '127.0.0.1:1'")...)
	if err == nil || !strings.Contains(out+err.Error(), "service jobs keeps its old version") {
		c.t.Fatalf("apply = %v, want a failure that names jobs:\n%s", err, out)
	}
	waitForRevision(c.t, stepContext(c.t, c.ctx, c.waitTime), c.via, "jobs", 3, "good")
	c.ctl("exec", "jobs", "--", "/caller", "expect", "127.0.0.1:8000=one")

	c.mustDeployServices(release("three", "expect, 'jobs:8000=one'")...)
	c.ctl("exec", "jobs", "--", "/caller", "expect", "127.0.0.1:8000=three")
}
