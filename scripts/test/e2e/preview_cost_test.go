package e2e

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

const benchmarkFile = `services:
  web:
    image: IMAGE
    ports: ["127.0.0.1:PORT:8000"]
    mem_limit: 64m
    depends_on: [db]
    volumes: ["data:/data"]
    x-orch: {hosts: [shop.test], rollout: {steady: 100ms, healthy_within: 5m}}
  db:
    image: IMAGE
    expose: [8000]
    mem_limit: 64m
    x-orch: {private: true, rollout: {steady: 100ms, healthy_within: 5m}}
volumes: {data: {}}
`

// newPreviewBenchmark starts one node that runs the project shop, and returns the project's file.
func newPreviewBenchmark(t *testing.T, image string) (c *cluster, file string) {
	c = newVolumeCluster(t, 1, image)
	file = c.previewFile(strings.Replace(benchmarkFile, `ports: ["127.0.0.1:PORT:8000"]`, "expose: [8000]", 1))
	c.ctl("project", "create", "shop", "--preview-domain", "test", "--preview-auth", "none",
		"--max-previews", "100", "--sleep-after", "5s")
	c.ctl("apply", "--yes", "--wait", "0", "-p", "shop", "-f", file)
	return c, file
}

func previewBenchmarkImage(t *testing.T) string {
	if os.Getenv("BENCH_PREVIEWS") == "" {
		testutil.NotApplicable(t, "run make bench-previews")
	}
	return testdataImage(t, "notes")
}

// TestWakeCost is a benchmark. It alternates between a request to a sleeping preview and 'compose up' of the
// same file, each until the first response, and prints the medians.
func TestWakeCost(t *testing.T) {
	runAlone(t, isBenchmark)
	c, file := newPreviewBenchmark(t, previewBenchmarkImage(t))
	programs := debian13Programs(t)
	composeFile := filepath.Join(t.TempDir(), "compose.yaml")
	c.must(os.WriteFile(composeFile, []byte(strings.NewReplacer("IMAGE", c.image, "127.0.0.1:PORT", c.via.IP+":18000").Replace(benchmarkFile)), 0o600))
	compose := func(args ...string) {
		args = append([]string{"-f", composeFile, "-p", strings.ReplaceAll(c.image[strings.LastIndex(c.image, "notes"):], ":", "-")}, args...)
		if out, err := exec.CommandContext(context.WithoutCancel(c.ctx), filepath.Join(programs, "docker-compose"), args...).CombinedOutput(); err != nil {
			t.Fatalf("compose %q: %v\n%s", args, err, out)
		}
	}
	t.Cleanup(func() { compose("down", "--volumes") })
	c.ctl("preview", "up", "a", "-p", "shop", "-f", file)
	client := &http.Client{Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true}}
	var ours, theirs []time.Duration
	for range 5 {
		began := time.Now()
		compose("up", "--detach")
		c.must(testcluster.PollEvery(c.ctx, 5*time.Millisecond, func() error {
			_, err := requestNotes(c.ctx, client, c.via.IP+":18000", "a-shop", "")
			return err
		}))
		theirs = append(theirs, time.Since(began))
		compose("down")
		c.awaitOutput("sleeping", "preview", "ls")
		c.awaitNoRunningContainers("shop-a-web", "shop-a-db")
		began = time.Now()
		_, err := requestNotes(c.ctx, client, publicAddr(c.via), "a-shop", "")
		c.must(err)
		ours = append(ours, time.Since(began))
	}
	fmt.Printf("first response: waking %.2f s, compose up %.2f s; difference %+.2f s\n",
		medianOf(ours).Seconds(), medianOf(theirs).Seconds(), (medianOf(ours) - medianOf(theirs)).Seconds())
}

// TestSleepCost is a benchmark. It compares, at the same time, the CPU time of two idle nodes that run the
// same project. One of them also has 100 sleeping previews of it.
func TestSleepCost(t *testing.T) {
	runAlone(t, isBenchmark)
	const previews, span = 100, 30 * time.Second
	image := previewBenchmarkImage(t)
	without, _ := newPreviewBenchmark(t, image)
	with, file := newPreviewBenchmark(t, image)
	client := &http.Client{Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true}}
	var creations errgroup.Group
	creations.SetLimit(6)
	for i := range previews {
		creations.Go(func() error {
			_, err := with.via.Ctl(with.ctx, "preview", "up", fmt.Sprint("pr-", i), "-p", "shop", "-f", file)
			if err == nil {
				_, err = requestNotes(with.ctx, client, publicAddr(with.via), fmt.Sprintf("pr-%d-shop", i), "data")
			}
			return err
		})
	}
	with.must(creations.Wait())
	with.await("only the project's containers are left", func() error {
		if rows, err := with.via.PS(with.ctx); err != nil || len(rows) != 2 {
			return errors.Join(err, fmt.Errorf("%d containers", len(rows)))
		}
		return nil
	})
	status, err := with.via.Status(with.ctx)
	with.must(err)
	with.await("only the project's network is left", func() error {
		out, err := testcluster.Docker(with.ctx, "network", "ls", "-q", "--filter", "label=orch.cluster="+status.ClusterID)
		if n := len(strings.Fields(out)); n > 1 {
			return fmt.Errorf("%d networks", n)
		}
		return err
	})
	fmt.Println("measuring orchd with the process ID", with.via.Pid())
	for tick, round := time.Tick(span), 0; round < 2; round++ {
		a, b := with.via.CPUTime(), without.via.CPUTime()
		<-tick
		a, b = with.via.CPUTime()-a, without.via.CPUTime()-b
		fmt.Printf("idle CPU in %v: %v with %d sleeping previews, %v with none; ratio %.2f\n",
			span, a.Round(time.Millisecond), previews, b.Round(time.Millisecond), float64(a)/float64(b))
	}
}
