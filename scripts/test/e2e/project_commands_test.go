package e2e

import (
	"strings"
	"testing"
)

const orderedFile = `x-common: &common
  image: IMAGE
  stop_grace_period: 1s
  x-orch: {rollout: {steady: 1s, healthy_within: 5m}}
services:
  db: {<<: *common, command: [serve, staging], expose: [8000], volumes: ["data:/data"]}
  migrate: {image: IMAGE, command: [expect, staging], depends_on: [db]}
  app: {<<: *common, command: [idle], expose: [8000], depends_on: {migrate: {condition: service_completed_successfully}}}
volumes: {data: }
`

// TestCommandsOnAWholeProject stops, starts, restarts and removes a project that has a migration.
func TestCommandsOnAWholeProject(t *testing.T) {
	runParallel(t)
	image := testdataImage(t, "owner")
	c, ctx := startCluster(t, 1, "")
	file, err := c.WriteSpec("staging", strings.ReplaceAll(orderedFile, "IMAGE", image))
	if err != nil {
		t.Fatal(err)
	}
	// ctl runs a command, whose output must have the given texts in this order.
	ctl := func(command string, want ...string) string {
		t.Helper()
		out, err := c.Nodes[0].Ctl(ctx, append([]string{"-p", "staging"}, strings.Fields(command)...)...)
		if err != nil {
			t.Fatal(err)
		}
		rest, found := out, false
		for _, text := range want {
			if _, rest, found = strings.Cut(rest, text); !found {
				t.Fatalf("%s: want %q in this order in\n%s", command, want, out)
			}
		}
		return out
	}
	ctl("apply --wait 5m -f " + file)
	ctl("stop", "app is stopped", "migrate is stopped", "db is stopped")
	ctl("start", "db is running", "migrate has completed", "app is running")
	ctl("restart", "migrate runs once", "db: the rollout", "app: the rollout")
	ctl("down --volumes --yes", "removed 3 services and 1 volume")
	if out := ctl("ls -o json") + ctl("volume ls -o json"); out != "[]\n[]\n" {
		t.Errorf("services and volumes after down = %s, want none", out)
	}
}
