package e2e

import (
	"fmt"
	"net/http"
	"testing"

	"orch/scripts/testkit/testcluster"
)

// Replicas that fail their checks together keep serving, through a new leader and a lost quorum. A replica that
// fails alone gets its stop signal, and is replaced.
func TestSharedFailureStopsNoContainer(t *testing.T) {
	runParallel(t)
	useRaceDetector(t)
	image := testdataImage(t, "dependent")
	c, ctx := startCluster(t, 3, "")
	leader, err := c.Leader(ctx)
	c.must(err)

	// The containers run on the node that stays, because those of a dead node are moved.
	c.via = c.others(leader)[0]
	third := c.others(leader, c.via)[0]
	c.ctl("label", c.via.ID, "role=web")
	c.applyFile("web", fmt.Sprintf(`{name: web, image: %s, scale: {min: 2, max: 2}, nodes: {role: web},
  health: {path: /health, timeout: 10s, start_timeout: 5m}, grace: 1m, rollout: {steady: 1ms}}`, image))
	rows := c.restoreDatabase(1, 1)
	waitForRevision(t, stepContext(t, ctx, c.waitTime), c.via, "web", 1, "good")

	stop, load := startGETs(t, ctx, []*testcluster.Node{c.via})
	defer stop()
	for _, row := range rows {
		c.must(c.callContainer(row, "/down"))
	}
	const impaired = "all replicas of web fail their health checks together, and keep serving"
	c.awaitOutput(impaired, "status")

	leader.Kill()
	for range 4 {
		c.await("the new leader checks", func() error { return c.callContainer(rows[0], "/checked") })
	}

	third.Kill()
	c.awaitOutput("The cluster has no leader", "status")
	c.awaitOutput(impaired, "status")
	c.must(c.getStatus(c.via.URL("/health"), http.StatusServiceUnavailable, 4))
	c.must(c.getStatus(c.via.URL("/"), http.StatusOK, 20))

	c.must(third.Start(ctx))
	c.must(leader.Start(ctx))
	c.restoreDatabase(1, 1)

	c.must(c.callContainer(rows[0], "/down"))
	c.await("web/1 gets its stop signal", func() error { return c.callContainer(rows[0], "/exit") })
	c.restoreDatabase(2, 1)
	c.awaitOutput("no database", "logs", "web", "--previous")

	if failures := load.Failures(); len(failures) > 0 {
		t.Errorf("%d requests that need no database failed; the first: %+v", len(failures), failures[0])
	}
}

func (c *cluster) callContainer(row testcluster.Row, path string) error {
	return c.getStatus("http://"+row.Addr+path, http.StatusOK, 1)
}

// restoreDatabase lets the containers of testdata/dependent pass their checks. It waits until they are healthy
// in the given generations, and have no stand-in.
func (c *cluster) restoreDatabase(generations ...uint64) (rows []testcluster.Row) {
	c.t.Helper()
	c.await(fmt.Sprintf("the containers are healthy in generations %v", generations), func() (err error) {
		if rows, err = c.via.PS(c.ctx); err != nil {
			return err
		}

		healthy := len(rows) == len(generations)
		for i, row := range rows {
			if row.Port != 0 {
				c.callContainer(row, "/up")   // it may not listen yet
				c.callContainer(row, "/exit") // for a stand-in that is being stopped
			}
			healthy = healthy && row.Status && row.Generation == generations[i]
		}
		if !healthy {
			return fmt.Errorf("containers = %+v", rows)
		}
		return nil
	})
	return rows
}
