package e2e

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// migratingFile has a database, and a service whose every version runs a migration.
const migratingFile = `name: shop
services:
  db:
    image: IMAGE
    expose: [8000]
    volumes: ["data:/data"]
    x-orch: {hosts: [db.test], rollout: {steady: 1s, healthy_within: 5m}}
  web:
    image: IMAGE
    expose: [8000]
    environment: {VERSION: "%d"}
    depends_on: [db]
    x-orch: {before: [/notes, list], rollout: {steady: 1s, healthy_within: 5m}}
volumes: {data: }
x-orch: {backup: {every: 24h}}
`

// TestCheckpointCost prints the time that a checkpoint adds to an apply, and the phases of a rollback with data.
// The volume has 1 GiB in 1,000 files, of which ten are rewritten before each copy.
func TestCheckpointCost(t *testing.T) {
	runAlone(t, isBenchmark)
	if os.Getenv("BENCH_CHECKPOINTS") == "" {
		testutil.NotApplicable(t, "run 'make bench-checkpoints'")
	}
	const files, changed, runs = 1000, 10, 5
	disk := t.TempDir() // on tmpfs, each round would read all files instead of the changed ones
	c := newVolumeCluster(t, 2, testdataImage(t, "notes"), func(n *testcluster.Node) {
		n.VolumeDisk = filepath.Join(disk, n.ID)
	})
	c.ctl("backup", "init", filepath.Join(disk, "repository"))
	c.timeRelease(0)
	dir, content := filepath.Join(c.owner("data").VolumeDir(), "data"), make([]byte, 1<<30/files)
	rewrite := func(from, count int) {
		for i := range count {
			rand.Read(content)
			c.must(os.WriteFile(filepath.Join(dir, strconv.Itoa(from+i)), content, 0o600))
		}
	}
	rewrite(0, files)
	c.backUp("data")
	c.backUp("data") // the other slot

	stopWrites := c.startTimedWrites()
	var with, without []time.Duration
	for run := range runs {
		without = append(without, c.timeRelease(2*run+1, "--no-checkpoint"))
		rewrite(run*changed, changed)
		with = append(with, c.timeRelease(2*run+2))
		c.await("the checkpoint is stored", func() error {
			if latest := c.deployments()[0]; latest.Checkpoint.Status != "stored" {
				return fmt.Errorf("the latest deployment = %+v", latest)
			}
			return nil
		})
	}
	writes := stopWrites()
	slices.Sort(with)
	slices.Sort(without)
	t.Logf("a checkpoint adds %s (medians of %v and %v)", with[runs/2]-without[runs/2], with, without)
	t.Logf("%d of %d requests failed; the longest gap was %s", writes.failed, writes.sent, writes.gap)
	if writes.failed > 0 {
		t.Errorf("%d requests failed, want none; the last: %v", writes.failed, writes.lastErr)
	}

	rewrite(runs*changed, changed)
	stopWrites = c.startTimedWrites()
	phases := c.timeRollback(c.deployments()[1].Number)
	c.addNote("db", "back")
	down := stopWrites().gap
	t.Logf("a rollback with data: down for %s, which is %s more than saving and restoring; its phases: %v",
		down, down-phases["saving"]-phases["restoring"], phases)
}

// timeRelease returns how long an apply of migratingFile takes, and then waits for its rollout.
func (c *cluster) timeRelease(version int, flags ...string) time.Duration {
	c.t.Helper()
	file, err := c.WriteSpec("shop", strings.ReplaceAll(fmt.Sprintf(migratingFile, version), "IMAGE", c.image))
	c.must(err)
	start := time.Now()
	c.ctl(append([]string{"apply", "--yes", "--wait", "0", "-f", file}, flags...)...)
	took := time.Since(start).Round(time.Millisecond)
	c.ctl("apply", "--yes", "--wait", "5m", "-f", file)
	return took
}

// timeRollback returns the durations of the phases of a rollback with data.
func (c *cluster) timeRollback(to int) map[string]time.Duration {
	c.t.Helper()
	result := make(chan error, 1)
	go func() {
		_, err := c.via.Ctl(c.ctx, "rollback", "-p", "shop", "--with-data", "--to", strconv.Itoa(to), "--yes")
		result <- err
	}()
	phases, last := map[string]time.Duration{}, time.Now()
	for tick := time.Tick(100 * time.Millisecond); len(result) == 0; <-tick {
		if phase, _, _ := strings.Cut(c.deployments()[0].Progress, " "); phase != "" {
			phases[phase] += time.Since(last).Round(time.Millisecond)
		}
		last = time.Now()
	}
	c.must(<-result)
	return phases
}

type timedWrites struct {
	sent, failed int
	lastErr      error
	gap          time.Duration // the longest between two that succeeded
}

// startTimedWrites writes to db until stop, which waits for one more success.
func (c *cluster) startTimedWrites() (stop func() timedWrites) {
	ctx, cancel := context.WithCancel(c.ctx)
	var w timedWrites
	var writing sync.WaitGroup
	writing.Go(func() {
		last := time.Now()
		for tick := time.Tick(20 * time.Millisecond); c.ctx.Err() == nil; <-tick {
			w.sent++
			if _, err := requestNotes(c.ctx, c.HTTP, publicAddr(c.via), "db", strconv.Itoa(w.sent)); err != nil {
				w.failed, w.lastErr = w.failed+1, err
				continue
			}
			w.gap, last = max(w.gap, time.Since(last).Round(time.Millisecond)), time.Now()
			if ctx.Err() != nil {
				return
			}
		}
	})
	return func() timedWrites {
		cancel()
		writing.Wait()
		return w
	}
}
