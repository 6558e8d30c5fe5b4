package e2e

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
)

// TestThreeNodesUnderLoad covers the main guarantee. With three nodes, six containers and load
// through all nodes, one container crashes, one is killed, and then the leader is killed. No GET
// through a live node fails, except those in flight in the container that died.
func TestThreeNodesUnderLoad(t *testing.T) {
	runParallel(t)
	useRaceDetector(t)
	c, ctx := startCluster(t, 3, actsSpec(6, 6))
	if _, err := c.Nodes[0].WaitHealthy(stepContext(t, ctx, 60*time.Second), 6); err != nil {
		t.Fatal(err)
	}
	load := startLoad(ctx, c)
	defer load.stop()

	crashContainer(t, ctx, c)
	docker := binaries.Engine == "docker" // only Docker can kill and list containers from outside
	if docker {
		killContainer(t, ctx, c)
	}

	leader, err := c.Leader(stepContext(t, ctx, 10*time.Second))
	if err != nil {
		t.Fatal(err)
	}
	before, err := leader.PS(ctx)
	if err != nil {
		t.Fatal(err)
	}
	load.stopNode(leader) // requests to a dead node are expected to fail
	leader.Kill()
	var others []*testcluster.Node
	for _, n := range c.Nodes {
		if n != leader {
			others = append(others, n)
		}
	}
	next, err := c.Leader(stepContext(t, ctx, 10*time.Second))
	if err != nil {
		t.Fatal(err)
	}
	if next == leader {
		t.Fatalf("%s is still the leader after it was killed", leader.ID)
	}
	served := load.OK.Load()
	if err := testcluster.Poll(stepContext(t, ctx, 20*time.Second), 20*time.Millisecond, func() error {
		if got := load.OK.Load(); got < served+200 {
			return fmt.Errorf("%d requests served since the leader was lost, want 200", got-served)
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	// The new leader runs health checks, so it repairs the next crash.
	crashMatchingContainer(t, ctx, c, others[0], func(r testcluster.Row) bool { return r.Node != leader.ID })

	var adopted []testcluster.Row
	if docker {
		adopted = rowsOn(before, leader.ID)
	}
	ids := containerIDs(t, ctx, adopted)
	if err := leader.Start(ctx); err != nil {
		t.Fatal(err)
	}
	if _, err := leader.WaitHealthy(stepContext(t, ctx, 60*time.Second), 6); err != nil {
		t.Fatal(err)
	}
	if got := containerIDs(t, ctx, adopted); strings.Join(got, " ") != strings.Join(ids, " ") {
		t.Errorf("%s came back and runs containers %v, want the adopted %v", leader.ID, got, ids)
	}
	load.stop()
	checkOnlyInFlightFailed(t, load)
}

// backgroundLoad is load that can be stopped per node.
type backgroundLoad struct {
	testcluster.Load
	cancel map[*testcluster.Node]context.CancelFunc
	wg     sync.WaitGroup
}

func startLoad(ctx context.Context, c *cluster) *backgroundLoad {
	l := &backgroundLoad{cancel: map[*testcluster.Node]context.CancelFunc{}}
	for _, n := range c.Nodes {
		ctx, cancel := context.WithCancel(ctx)
		l.cancel[n] = cancel
		l.wg.Go(func() { l.Run(ctx, n, "/api/v1/categories", 5*time.Millisecond) })
	}
	return l
}

func (l *backgroundLoad) stopNode(n *testcluster.Node) { l.cancel[n]() }

func (l *backgroundLoad) stop() {
	for _, cancel := range l.cancel {
		cancel()
	}
	l.wg.Wait()
}

// checkOnlyInFlightFailed allows as many failures as the killed container can have had in flight.
func checkOnlyInFlightFailed(t *testing.T, l *backgroundLoad) {
	t.Helper()
	failures := l.Failures()
	t.Logf("%d requests succeeded, %d failed", l.OK.Load(), len(failures))
	if len(failures) > testcluster.Workers*3 {
		t.Errorf("more requests failed than were in flight: %v", failures)
	}
	for _, f := range failures {
		t.Log("failed:", f)
	}
}

// crashContainer crashes a container through its _crash route and waits until it is replaced on the
// same port.
func crashContainer(t *testing.T, ctx context.Context, c *cluster) {
	t.Helper()
	crashMatchingContainer(t, ctx, c, c.Nodes[0], func(testcluster.Row) bool { return true })
}

func crashMatchingContainer(t *testing.T, ctx context.Context, c *cluster, via *testcluster.Node, matches func(testcluster.Row) bool) {
	t.Helper()
	before, err := via.PS(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range before {
		if !r.Status || !matches(r) {
			continue
		}
		resp, err := c.HTTP.Post("http://"+r.Addr+"/api/v1/_crash", "application/json", http.NoBody)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		waitForReplacement(t, ctx, via, r)
		return
	}
	t.Fatalf("no healthy row matches: %+v", before)
}

// killContainer kills one container from outside, as the kernel would.
func killContainer(t *testing.T, ctx context.Context, c *cluster) {
	t.Helper()
	rows, err := c.Nodes[1].PS(ctx)
	if err != nil {
		t.Fatal(err)
	}
	r := rows[len(rows)-1]
	if _, err := testcluster.Docker(ctx, "kill", containerIDs(t, ctx, []testcluster.Row{r})[0]); err != nil {
		t.Fatal(err)
	}
	waitForReplacement(t, ctx, c.Nodes[1], r)
}

// waitForReplacement waits until a row is healthy again, on the same port and with a higher
// generation.
func waitForReplacement(t *testing.T, ctx context.Context, n *testcluster.Node, old testcluster.Row) testcluster.Row {
	t.Helper()
	var now testcluster.Row
	began := time.Now()
	err := testcluster.Poll(stepContext(t, ctx, 20*time.Second), 10*time.Millisecond, func() error {
		rows, err := n.PS(ctx)
		if err != nil {
			return err
		}
		for _, r := range rows {
			if r.Service == old.Service && r.Number == old.Number && r.Generation > old.Generation && r.Status {
				now = r
				return nil
			}
		}
		return fmt.Errorf("%s/%d is not back: %+v", old.Service, old.Number, rows)
	})
	if err != nil {
		t.Fatal(err)
	}
	if now.Port != old.Port {
		t.Errorf("%s/%d came back on port %d, want %d", old.Service, old.Number, now.Port, old.Port)
	}
	t.Logf("%s/%d is back after %s: %s", old.Service, old.Number, time.Since(began).Round(time.Millisecond), now.Reason)
	return now
}

func rowsOn(rows []testcluster.Row, node string) (on []testcluster.Row) {
	for _, r := range rows {
		if r.Node == node {
			on = append(on, r)
		}
	}
	return on
}

func containerIDs(t *testing.T, ctx context.Context, rows []testcluster.Row) (ids []string) {
	t.Helper()
	for _, r := range rows {
		id, err := testcluster.ContainerID(ctx, r)
		if err != nil {
			t.Fatal(err)
		}
		ids = append(ids, id)
	}
	return ids
}
