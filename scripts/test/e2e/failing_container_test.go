package e2e

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
)

// Of three containers, only the one that fails requests is replaced. Neither keep_alive replaces any, nor a
// health check that times out while its container serves.
func TestOnlyAFailingContainerIsReplaced(t *testing.T) {
	runParallelIdle(t)
	useRaceDetector(t)
	spec := "name: web\nimage: " + testdataImage(t, "faulty") +
		"\nhealth: {path: /health, failures: 10}\nscale: {min: 3, max: 3}\nrollout: {steady: 1ms}\n"
	c, ctx := startCluster(t, 3, "")
	leader, err := c.Leader(ctx)
	c.must(err)
	follower := c.others(leader)[0]

	c.applyFile("web", spec+"keep_alive: true\n")
	rows, err := follower.WaitHealthy(ctx, 3)
	c.must(err)
	c.await("connections are reused", func() error { return c.getStatus(follower.URL("/reused"), http.StatusConflict, 1) })

	c.applyFile("web", spec+"keep_alive: false\n")
	c.await("connections are new", func() error { return c.getStatus(follower.URL("/reused"), http.StatusOK, 30) })

	stop, load := startGETs(t, ctx, []*testcluster.Node{follower})
	defer stop()
	failing, stalled := rows[0], rows[1]
	c.must(c.getStatus("http://"+failing.Addr+"/fail", http.StatusOK, 1))
	c.must(c.getStatus("http://"+stalled.Addr+"/stall", http.StatusOK, 1))

	c.waitTime = 5 * time.Minute // a node skips a container for a minute before it reports it
	c.awaitOutput("fails the requests from node "+follower.ID, "events")
	c.awaitOutput("stand-in no longer needed", "events")
	if failed := len(load.Failures()); failed == 0 || failed > 30 {
		t.Errorf("%d requests failed, want only the first few and the trial requests", failed)
	}

	rows[0].Generation++
	c.await("no other container has changed", func() error {
		now, err := follower.PS(ctx)
		if !slices.EqualFunc(rows, now, func(a, b testcluster.Row) bool { return a.Generation == b.Generation }) {
			return fmt.Errorf("containers = %+v (%v), want %+v", now, err, rows)
		}
		return nil
	})
}

// getStatus sends count requests, and returns an error unless all get the wanted status.
func (c *cluster) getStatus(url string, want, count int) error {
	for range count {
		resp, err := c.HTTP.Get(url)
		if err != nil {
			return err
		}
		resp.Body.Close()
		if resp.StatusCode != want {
			return fmt.Errorf("GET %s = %d, want %d", url, resp.StatusCode, want)
		}
	}
	return nil
}
