package e2e

import (
	"fmt"
	"regexp"
	"slices"
	"testing"
	"time"

	"orch/scripts/testcluster"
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
