package e2e

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
)

const runOnceFile = `name: shop
services:
  app:
    image: IMAGE
    expose: [8000]
    depends_on: {migrate: {condition: service_completed_successfully}}
    x-orch: {rollout: {steady: 1s, healthy_within: 15m}}
  migrate:
    image: IMAGE
    command: ["CODE"]
    depends_on: {db: {condition: service_healthy}}
  db:
    image: IMAGE
    expose: [8000]
    x-orch: {rollout: {steady: 1s, healthy_within: 15m}}
  seed:
    image: IMAGE
    command: ["0"]
`

// TestMigrationRunsOnce applies a Compose file whose migration first fails and then succeeds. No
// service has restart:, so exit code 0 is final, except for the db that gets it from 'docker stop'.
func TestMigrationRunsOnce(t *testing.T) {
	runParallel(t)
	image := testdataImage(t, "task")
	c, ctx := startCluster(t, 2, "")
	expect := func(n *testcluster.Node, succeeds bool, pattern string, args ...string) {
		t.Helper()
		out, err := n.Ctl(stepContext(t, ctx, 3*time.Minute), args...)
		if (err == nil) != succeeds || !regexp.MustCompile("(?s)"+pattern).MatchString(out) {
			t.Fatalf("orchctl %s: %v, want success %t and %q in:\n%s", strings.Join(args, " "), err, succeeds, pattern, out)
		}
	}
	apply := func(code string, succeeds bool, pattern string) {
		t.Helper()
		path, err := c.WriteSpec("shop", strings.NewReplacer("IMAGE", image, "CODE", code).Replace(runOnceFile))
		if err != nil {
			t.Fatal(err)
		}
		expect(c.Nodes[0], succeeds, pattern, "apply", "-f", path, "--yes", "--wait", "3m")
	}

	apply("3", false, "migrate/1 . exiting with 3.*failed: exit code 3.*orchctl restart migrate")
	expect(c.Nodes[0], true, "app/1 .* waiting for migrate to complete, but it has failed.*migrate/1 .* failed ", "ps")
	expect(c.Nodes[0], false, "migrate/1 failed", "status", "--check")

	apply("0", true, "migrate: revision 2 has completed.*app: the rollout of revision 1 finished")
	expect(c.Nodes[0], true, "migrate/1 .* completed .*seed/1 .* completed ", "ps")
	expect(c.Nodes[0], true, "healthy", "status", "--check")
	for _, n := range c.Nodes {
		expect(n, true, `^seed/1 \| exiting with 0\s*$`, "logs", "seed")
	}

	id, err := testcluster.Docker(ctx, "ps", "-q", "--filter", "label=test="+image, "--filter", "label=orch.service=db")
	if err == nil {
		_, err = testcluster.Docker(ctx, "stop", strings.TrimSpace(id))
	}
	if err != nil {
		t.Fatal(err)
	}
	waitForRow(t, c.Nodes[0], stepContext(t, ctx, 2*time.Minute), "db", func(row testcluster.Row) error {
		if row.Generation < 2 || !row.Status {
			return fmt.Errorf("db = %+v, want a healthy second generation", row)
		}
		return nil
	})
}
