package e2e

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

const (
	describedAsWorker = "it has never listened"
	standInEvent      = "stand-in for other containers"
	// quickRollout shortens the wait for a steady container.
	quickRollout = "x-orch: {rollout: {steady: 1s}}"
)

// startConsumers starts a cluster whose IMAGE is testdata/consumer.
func startConsumers(t *testing.T, nodes int) (*cluster, context.Context) {
	t.Helper()
	if binaries.Engine != "docker" {
		testutil.Missing(t, "needs a Docker Engine")
	}

	image := testdataImage(t, "consumer")
	c, ctx := startCluster(t, nodes, "")
	c.image = image
	return c, ctx
}

// deployServices applies the services of a Compose file, and waits for them.
func (c *cluster) deployServices(services ...string) (output string, err error) {
	c.t.Helper()
	file := "name: shop\nvolumes: {data: {}}\nservices:\n  " + strings.Join(services, "\n  ") + "\n"
	path, err := c.WriteSpec("compose", strings.ReplaceAll(file, "IMAGE", c.image))
	c.must(err)

	return c.via.Ctl(c.ctx, "apply", "--yes", "--wait", "8m", "-f", path)
}

func (c *cluster) mustDeployServices(services ...string) string {
	c.t.Helper()
	out, err := c.deployServices(services...)
	c.must(err)
	return out
}

func (c *cluster) awaitNoWorker(service string) {
	c.t.Helper()
	c.await(service+" is no worker", func() error {
		if out := c.ctl("describe", service); strings.Contains(out, describedAsWorker) {
			return errors.New(out)
		}
		return nil
	})
}

func TestWorkerNeverRunsTwice(t *testing.T) {
	runParallel(t)
	c, _ := startConsumers(t, 2)
	beat := func(version int, more string) string {
		return fmt.Sprintf("beat: {image: IMAGE, environment: {V: v%d}, command: [-job, 1s], %s}", version, more)
	}

	checkOneContainer := c.watchOneContainer("beat")
	c.mustDeployServices(beat(1, quickRollout))
	c.awaitOutput(describedAsWorker, "describe", "beat")

	plan := c.mustDeployServices(beat(2, quickRollout))
	if !strings.Contains(plan, "it is a worker") || !strings.Contains(plan, "start-first") || strings.Contains(plan, "killed") {
		t.Errorf("the output of apply must name the worker and the way out, and no kill:\n%s", plan)
	}

	c.ctl("rollback", "beat", "--yes", "--wait", "5m")
	home := c.node(c.awaitHealthy("beat", 1)[0].Node)
	c.ctl("node", "drain", home.ID)
	c.awaitHealthy("beat", 1, c.others(home)...)

	if started := checkOneContainer(); started != 4 {
		t.Errorf("%d containers were started, want 4", started)
	}

	c.mustDeployServices(beat(3, quickRollout+", deploy: {update_config: {order: start-first}}"))
	c.expectOutput(standInEvent, "events", "beat")
}

func TestBrokenUpdateLeavesTwoOfThreeWorkers(t *testing.T) {
	runParallelIdle(t)
	c, _ := startConsumers(t, 1)
	const worker = "worker: {image: IMAGE, deploy: {replicas: 3}, command: [%s]}"

	c.mustDeployServices(fmt.Sprintf(worker, "-job, 0s"))
	c.awaitOutput(describedAsWorker, "describe", "worker")
	before := c.containers("worker")

	if out, err := c.deployServices(fmt.Sprintf(worker, "-crash")); err == nil || !strings.Contains(out, "is rolled back") {
		t.Fatalf("apply = %v, want a rollback:\n%s", err, out)
	}
	waitForRevision(t, stepContext(t, c.ctx, c.waitTime), c.via, "worker", 3, "good")
	c.awaitHealthy("worker", 3)

	kept := slices.DeleteFunc(c.containers("worker"), func(id string) bool { return !slices.Contains(before, id) })
	if events := c.ctl("events", "worker"); len(kept) != 2 || strings.Contains(events, standInEvent) {
		t.Errorf("%d containers kept running, want 2 and no stand-in:\n%s", len(kept), events)
	}
}

