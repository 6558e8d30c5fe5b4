package e2e

import (
	"context"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
)

// A version that is healthy but fails requests is rolled back, although the leader dies during the
// update. A good version then passes.
func TestFailedRequestsRollBackUpdate(t *testing.T) {
	runParallel(t)
	useRaceDetector(t)
	image := testdataImage(t, "status")
	c, ctx := startCluster(t, 3, "")
	leader, err := c.Leader(ctx)
	if err != nil {
		t.Fatal(err)
	}
	others := slices.DeleteFunc(slices.Clone(c.Nodes), func(n *testcluster.Node) bool { return n == leader })
	n := others[0]
	if out, err := n.Ctl(ctx, "node", "drain", leader.ID); err != nil { // failures on a lost node would not count
		t.Fatalf("%v: %s", err, out)
	}
	apply := func(status int, steady string) {
		c.on(n).applyFile("web", fmt.Sprintf(`{name: web, image: %s, env: {STATUS: %d}, health: {path: /health, failures: 10},
  scale: {max: 1}, rollout: {steady: %s, healthy_within: 5m, max_errors: 5%%}}`, image, status, steady))
	}
	waitForHistory := func(pattern string) (out string) {
		err := testcluster.Poll(stepContext(t, ctx, 2*time.Minute), 200*time.Millisecond, func() (err error) {
			if out, err = n.Ctl(ctx, "history", "web", "-o", "wide"); err == nil && !regexp.MustCompile(pattern).MatchString(out) {
				err = fmt.Errorf("the history does not match %q:\n%s", pattern, out)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	apply(200, "1ms")
	waitForHistory(`\n1 .* good `)

	apply(500, "1h")
	if _, err := n.WaitHealthy(stepContext(t, ctx, 2*time.Minute), 2); err != nil {
		t.Fatal(err)
	}
	waitForRoles(t, ctx, n, map[string]string{leader.ID: "leader", n.ID: "voter", others[1].ID: "voter"})
	leader.Kill()
	stop, _ := startGETs(t, ctx, others)
	defer stop()
	waitForHistory(`\n3 .* good .* revision 2 failed .*\n2 .* failed .*rollout.max_errors.* failed, against 0 of `)

	apply(204, "1h")
	waitForHistory(`revision 4 +0 of \d{3,} failed .* 0 of \d{3,} failed`)
	apply(204, "1ms") // the same update continues, with its counts
	t.Log(waitForHistory(`\n5 .* good .* updated and healthy\n`))
}

// A version whose requests hang for longer than rollout.steady is rolled back once they time out. If they outlast
// rollout.healthy_within too, the update ends with a warning.
func TestUpdateWaitsForRequestsThatHang(t *testing.T) {
	runParallel(t)
	image := testdataImage(t, "status")
	c, ctx := startCluster(t, 1, "")
	n := c.Nodes[0]

	apply := func(status, timeout, healthyWithin string) (string, error) {
		path, err := c.WriteSpec("web", fmt.Sprintf(`{name: web, image: %s, env: {STATUS: %s}, timeout: %s, drain: 1s,
  health: {path: /health}, scale: {max: 1}, rollout: {steady: 8s, healthy_within: %s, max_errors: 5%%}}`,
			image, status, timeout, healthyWithin))
		if err != nil {
			t.Fatal(err)
		}

		// Each update has its own requests, or those of the last one would be retried on its container.
		stop := startSteadyGETs(ctx, n.URL("/"), time.Second/8)
		defer stop()

		return n.Ctl(ctx, "apply", "--yes", "-f", path, "--wait", "3m")
	}
	if _, err := apply("200", "12s", "2m"); err != nil {
		t.Fatal(err)
	}

	out, err := apply("hang", "12s", "2m")
	t.Log(out)
	if err == nil || !strings.Contains(out, "more failed requests than rollout.max_errors") {
		t.Fatalf("error = %v, want a rollback for failed requests", err)
	}
	if !strings.Contains(out, "waiting for one, for at most rollout.healthy_within") {
		t.Error("apply did not say what it waits for")
	}

	out, err = apply("hang", "10m", "20s")
	t.Log(out)
	if err != nil || !strings.Contains(out, "warning: the new version of web has not responded") {
		t.Errorf("error = %v, want success with a warning", err)
	}
}

// Without any setting, a version that fails its requests is not live.
func TestFailingVersionIsNotLive(t *testing.T) {
	runParallelIdle(t)
	image := testdataImage(t, "status")
	c, ctx := startCluster(t, 1, "")
	n := c.Nodes[0]

	apply := func(status int, rollout string) (string, error) {
		path, err := c.WriteSpec("web", fmt.Sprintf(`{name: web, image: %s, env: {STATUS: %d}, health: {path: /health},
  scale: {max: 1}, rollout: {%s}}`, image, status, rollout))
		if err != nil {
			t.Fatal(err)
		}
		return n.Ctl(ctx, "apply", "--yes", "-f", path, "--wait", "4m")
	}
	mustApply := func(status int, rollout string) {
		if out, err := apply(status, rollout); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}

	mustApply(200, "")
	defer startSteadyGETs(ctx, n.URL("/"), time.Second/10)()

	out, err := apply(500, "")
	for _, want := range []string{"fails 100% of its requests", "failed its requests for 1m", "is rolled back"} {
		if err == nil || !strings.Contains(out, want) {
			t.Errorf("error = %v, want a failure with %q in\n%s", err, want, out)
		}
	}

	mustApply(204, "")
	out, err = apply(500, "order: stop-first")
	if err == nil || !strings.Contains(out, "service web fails its requests") || strings.Contains(out, "is live") {
		t.Errorf("error = %v, want a failure without a rollback in\n%s", err, out)
	}
	err = testcluster.Poll(stepContext(t, ctx, time.Minute), time.Second, func() error {
		if out, err := n.Ctl(ctx, "status", "--check"); err == nil || !strings.Contains(out, "web is failing") {
			return fmt.Errorf("status --check: %v, want a failing service in\n%s", err, out)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}

	mustApply(204, "")
	mustApply(503, "max_errors: 100%")
}

// startSteadyGETs starts a request in each interval, whether or not the earlier requests have ended.
func startSteadyGETs(ctx context.Context, url string, interval time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	get := func() {
		req, _ := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
		if resp, err := http.DefaultClient.Do(req); err == nil {
			resp.Body.Close()
		}
	}

	var running sync.WaitGroup
	running.Go(func() {
		for tick := time.Tick(interval); ctx.Err() == nil; <-tick {
			running.Go(get)
		}
	})

	return func() {
		cancel()
		running.Wait()
	}
}
