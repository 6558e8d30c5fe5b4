package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

const guessedCheckCompose = `name: shop
services:
  db:
    image: IMAGE
    deploy: {replicas: 2}
  client:
    image: IMAGE
    environment: {DATABASE_URL: "mysql://shop@db:3306/shop"}
`

// One container runs on the leader, and one on a follower.
func TestIdleGuessedCheckOpensNoConnections(t *testing.T) {
	runParallelIdle(t)
	if binaries.Engine != "docker" {
		testutil.Missing(t, "needs a Docker Engine")
	}
	image := testdataImage(t, "listener")
	c, ctx := startCluster(t, 2, "")
	c.image = image
	c.apply(guessedCheckCompose)

	rows, err := c.via.WaitHealthy(ctx, 3)
	c.must(err)
	rows = slices.DeleteFunc(rows, func(row testcluster.Row) bool { return !strings.HasSuffix(row.Service, "db") })
	if len(rows) != 2 || rows[0].Node == rows[1].Node {
		t.Fatalf("containers = %+v, want one on each node", rows)
	}

	ids := containerIDs(t, ctx, rows)
	for _, id := range ids {
		c.await("ten seconds without a connection", func() error {
			log, err := testcluster.Docker(ctx, "logs", id)
			c.must(err)

			last := strings.LastIndex(log, "connection")
			if last < 0 || strings.Count(log[last:], "tick") < 10 {
				return fmt.Errorf("log:\n%s", log)
			}
			return nil
		})
	}

	_, err = testcluster.Docker(ctx, append([]string{"kill", "--signal", "USR1"}, ids...)...)
	c.must(err)
	c.await("both closed ports are noticed", func() error {
		rows, err := c.via.PS(ctx)
		if err != nil {
			return err
		}

		isOpen := func(row testcluster.Row) bool { return !strings.HasPrefix(row.Reason, "stopped accepting connections") }
		if closed := slices.DeleteFunc(rows, isOpen); len(closed) != 2 {
			return fmt.Errorf("closed = %+v", closed)
		}
		return nil
	})
}
