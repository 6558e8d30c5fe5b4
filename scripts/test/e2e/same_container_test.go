package e2e

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// countingFile counts its runs outside any volume, and in its copy of a directory.
const countingFile = `name: shop
services:
  web:
    image: IMAGE
    command: [sh, -c, 'echo x | tee -a /site/runs >>/runs; echo "run $$(wc -l </runs)"; exec httpd -f -p 8000 -h /site']
    restart: always
    expose: [8000]
    volumes: ["data:/data", {type: bind, source: ./site, target: /site, x-orch: {as: copy}}]
    configs: [{source: settings, target: /etc/settings}]
    x-orch: {hosts: [shop.test], health: {path: /runs}, rollout: {steady: 100ms}}
volumes: {data: {}}
configs: {settings: {file: ./site/settings}}
`

// pidFileService refuses to start beside its PID file, as Rails does, and has to be killed.
const pidFileService = `  rails:
    image: IMAGE
    command: [sh, -c, 'mkdir /server.pid || exit 1; trap "" TERM; httpd -f -p 8000 -h /etc']
    stop_grace_period: 1s
    expose: [8000]
    x-orch: {private: true, health: {path: /passwd}, rollout: {steady: 100ms}}
`

func (c *cluster) writeCountingProject(yaml string) string {
	path := c.previewFile(yaml)
	site := filepath.Join(filepath.Dir(path), "site")
	c.must(os.MkdirAll(site, 0o755))
	c.must(os.WriteFile(filepath.Join(site, "settings"), []byte("whole\n"), 0o644))
	return path
}

// awaitRun waits until the only container of a service of countingFile serves its nth run, and returns its ID.
func (c *cluster) awaitRun(service string, n int) string {
	c.t.Helper()
	c.awaitSuccess(fmt.Sprintf("%d %[1]d whole", n), "exec", service, "--",
		"sh", "-c", "echo $(wc -l </runs) $(wc -l </site/runs) $(cat /etc/settings)")
	c.awaitHealthy(service, 1)
	return c.containers(service)[0]
}

// killProcessOf kills a container behind the engine's back, as the kernel would.
func (c *cluster) killProcessOf(id string) (killedAt time.Time) {
	c.t.Helper()
	out, err := testcluster.Docker(c.ctx, "inspect", "--format", "{{.State.Pid}}", id)
	c.must(err)
	pid, _ := strconv.Atoi(out)
	if pid <= 1 {
		c.t.Fatalf("process of container %s = %q, want one that runs", id, out)
	}

	killedAt = time.Now()
	c.must(syscall.Kill(pid, syscall.SIGKILL))
	return killedAt
}

func TestComposeContainerKeepsItsFiles(t *testing.T) {
	runParallel(t)
	c := newVolumeCluster(t, 1, busyboxImage(t))
	c.ctl("apply", "--yes", "-f", c.writeCountingProject(countingFile))
	id := c.awaitRun("web", 1)
	followed := c.followLogs(c.via, "web")

	c.killProcessOf(id)
	c.awaitRun("web", 2)
	c.killProcessOf(id)
	c.awaitRun("web", 3)
	if out := c.expectOutput("run 2", "logs", "--previous", "web"); strings.Count(out, "run ") != 1 {
		t.Errorf("the crash log has other runs than the second:\n%s", out)
	}

	c.ctl("stop", "web")
	c.expectOutput("run 3", "logs", "web/1")
	c.ctl("start", "web")
	if got := c.awaitRun("web", 4); got != id {
		t.Errorf("container = %s, want %s again", got, id)
	}

	c.await("the followed log has each run once", func() error {
		if out := followed(); !strings.Contains(out, "run 4") || strings.Count(out, "run ") != 4 {
			return errors.New(out)
		}
		return nil
	})

	c.ctl("restart", "web")
	c.awaitRun("web", 1)
	if out := c.ctl("logs", "web"); strings.Count(out, "run ") != 5 {
		t.Errorf("the log does not have each of five runs once:\n%s", out)
	}
	if died := strings.Count(c.ctl("events", "-o", "json"), `"died"`); died != 2 {
		t.Errorf("%d exits were reported, want 2", died)
	}
}

