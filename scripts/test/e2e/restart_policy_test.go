package e2e

import (
	"regexp"
	"strings"
	"testing"
	"time"
)

const restartPolicyFile = `name: shop
services:
  invoices:
    image: IMAGE
    command: ["3"]
    restart: POLICY
`

// TestFailedContainerStaysDown applies a task that always fails, and counts its runs.
func TestFailedContainerStaysDown(t *testing.T) {
	runParallel(t)
	image := testdataImage(t, "task")
	c, ctx := startCluster(t, 1, "")
	expect := func(succeeds bool, pattern string, args ...string) string {
		t.Helper()
		out, err := c.Nodes[0].Ctl(stepContext(t, ctx, 3*time.Minute), args...)
		if (err == nil) != succeeds || !regexp.MustCompile("(?s)"+pattern).MatchString(out) {
			t.Fatalf("orchctl %s: %v, want success %t and %q in:\n%s",
				strings.Join(args, " "), err, succeeds, pattern, out)
		}
		return out
	}

	for _, step := range []struct {
		policy string
		runs   int // in all steps so far
		flags  []string
	}{
		{policy: "no", runs: 1},
		{policy: "no", runs: 2}, // an unchanged file runs it again, without a confirmation
		{policy: "on-failure:2", runs: 5, flags: []string{"--yes"}},
	} {
		file := strings.NewReplacer("IMAGE", image, "POLICY", step.policy).Replace(restartPolicyFile)
		path, err := c.WriteSpec("shop", file)
		if err != nil {
			t.Fatal(err)
		}

		apply := append([]string{"apply", "-f", path, "--wait", "2m"}, step.flags...)
		expect(false, `invoices/1 failed on \S+: exit code 3`, apply...)
		expect(true, "invoices/1 .* failed .*exit code 3", "ps")
		expect(false, "invoices has failed: exit code 3", "status", "--check")
		c.awaitOutput("exiting with 3", "logs", "invoices")

		events := expect(true, "", "events", "-o", "json")
		if runs := strings.Count(events, `"died"`); runs != step.runs {
			t.Fatalf("restart: %s: %d runs, want %d:\n%s", step.policy, runs, step.runs, events)
		}
	}
}
