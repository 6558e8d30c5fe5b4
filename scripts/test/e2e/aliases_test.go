package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
)

// TestPortMoveAndAliases publishes the port of a container that is under load, and gives a service
// aliases after the containers that use them have started.
func TestPortMoveAndAliases(t *testing.T) {
	runParallel(t)
	image := testdataImage(t, "aliases")
	c, ctx := startCluster(t, 2, "")
	service := func(project, name, keys string) string {
		return fmt.Sprintf("{project: %s, name: %s, image: %s, health: {path: /}, scale: {max: 1}, rollout: {steady: 1s, healthy_within: 5m}, %s}\n",
			project, name, image, keys)
	}
	file := func(services ...string) string {
		path, err := c.WriteSpec("services", strings.Join(services, "---\n"))
		if err != nil {
			t.Fatal(err)
		}
		return path
	}
	c.commandTime = 5 * time.Minute
	c.openProjects("shop", "blog") // only there do aliases lead to another project
	c.ctl("apply", "--wait", "5m", "-f", file(service("shop", "web", "command: [serve, web]"),
		service("blog", "cache", "private: true, command: [serve, blog], aliases: [blog_cache]")))
	waitUntilServing(t, c)
	web := waitForRow(t, c.Nodes[0], ctx, "web", func(testcluster.Row) error { return nil })

	stop, load := startGETs(t, ctx, c.Nodes)
	publish := fmt.Sprintf("private: true, ports: [{public: %d, container: 8000}]", web.Port)
	c.expectOutput(fmt.Sprintf("container web/1 has port %d", web.Port), "apply", "--wait", "5m", "-f",
		file(service("shop", "redis", publish+", hostname: redis, aliases: [cache, kv.example.test], command: [serve, shop, redis, cache]")))
	if err := testcluster.Poll(stepContext(t, ctx, 2*time.Minute), 100*time.Millisecond, func() error {
		rows, err := c.Nodes[0].PS(ctx)
		if err == nil && (len(rows) != 3 || rows[2].Number != 1 || rows[2].Port == web.Port || !rows[2].Status) {
			err = fmt.Errorf("containers = %+v, want web/1 healthy on another port, without a stand-in", rows)
		}
		return err
	}); err != nil {
		t.Error(err)
	}
	stop()
	if failed := load.Failures(); len(failed) > 0 || load.OK.Load() == 0 {
		t.Errorf("%d requests succeeded and these failed: %+v", load.OK.Load(), failed)
	}
	c.expectOutput(fmt.Sprintf("%d->8000", web.Port), "ls")
	c.on(c.Nodes[1]).expectRejected("belongs to service redis of project shop", "apply", "--dry-run", "-f", file(service("blog", "second", publish)))

	c.ctl("apply", "--yes", "--wait", "0", "-f", file(service("blog", "cache",
		"private: true, command: [serve, blog], aliases: [blog_cache, late.example.test, redis]")))
	c.ctl("exec", "cache", "--", "/aliases", "expect", "cache=blog", "redis=blog", "LATE.example.test=blog", "kv.example.test.orch.=")
	c.ctl("exec", "web", "--", "/aliases", "expect", "cache=shop", "redis=shop", "kv.example.test=shop", "Blog_Cache=blog")
	c.ctl("run", "redis", "--", "/aliases", "expect", "redis=shop", "cache=shop")
}
