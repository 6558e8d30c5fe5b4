package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// startPOSTs creates categories through each node, one at a time, until stop is called. Any status
// but 201 fails the test. The proxy does not retry a POST whose outcome is unknown.
func startPOSTs(t *testing.T, ctx context.Context, c *cluster, nodes []*testcluster.Node) (stop func() int64) {
	t.Helper()
	ctx, cancel := context.WithCancel(ctx)
	var done atomic.Int64
	ended := make(chan error, len(nodes))
	for _, n := range nodes {
		go func() {
			tick := time.NewTicker(10 * time.Millisecond)
			defer tick.Stop()
			for i := 0; ctx.Err() == nil; i++ {
				body := strings.NewReader(fmt.Sprintf(`["%s-%d"]`, n.ID, i))
				resp, err := c.HTTP.Post(n.URL("/api/v1/categories"), "application/json", body)
				if err == nil {
					response, _ := io.ReadAll(io.LimitReader(resp.Body, 1000))
					resp.Body.Close()
					if resp.StatusCode != http.StatusCreated {
						err = fmt.Errorf("POST through %s: %s from %q: %s", n.ID, resp.Status,
							resp.Header.Get("X-Orch-Container"), response)
					}
				}
				if err != nil {
					ended <- err
					return
				}
				done.Add(1)
				select {
				case <-ctx.Done():
				case <-tick.C:
				}
			}
			ended <- nil
		}()
	}
	return func() int64 {
		cancel()
		for range nodes {
			if err := <-ended; err != nil {
				t.Error(err)
			}
		}
		return done.Load()
	}
}

type revision struct {
	Revision uint64 `json:"revision"`
	Image    string `json:"image"`
	From     uint64 `json:"from"`
	Outcome  string `json:"outcome"`
	Reason   string `json:"reason"`
}

func revisionHistory(t *testing.T, n *testcluster.Node, service string) ([]revision, error) {
	t.Helper()
	out, err := n.Ctl(t.Context(), "history", service, "-o", "json")
	if err != nil {
		return nil, err
	}
	var list []revision
	return list, json.Unmarshal([]byte(out), &list)
}

// waitForActsRevision waits until the newest revision of acts has the given number and outcome.
func waitForActsRevision(t *testing.T, ctx context.Context, n *testcluster.Node, number uint64, outcome string) []revision {
	t.Helper()
	return waitForRevision(t, ctx, n, "acts", number, outcome)
}

func waitForRevision(t *testing.T, ctx context.Context, n *testcluster.Node, service string, number uint64, outcome string) []revision {
	t.Helper()
	var list []revision
	err := testcluster.Poll(ctx, 200*time.Millisecond, func() (err error) {
		if list, err = revisionHistory(t, n, service); err != nil {
			return err
		}
		if list[0].Revision != number || list[0].Outcome != outcome {
			return fmt.Errorf("history, newest first: %+v", list)
		}
		return nil
	})
	if err != nil {
		rows, _ := n.PS(t.Context())
		t.Fatalf("revision %d, %s: %v\n%+v", number, outcome, err, rows)
	}
	return list
}

// checkRows checks that exactly the rows 1 to want exist, are healthy, have their original ports
// and run image.
func checkRows(rows []testcluster.Row, want int, image string) error {
	for i, r := range rows {
		if r.Number != i+1 || r.Port != 8000+i || r.Image != image || !r.Status {
			return fmt.Errorf("row %+v", r)
		}
	}
	if len(rows) != want {
		return fmt.Errorf("%d rows", len(rows))
	}
	return nil
}

func specWithImage(yaml, image string, more ...string) string {
	return strings.ReplaceAll(yaml, "IMAGE", image) + strings.Join(more, "\n") + "\n"
}

