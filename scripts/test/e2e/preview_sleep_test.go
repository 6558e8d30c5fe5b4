package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"orch/scripts/testkit/testcluster"
)

const sleepingFile = `services:
  migrate:
    image: IMAGE
    command: [add, migrated]
    volumes: ["data:/data"]
  web:
    image: IMAGE
    expose: [8000]
    volumes: ["data:/data"]
    depends_on: {migrate: {condition: service_completed_successfully}, db: {condition: service_started}}
    x-orch: {hosts: [shop.test], rollout: {steady: 100ms}}
  db: &private
    image: IMAGE
    expose: [8000]
    mem_limit: 64m
    x-orch: {private: true, rollout: {steady: 100ms}}
  worker: *private
volumes: {data: {}}
`

// previewFile writes a Compose file for the cluster's image.
func (c *cluster) previewFile(yaml string) string {
	c.t.Helper()
	path, err := c.WriteSpec("compose", strings.ReplaceAll(yaml, "IMAGE", c.image))
	c.must(err)
	return path
}

// awaitNoRunningContainers waits until no container of the services runs, and none has a spare.
func (c *cluster) awaitNoRunningContainers(services ...string) {
	c.t.Helper()
	for _, service := range services {
		c.await(service+" has no running container", func() error {
			list := []string{"ps", "--filter", "status=running", "--filter", "status=created", "--format", "{{.Names}} {{.Status}}"}
			out, err := testcluster.Docker(c.ctx, append(list, c.dockerFilter(service)...)...)
			if strings.TrimSpace(out) != "" {
				return errors.New(out)
			}
			return err
		})
	}
}

func TestPreviewSleepsAndWakesWithoutItsLeader(t *testing.T) {
	runParallel(t)
	useRaceDetector(t)
	c := newVolumeCluster(t, 3, testdataImage(t, "notes"))
	c.ctl("project", "create", "shop", "--preview-domain", "test", "--preview-auth", "none")
	c.ctl("preview", "up", "a", "-p", "shop", "-f", c.previewFile(sleepingFile))
	c.ctl("stop", "worker", "-p", "shop-a")
	c.ctl("project", "set", "shop", "--sleep-after", "5s")
	c.awaitOutput("sleeping", "preview", "ls")
	c.awaitNoRunningContainers("shop-a-web", "shop-a-db", "shop-a-worker", "shop-a-migrate")
	for _, command := range []string{"ls", "ps", "describe shop-a-web", "status"} {
		if out := c.ctl(strings.Fields(command)...); !strings.Contains(out, "sleeping") {
			t.Errorf("orchctl %s does not say sleeping:\n%s", command, out)
		}
	}

	// The drain moves the sleeping preview's volume, here off the node that is then killed.
	leader, err := c.Leader(c.ctx)
	c.must(err)
	c.via = c.others(leader)[0]
	if c.owner("shop-a-data") != leader {
		c.ctl("volume", "move", "shop-a-data", leader.ID)
	}
	c.ctl("drain", leader.ID)
	c.awaitVolume("shop-a-data", "has moved", func(v testcluster.Volume) bool { return v.Status == "ready" && v.Node != leader.ID })
	c.awaitOutput("sleeping", "preview", "ls")
	leader.Kill()

	var requests errgroup.Group
	client := &http.Client{Timeout: 4 * volumeWait}
	defer client.CloseIdleConnections()
	for i := range 50 {
		requests.Go(func() error {
			notes, err := requestNotes(c.ctx, client, publicAddr(c.others()[i%2]), "a-shop", "")
			if err == nil && !slices.Equal(notes, []string{"migrated"}) {
				err = fmt.Errorf("notes = %q, want one migration", notes)
			}
			return err
		})
	}
	c.must(requests.Wait())
	if out := c.ctl("ls", "-p", "shop-a"); !strings.Contains(out, "stopped") || len(c.containers("shop-a-worker")) > 0 {
		t.Errorf("the service that was stopped by hand has started:\n%s", out)
	}

	c.awaitOutput("sleeping", "preview", "ls")
	if out := c.ctl("exec", "shop-a-web", "--", "/notes", "list"); strings.TrimSpace(out) != "migrated" {
		t.Errorf("exec in a sleeping preview printed %q, want one migration", out)
	}
	t.Log(c.ctl("events", "-p", "shop-a"))
}
