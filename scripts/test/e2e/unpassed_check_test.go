package e2e

import (
	"strings"
	"testing"
)

func TestCheckThatNeverPassedFailsApply(t *testing.T) {
	runParallel(t)
	c := newVolumeCluster(t, 1, testdataImage(t, "upload"))

	// The image has no curl, so the container serves at once, as it does with a check that is ignored.
	path, err := c.WriteSpec("worker", "{name: worker, project: shop, image: "+c.image+", private: true, "+
		"health: {command: [curl], ignore_after: 2s, start_timeout: 2m}, scale: {max: 1}, rollout: {steady: 1s}}")
	c.must(err)

	const problem = "worker is serving, but has not passed its health check"
	out, err := c.via.Ctl(t.Context(), "apply", "--yes", "--atomic", "-f", path)
	if err == nil || !strings.Contains(out, problem) || strings.Contains(out, "is live") {
		t.Fatalf("apply: %v, want it to fail with %q:\n%s", err, problem, out)
	}

	c.awaitHealthy("worker", 1) // it is in rotation
	c.expectTexts("ps worker", "unhealthy", "health.command exited with code")
	c.expectRejected(problem, "status", "--check")

	c.ctl("project", "set", "shop", "--preview-domain", "test", "--preview-auth", "none")
	c.expectRejected(problem, "preview", "up", "pr-1", "-p", "shop", "-f", path)
}
