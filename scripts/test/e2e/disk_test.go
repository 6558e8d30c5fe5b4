package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// A leader whose disk is full steps down, keeps serving and reports the problem. It recovers
// automatically once there is space.
func TestLeaderWithFullDiskStepsDownAndRecovers(t *testing.T) {
	runParallel(t)
	useRaceDetector(t)
	c, ctx, leader, small := clusterWithSmallDisk(t, 3)
	err := testcluster.Poll(stepContext(t, ctx, 20*time.Second), 100*time.Millisecond, func() error {
		_, err := leader.Ctl(ctx, "transfer", small.ID)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	free := fillDisk(t, small)
	expectFenced := func(want bool) { waitForFenced(t, ctx, c, small, want) }
	expectFenced(true)
	err = testcluster.Poll(stepContext(t, ctx, 20*time.Second), 50*time.Millisecond, func() error {
		if now, err := c.Leader(ctx); err != nil || now == small {
			return fmt.Errorf("leader is %+v (%v)", now, err)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for range 50 {
		resp, err := c.HTTP.Get(small.URL("/api/v1/categories"))
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode >= 300 {
			t.Fatalf("status with a full disk = %s, want success", resp.Status)
		}
	}
	free()
	expectFenced(false)
}

// A node with a full disk gets no updates through its Raft log. Its containers must still move one
// at a time and stop there, and no request may fail, not even through that node.
func TestDrainNodeWithFullDisk(t *testing.T) {
	runParallel(t)
	useRaceDetector(t)
	c, ctx, leader, small := clusterWithSmallDisk(t, 6)
	var before []testcluster.Row
	err := testcluster.Poll(stepContext(t, ctx, 90*time.Second), 50*time.Millisecond, func() error {
		rows, err := leader.PS(ctx)
		if before = rowsOn(rows, small.ID); err == nil && len(before) != 2 {
			err = fmt.Errorf("%d rows on %s", len(before), small.ID)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	free := fillDisk(t, small)
	waitForFenced(t, ctx, c, small, true)
	stop, load := startGETs(t, ctx, c.Nodes)
	began := time.Now()
	if out, err := leader.Ctl(ctx, "drain", small.ID, "--deadline", "5m"); err != nil {
		t.Fatalf("%v %s", err, out)
	}
	err = testcluster.Poll(stepContext(t, ctx, 60*time.Second), 50*time.Millisecond, func() error {
		rows, err := leader.PS(ctx)
		if err == nil && len(rowsOn(rows, small.ID)) > 0 {
			err = fmt.Errorf("rows still on the node: %+v", rowsOn(rows, small.ID))
		}
		if err == nil {
			err = checkRows(rows, 6, binaries.Image)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("drained after %s", time.Since(began).Round(time.Millisecond))
	if out, err := small.Ctl(ctx, "ps"); err != nil || strings.Contains(out, " "+small.ID+" ") {
		t.Errorf("the drained node still lists its own containers: %v\n%s", err, out)
	}
	stop()
	for _, f := range load.Failures() {
		t.Error("failed:", f)
	}
	free()
	waitForFenced(t, ctx, c, small, false)
}

// clusterWithSmallDisk starts three nodes with the given number of containers. It returns the
// leader and a follower whose data is on a small disk.
func clusterWithSmallDisk(t *testing.T, containers int) (c *cluster, ctx context.Context, leader, small *testcluster.Node) {
	t.Helper()
	if os.Getuid() != 0 {
		testutil.Missing(t, "a small disk can only be mounted by root")
	}
	c, ctx = startCluster(t, 3, actsSpec(containers, containers))
	if _, err := c.Nodes[0].WaitHealthy(stepContext(t, ctx, 60*time.Second), containers); err != nil {
		t.Fatal(err)
	}
	leader, err := c.Leader(ctx)
	if err != nil {
		t.Fatal(err)
	}
	small = c.Nodes[0]
	if small == leader {
		small = c.Nodes[1]
	}
	restartOnSmallDisk(t, ctx, c, small)
	return c, ctx, leader, small
}

// restartOnSmallDisk moves a node's data to a small disk.
func restartOnSmallDisk(t *testing.T, ctx context.Context, c *cluster, small *testcluster.Node) {
	t.Helper()
	if err := small.Stop(10 * time.Second); err != nil {
		t.Fatal(err)
	}
	mountSmallDisk(t, small, filepath.Join(small.Dir, "data"))
	if err := small.Start(ctx); err != nil {
		t.Fatal(err)
	}
	waitUntilServing(t, c)
}

// fillDisk fills a node's disk until free is called.
func fillDisk(t *testing.T, small *testcluster.Node) (free func()) {
	t.Helper()
	fill := filepath.Join(small.Dir, "data", "fill")
	f, err := os.Create(fill)
	if err != nil {
		t.Fatal(err)
	}
	_, err = io.Copy(f, zeroReader{})
	f.Close() // an open file would keep its space after removal
	if !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("filling the disk: %v", err)
	}
	return func() {
		if err := os.Remove(fill); err != nil {
			t.Fatal(err)
		}
	}
}

var fencedRE = regexp.MustCompile(`IMPAIRED\s+fenced`)

// waitForFenced waits until a node's reported fenced state equals want.
func waitForFenced(t *testing.T, ctx context.Context, c *cluster, n *testcluster.Node, want bool) {
	t.Helper()
	err := testcluster.Poll(stepContext(t, ctx, 40*time.Second), 50*time.Millisecond, func() error {
		// Cause a write, because the log of an idle cluster needs no space.
		resp, err := c.HTTP.Get(c.Nodes[2].URL("/api/v1/categories"))
		if err != nil {
			return err
		}
		resp.Body.Close()
		out, err := n.Ctl(ctx, "status")
		if err == nil && fencedRE.MatchString(out) != want {
			err = fmt.Errorf("want fenced = %v in status:\n%s", want, out)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// mountSmallDisk mounts a 32 MiB file system over a node's data directory and copies the data to
// it. The cleanup restores the old data, which is needed to find and remove the node's containers.
func mountSmallDisk(t *testing.T, n *testcluster.Node, dir string) {
	t.Helper()
	original := dir + ".aside"
	if err := os.Rename(dir, original); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=32m,mode=0700"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		n.Kill()
		err := syscall.Unmount(dir, syscall.MNT_DETACH)
		if err = errors.Join(err, os.Remove(dir), os.Rename(original, dir)); err != nil {
			t.Error(err)
		}
	})
	if err := os.CopyFS(dir, os.DirFS(original)); err != nil {
		t.Fatal(err)
	}
	err := filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
		if err != nil {
			return err
		}
		mode := os.FileMode(0o600)
		if d.IsDir() {
			mode = 0o700
		}
		return os.Chmod(path, mode)
	})
	if err != nil {
		t.Fatal(err)
	}
}

// zeroReader returns endless zeros.
type zeroReader struct{}

func (zeroReader) Read(p []byte) (int, error) { clear(p); return len(p), nil }