func TestUndeclaredServersKeepTheirStandIns(t *testing.T) {
	runParallelIdle(t)
	c, _ := startConsumers(t, 1)
	services := func(version int) []string {
		common := fmt.Sprintf("image: IMAGE, environment: {V: v%d}", version)
		return []string{
			"slow: {" + common + ", command: [-listen, 'tcp,:7000', -delay, 2m], " + quickRollout + "}",
			"socket: {" + common + ", command: [-listen, 'unix,run/app.sock'], " +
				"x-orch: {rollout: {steady: 1s}, volumes: [{name: run, target: /run, scope: node}]}}",
		}
	}

	c.mustDeployServices(services(1)...)
	c.waitTime += 2 * time.Minute
	for service, addr := range map[string]string{"socket": "run/app.sock", "slow": ":7000"} {
		c.awaitOutput("listening on "+addr, "logs", service)
		c.awaitNoWorker(service)
	}

	c.mustDeployServices(services(2)...)
	for _, service := range []string{"socket", "slow"} {
		c.expectOutput(standInEvent, "events", service)
		if out := c.ctl("describe", service); strings.Contains(out, describedAsWorker) {
			t.Errorf("%s has become a worker while its new container starts:\n%s", service, out)
		}
	}
}

func TestKillAfterTheGracePeriodIsReported(t *testing.T) {
	runParallel(t)
	c, _ := startConsumers(t, 1)
	const worker = "worker: {image: IMAGE, environment: {V: v%d}, command: [-job, 5s], stop_grace_period: %s, " +
		quickRollout + "}"
	const killed = "killed, because it did not exit within 1s of its stop signal: raise stop_grace_period"

	c.mustDeployServices(fmt.Sprintf(worker, 1, "1s"))
	c.awaitOutput(describedAsWorker, "describe", "worker")

	if out := c.mustDeployServices(fmt.Sprintf(worker, 2, "1s")); !strings.Contains(out, "warning: worker/1 was "+killed) {
		t.Errorf("apply does not report the kill:\n%s", out)
	}
	c.expectOutput(killed, "events", "worker", "-o", "json")

	if out := c.mustDeployServices(fmt.Sprintf(worker, 3, "5m")); strings.Contains(out, "killed") {
		t.Errorf("the update that raises the grace period reports a kill:\n%s", out)
	}
}

// 'docker stop' uses the same timeout of the container as an engine that shuts down.
func TestEngineKnowsTheGracePeriod(t *testing.T) {
	runParallelIdle(t)
	c, ctx := startConsumers(t, 1)

	// Docker's default is 10 s.
	c.mustDeployServices("store: {image: IMAGE, command: [-job, 15s, -saved, /data/saved], volumes: ['data:/data'], " +
		"stop_grace_period: 5m, " + quickRollout + "}")
	ids := c.containers("store")

	c.via.Kill()
	_, err := testcluster.Docker(ctx, "stop", ids[0])
	c.must(err)

	if _, err := os.Stat(filepath.Join(c.via.VolumeDir(), "data", "saved")); err != nil {
		t.Errorf("the container was killed before it had saved: %v", err)
	}
}

func TestSiteServesWhileItsWorkerFinishesAJob(t *testing.T) {
	runParallel(t)
	c, ctx := startConsumers(t, 2)
	c.mustDeployServices(
		"worker: {image: IMAGE, command: [-job, 1h], volumes: ['data:/data'], stop_grace_period: 10m, "+quickRollout+"}",
		"web: {image: IMAGE, command: [-listen, 'tcp,:8000'], volumes: ['data:/data'], ports: ['80:8000'], "+quickRollout+"}")
	c.awaitOutput(describedAsWorker, "describe", "worker")

	home := c.owner("data")
	worker, web := c.containers("worker"), c.containers("web")
	c.HTTP.Timeout = time.Minute // the proxy holds requests during the move, which a busy engine prolongs
	stop, load := startGETs(t, ctx, c.others(home))
	defer stop()

	c.ctl("node", "drain", home.ID)
	c.awaitOutput("finishing the job", "logs", "worker")
	c.awaitOutput("worker/1 has up to 10m", "status")

	c.must(c.getStatus(home.URL("/"), http.StatusOK, 20))
	if now := c.containers("web"); !slices.Equal(now, web) {
		t.Fatalf("containers of web = %v, want %v until the job has ended", now, web)
	}

	_, err := testcluster.Docker(ctx, "kill", "--signal", "USR1", worker[0])
	c.must(err)
	c.awaitHealthy("web", 1, c.others(home)...)
	c.awaitHealthy("worker", 1, c.others(home)...)

	if failures := load.Failures(); len(failures) > 0 {
		t.Errorf("%d requests failed; the first: %+v", len(failures), failures[0])
	}
}