// The test rolls out a new image and then a new environment under load through every node, and
// kills the leader during the second update. No GET or POST may fail, and the rows must keep their
// numbers and ports.
func TestRollingUpdateFailsNoRequest(t *testing.T) {
	runParallel(t)
	useRaceDetector(t)
	second := derivedImage(t, "second", "LABEL release=2", "ENV RELEASE=2")
	base := actsSpec(3, 3)
	c, ctx := startCluster(t, 3, base)
	if _, err := c.Nodes[0].WaitHealthy(stepContext(t, ctx, 60*time.Second), 3); err != nil {
		t.Fatal(err)
	}
	waitUntilServing(t, c)
	waitForActsRevision(t, stepContext(t, ctx, 10*time.Second), c.Nodes[0], 1, "good")
	leader, err := c.Leader(stepContext(t, ctx, 10*time.Second))
	if err != nil {
		t.Fatal(err)
	}
	var others []*testcluster.Node
	for _, n := range c.Nodes {
		if n != leader {
			others = append(others, n)
		}
	}
	stopAll, all := startGETs(t, ctx, c.Nodes)
	stopPosts := startPOSTs(t, ctx, c, others)

	began := time.Now()
	c.on(leader).applyFile("second", specWithImage(base, second))
	waitForActsRevision(t, stepContext(t, ctx, 60*time.Second), others[0], 2, "good")
	rows, err := others[0].WaitHealthy(stepContext(t, ctx, 10*time.Second), 3)
	if err == nil {
		err = checkRows(rows, 3, second)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("3 containers of a new image after %s, %d requests meanwhile", time.Since(began).Round(time.Millisecond), all.OK.Load())
	stopAll()
	for _, f := range all.Failures() {
		t.Error("failed:", f)
	}

	stopSome, some := startGETs(t, ctx, others)
	began = time.Now()
	c.on(others[0]).applyFile("third", specWithImage(base, second, `uncounted: ["/x"]`))
	if list := waitForActsRevision(t, stepContext(t, ctx, 20*time.Second), others[0], 3, "good"); len(list) != 3 {
		t.Errorf("history %+v", list)
	}
	rows, err = others[0].PS(ctx)
	if err != nil || rows[0].Generation != 2 {
		t.Errorf("a change that does not affect containers replaced one: %+v, %v", rows, err)
	}
	c.on(others[0]).applyFile("fourth", strings.Replace(specWithImage(base, second), "env: {", "env: {NEW: yes, ", 1))
	err = testcluster.Poll(stepContext(t, ctx, 60*time.Second), 10*time.Millisecond, func() error {
		rows, err := others[0].PS(ctx)
		if err != nil {
			return err
		}
		for _, r := range rows {
			if r.Generation == 3 {
				return nil
			}
		}
		return fmt.Errorf("no row has been replaced yet: %+v", rows)
	})
	if err != nil {
		t.Fatal(err)
	}
	leader.Kill()
	waitForActsRevision(t, stepContext(t, ctx, 90*time.Second), others[0], 4, "good")
	rows, err = others[0].WaitHealthy(stepContext(t, ctx, 20*time.Second), 3)
	if err == nil {
		err = checkRows(rows, 3, second)
	}
	if err != nil {
		t.Fatal(err)
	}
	stopSome()
	posts := stopPosts()
	t.Logf("the leader %s was killed during the update; done after %s, %d GETs and %d POSTs", leader.ID,
		time.Since(began).Round(time.Millisecond), some.OK.Load(), posts)
	for _, f := range some.Failures() {
		t.Error("failed:", f)
	}
}

// A bad version is rolled back automatically under load, with a reason and without touching a
// serving container. Then the test runs `orchctl rollback` and `orchctl restart`.
func TestFailedUpdateRollsBack(t *testing.T) {
	runParallel(t)
	useRaceDetector(t)
	bad := derivedImage(t, "bad", `ENTRYPOINT ["/acts", "--no-such-flag"]`)
	second := derivedImage(t, "good", "ENV RELEASE=2")
	base := actsSpec(3, 3)
	c, ctx := startCluster(t, 3, base)
	first, err := c.Nodes[0].WaitHealthy(stepContext(t, ctx, 60*time.Second), 3)
	if err != nil {
		t.Fatal(err)
	}
	waitUntilServing(t, c)
	waitForActsRevision(t, stepContext(t, ctx, 10*time.Second), c.Nodes[0], 1, "good")
	stop, load := startGETs(t, ctx, c.Nodes)

	c.on(c.Nodes[1]).applyFile("bad", specWithImage(strings.Replace(base, fastRollout, "rollout: {steady: 1s, healthy_within: 5s}", 1), bad, "health: {start_timeout: 3s}"))
	list := waitForActsRevision(t, stepContext(t, ctx, 60*time.Second), c.Nodes[2], 3, "good")
	if list[1].Outcome != "failed" || !strings.Contains(list[1].Reason, "acts/4") || list[0].From != 1 || list[0].Image != binaries.Image {
		t.Errorf("history %+v", list)
	}
	t.Logf("rolled back: %s", list[1].Reason)
	rows, err := c.Nodes[0].WaitHealthy(stepContext(t, ctx, 20*time.Second), 3)
	if err != nil {
		t.Fatal(err)
	}
	for i, r := range rows {
		if r.Generation != first[i].Generation || r.Node != first[i].Node || r.Image != binaries.Image {
			t.Errorf("row changed to %+v from %+v", r, first[i])
		}
	}
	events, err := c.Nodes[0].Events(ctx)
	found := false
	for _, e := range events {
		found = found || e.Kind == "rolled-back" && strings.Contains(e.Reason, "from revision 2 to 1") && strings.Contains(e.Reason, "acts/4")
	}
	if err != nil || !found {
		t.Errorf("no event reports the rollback: %v", err)
	}

	c.applyFile("second", specWithImage(base, second))
	waitForActsRevision(t, stepContext(t, ctx, 60*time.Second), c.Nodes[0], 4, "good")
	if out, err := c.Nodes[1].Ctl(ctx, "rollback", "acts", "--why", "too slow"); err != nil || !strings.Contains(out, "from revision 4") {
		t.Fatalf("%v %s", err, out)
	}
	waitForActsRevision(t, stepContext(t, ctx, 60*time.Second), c.Nodes[0], 5, "good")
	if out, err := c.Nodes[1].Ctl(ctx, "restart", "acts"); err != nil {
		t.Fatalf("%v %s", err, out)
	}
	waitForActsRevision(t, stepContext(t, ctx, 60*time.Second), c.Nodes[0], 6, "good")
	rows, err = c.Nodes[0].WaitHealthy(stepContext(t, ctx, 20*time.Second), 3)
	if err == nil {
		err = checkRows(rows, 3, binaries.Image)
	}
	if err != nil || rows[0].Generation != 4 {
		t.Errorf("%v, %+v", err, rows)
	}
	stop()
	t.Logf("%d requests, %d failed", load.OK.Load(), len(load.Failures()))
	for _, f := range load.Failures() {
		t.Error("failed:", f)
	}
}

// A drained node's containers are started elsewhere before they are stopped, and return when it is
// undrained. The node keeps proxying and stays a member.
func TestDrainFailsNoRequest(t *testing.T) {
	runParallel(t)
	useRaceDetector(t)
	c, ctx := startCluster(t, 3, statelessSpec(6, 6))
	if _, err := c.Nodes[0].WaitHealthy(stepContext(t, ctx, 60*time.Second), 6); err != nil {
		t.Fatal(err)
	}
	waitUntilServing(t, c)
	countOn := func(rows []testcluster.Row, id string) (n int) {
		for _, r := range rows {
			if r.Node == id {
				n++
			}
		}
		return n
	}
	stop, load := startGETs(t, ctx, c.Nodes)
	stopPosts := startPOSTs(t, ctx, c, c.Nodes)
	await := func(what string, n int, limit time.Duration) {
		t.Helper()
		began := time.Now()
		err := testcluster.Poll(stepContext(t, ctx, limit), 50*time.Millisecond, func() error {
			rows, err := c.Nodes[0].PS(ctx)
			if err == nil && countOn(rows, "n2") == n {
				err = checkRows(rows, 6, binaries.Image)
			} else if err == nil {
				err = fmt.Errorf("%d on n2", countOn(rows, "n2"))
			}
			return err
		})
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
		t.Logf("%s after %s", what, time.Since(began).Round(time.Millisecond))
	}
	await("each node has its share", 2, 60*time.Second)
	if out, err := c.Nodes[0].Ctl(ctx, "drain", "n2", "--deadline", "5m"); err != nil {
		t.Fatalf("%v %s", err, out)
	}
	await("drained", 0, 60*time.Second)
	if out, err := c.Nodes[0].Ctl(ctx, "nodes"); err != nil || !strings.Contains(out, " drain") {
		t.Errorf("%v\n%s", err, out)
	}
	if out, err := c.Nodes[2].Ctl(ctx, "undrain", "n2"); err != nil {
		t.Fatalf("%v %s", err, out)
	}
	await("undrained, with its share", 2, 90*time.Second)
	stop()
	t.Logf("%d GETs and %d POSTs", load.OK.Load(), stopPosts())
	for _, f := range load.Failures() {
		t.Error("failed:", f)
	}
}

// After a lost machine returns, rows move back to it one at a time without a failed request.
func TestRowsRebalanceToReturnedNode(t *testing.T) {
	runParallel(t)
	useRaceDetector(t)
	c, ctx := startCluster(t, 3, statelessSpec(6, 6))
	rows, err := c.Nodes[0].WaitHealthy(stepContext(t, ctx, 60*time.Second), 6)
	if err != nil {
		t.Fatal(err)
	}
	if binaries.Engine != "docker" {
		testutil.Missing(t, "removing the machine's containers needs a Docker Engine")
	}
	lost := c.Nodes[2]
	gone := containerIDs(t, ctx, rowsOn(rows, lost.ID))
	lost.Kill()
	if _, err := testcluster.Docker(ctx, append([]string{"rm", "-f"}, gone...)...); err != nil {
		t.Fatal(err)
	}
	hasRowsOnLost := func(want int) func() error {
		return func() error {
			rows, err := c.Nodes[0].PS(ctx)
			if err == nil {
				err = checkRows(rows, 6, binaries.Image)
			}
			if n := len(rowsOn(rows, lost.ID)); err == nil && n != want {
				err = fmt.Errorf("%d rows on %s, want %d", n, lost.ID, want)
			}
			return err
		}
	}
	if err := testcluster.Poll(stepContext(t, ctx, 60*time.Second), 50*time.Millisecond, hasRowsOnLost(0)); err != nil {
		t.Fatalf("rescheduling: %v", err)
	}
	stop, load := startGETs(t, ctx, c.Nodes[:2])
	began := time.Now()
	if err := lost.Start(ctx); err != nil {
		t.Fatal(err)
	}
	if err := testcluster.Poll(stepContext(t, ctx, 90*time.Second), 50*time.Millisecond, hasRowsOnLost(2)); err != nil {
		t.Fatalf("rebalancing: %v", err)
	}
	stop()
	t.Logf("two rows are back %s after the start of their node; %d requests", time.Since(began).Round(time.Millisecond), load.OK.Load())
	for _, f := range load.Failures() {
		t.Error("failed:", f)
	}
}

// An image that is rebuilt under the same tag is a new revision. `orchctl rollback` returns to the
// previous image, although it no longer has a tag.
func TestRebuiltImageIsNewRevision(t *testing.T) {
	runParallel(t)
	tag := derivedImage(t, "moving", "ENV RELEASE=1")
	yaml := specWithImage(actsSpec(1, 1), tag)
	first := ""
	t.Cleanup(func() { // runs after the cluster, whose last container uses this untagged image
		if out, err := exec.Command("docker", "rmi", "-f", first).CombinedOutput(); err != nil {
			t.Errorf("remove image %s: %v: %s", first, err, out)
		}
	})
	c, ctx := startCluster(t, 1, yaml)
	n := c.Nodes[0]
	runningImage := func() string {
		t.Helper()
		rows, err := n.WaitHealthy(stepContext(t, ctx, 60*time.Second), 1)
		if err != nil {
			t.Fatal(err)
		}
		id, err := testcluster.ContainerID(ctx, rows[0])
		if err == nil {
			id, err = testcluster.Docker(ctx, "inspect", "--format", "{{.Image}}", id)
		}
		if err != nil {
			t.Fatal(err)
		}
		return id
	}
	first = runningImage()
	waitForActsRevision(t, stepContext(t, ctx, 20*time.Second), n, 1, "good")
	derivedImage(t, "moving", "ENV RELEASE=2")
	path, err := c.WriteSpec("again", yaml)
	if err != nil {
		t.Fatal(err)
	}
	out, err := n.Ctl(ctx, "apply", "--yes", "-f", path)
	if err != nil || !strings.Contains(out, "image (rebuilt)") {
		t.Fatalf("%v\n%s", err, out)
	}
	waitForActsRevision(t, stepContext(t, ctx, 60*time.Second), n, 2, "good")
	if second := runningImage(); second == first {
		t.Errorf("the container still runs %s", first)
	}
	if out, err := n.Ctl(ctx, "apply", "-f", path); err != nil || !strings.Contains(out, "nothing changes") {
		t.Errorf("applied again: %v\n%s", err, out)
	}
	if out, err := n.Ctl(ctx, "rollback", "acts"); err != nil {
		t.Fatalf("%v %s", err, out)
	}
	waitForActsRevision(t, stepContext(t, ctx, 60*time.Second), n, 3, "good")
	if third := runningImage(); third != first {
		t.Errorf("image after the rollback = %s, want %s", third, first)
	}
}