func TestSleepingPreviewKeepsItsContainersUnlessTheyCannotStart(t *testing.T) {
	runParallel(t)
	c := newVolumeCluster(t, 1, busyboxImage(t))
	file := c.writeCountingProject(strings.Replace(countingFile, "services:\n", "services:\n"+pidFileService, 1))
	c.ctl("project", "create", "shop", "--preview-domain", "test", "--preview-auth", "none")
	c.ctl("preview", "up", "a", "-p", "shop", "-f", file)
	c.awaitRun("shop-a-web", 1)
	c.awaitHealthy("shop-a-rails", 1)
	rails := c.containers("shop-a-rails")

	status, err := c.via.Status(c.ctx)
	c.must(err)
	c.ctl("project", "set", "shop", "--sleep-after", "5s")
	c.awaitOutput("sleeping", "preview", "ls")
	c.await("the preview's network is removed", func() error {
		out, err := testcluster.Docker(c.ctx, "network", "ls", "-q", "--filter", "label=orch.cluster="+status.ClusterID)
		if out != "" {
			return errors.New(out)
		}
		return err
	})

	c.ctl("project", "set", "shop", "--sleep-after", "1h")
	c.awaitRun("shop-a-web", 2)
	c.awaitHealthy("shop-a-rails", 1)
	if slices.Equal(c.containers("shop-a-rails"), rails) {
		t.Error("the container with a stale PID file runs, want a new one")
	}
	c.awaitOutput("2 starts failed after it was killed", "events", "-p", "shop-a", "-o", "json")
	c.awaitSuccess("whole", "exec", "shop-a-rails", "--", "wget", "-qO-", "http://web:8000/settings")
}

const restartCostFile = `name: shop
services:
  web:
    image: IMAGE
    init: true
    restart: always
    ports: ["80:8000"]
    tmpfs: [/data]
    x-orch: {hosts: [shop.test]}
`

// TestRestartCost is a benchmark. It alternates between killing a container of a Compose service and one that Docker
// restarts, each until its first response on the published port, and prints the medians.
func TestRestartCost(t *testing.T) {
	runAlone(t, isBenchmark)
	if os.Getenv("BENCH_RESTART") == "" || os.Getuid() != 0 {
		testutil.NotApplicable(t, "run make bench-restart as root")
	}

	rounds := 11
	if n, err := strconv.Atoi(os.Getenv("RUNS")); err == nil && n > 0 {
		rounds = n
	}

	c := newVolumeCluster(t, 1, testdataImage(t, "notes"))
	c.ctl("apply", "--yes", "-f", c.previewFile(restartCostFile))
	id := c.containers("web")[0]

	// Compose gives a project a network too, on which a start takes longer.
	network, err := testcluster.Docker(c.ctx, "network", "create", "orch-test-restart-"+id[:12])
	c.must(err)
	defer testcluster.Docker(context.WithoutCancel(c.ctx), "network", "rm", network)

	published := c.via.IP + ":18000"
	plain, err := testcluster.Docker(c.ctx, "run", "--detach", "--init", "--restart", "always", "--network", network,
		"--tmpfs", "/data", "--publish", published+":8000", c.image)
	c.must(err)
	defer testcluster.Docker(context.WithoutCancel(c.ctx), "rm", "--force", plain)

	var ours, theirs []time.Duration
	for range rounds {
		c.awaitStableRun(id)
		ours = append(ours, c.timeRestart(id, publicAddr(c.via)))
		c.awaitHealthy("web", 1)

		c.awaitStableRun(plain)
		theirs = append(theirs, c.timeRestart(plain, published))
	}

	fmt.Printf("from a kill to the first response: orch %.0f ms, Docker %.0f ms; ratio %.2f (target 1.20)\n",
		medianOf(ours).Seconds()*1000, medianOf(theirs).Seconds()*1000, float64(medianOf(ours))/float64(medianOf(theirs)))
}

// awaitStableRun waits until a container has run for so long that neither orch nor Docker delays its next start.
func (c *cluster) awaitStableRun(id string) {
	const stableAfter = 13 * time.Second
	c.await("the container has run for a while", func() error {
		out, err := testcluster.Docker(c.ctx, "inspect", "--format", "{{.State.StartedAt}}", id)
		if started, _ := time.Parse(time.RFC3339Nano, out); time.Since(started) < stableAfter {
			return errors.Join(err, fmt.Errorf("it started at %s", out))
		}
		return err
	})
}

// timeRestart kills a container, and returns how long it takes until an address responds again.
func (c *cluster) timeRestart(id, addr string) time.Duration {
	// A connection to a container that is starting may hang until its first packet is sent again.
	client := &http.Client{Timeout: 50 * time.Millisecond, Transport: &http.Transport{DisableKeepAlives: true}}
	request := func() error {
		_, err := requestNotes(c.ctx, client, addr, "shop", "")
		return err
	}
	c.await("it responds", request)

	killedAt := c.killProcessOf(id)
	ctx := stepContext(c.t, c.ctx, time.Minute)
	c.must(testcluster.PollEvery(ctx, time.Millisecond, func() error {
		if request() == nil {
			return errors.New("it still responds")
		}
		return nil
	}))

	c.must(testcluster.PollEvery(ctx, 5*time.Millisecond, request))
	return time.Since(killedAt)
}
