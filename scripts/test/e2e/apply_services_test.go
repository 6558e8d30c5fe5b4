package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const partlyAppliedFile = `name: part
services:
  web:
    image: IMAGE
    command: [httpd, -f, -p, "8000", -h, /etc/app]
    stop_signal: SIGKILL
    expose: ["8000"]
    environment: {VERSION: "RELEASE"}
    depends_on: [store]
    x-orch: {rollout: {steady: 1s}}
  store:
    image: IMAGE
    command: [sleep, "1000"]
    stop_signal: SIGKILL
    volumes: [data:/data]
    x-orch: {rollout: {steady: 1s}}
  other:
    build: ./absent
volumes:
  data:
`

// TestApplyAndScaleOneService applies a part of a Compose file, and scales it through an update.
func TestApplyAndScaleOneService(t *testing.T) {
	runParallel(t)
	image := busyboxImage(t)
	c := newVolumeCluster(t, 1, image)
	c.commandTime *= 3
	file := filepath.Join(t.TempDir(), "compose.yaml")
	applyWeb := func(release string) string {
		t.Helper()
		content := strings.NewReplacer("IMAGE", image, "RELEASE", release).Replace(partlyAppliedFile)
		c.must(os.WriteFile(file, []byte(content), 0o600))
		return c.ctl("apply", "-f", file, "web", "--yes", "--wait", "3m")
	}

	awaitReplicas := func(count int, release string) {
		t.Helper()
		c.await("the replicas of web", func() error {
			containers := regexp.MustCompile(`(?m)^web/\d+`).FindAllString(c.ctl("ps", "web"), -1)
			hostnames := map[string]bool{}
			for _, container := range containers {
				out, err := c.via.Ctl(c.ctx, "exec", container, "--", "sh", "-c", "echo $VERSION $(hostname)")
				if err != nil || !strings.HasPrefix(out, release+" ") {
					return fmt.Errorf("%s printed %q, %v; want release %s", container, out, err, release)
				}
				hostnames[out] = true
			}

			if len(containers) != count || len(hostnames) != count {
				return fmt.Errorf("%q have the host names %v, want %d different ones", containers, hostnames, count)
			}
			return nil
		})
	}

	applyWeb("1")
	if out := c.ctl("ls"); !strings.Contains(out, "store") || strings.Contains(out, "other") {
		t.Errorf("want only web and store:\n%s", out)
	}

	c.expectRejected("volume data allows one writer", "scale", "store", "2")
	c.ctl("scale", "web", "3")
	awaitReplicas(3, "1")

	if out := applyWeb("2"); !strings.Contains(out, "stays scaled to 3") {
		t.Errorf("the plan does not mention the scale:\n%s", out)
	}
	awaitReplicas(3, "2")

	c.ctl("scale", "web", "auto")
	awaitReplicas(1, "2")
}
