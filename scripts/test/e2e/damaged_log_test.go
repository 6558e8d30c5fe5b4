package e2e

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
)

// A byte of the Raft log is corrupted on disk. The node does not start, and names the file and the
// command to run. After the reset it resyncs from the other nodes and keeps its container.
func TestDamagedLogIsReportedAndReset(t *testing.T) {
	runParallel(t)
	c, ctx := startCluster(t, 3, statelessSpec(3, 3))
	if _, err := c.Nodes[0].WaitHealthy(stepContext(t, ctx, 60*time.Second), 3); err != nil {
		t.Fatal(err)
	}
	leader, err := c.Leader(stepContext(t, ctx, 10*time.Second))
	if err != nil {
		t.Fatal(err)
	}
	victim := c.Nodes[2]
	if victim == leader {
		victim = c.Nodes[1]
	}
	data := filepath.Join(victim.Dir, "data")
	reset := func() (string, error) {
		out, err := exec.CommandContext(ctx, filepath.Join(binaries.Dir, "orchd"), "reset", "--data-dir", data).CombinedOutput()
		return string(out), err
	}
	victim.Kill()
	log := filepath.Join(data, "raft.db")
	b, err := os.ReadFile(log)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(log, bytes.ReplaceAll(b, []byte("ACTS_DATA"), []byte("ACTS_DATE")), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := victim.Start(ctx); !errors.Is(err, testcluster.ErrExited) {
		t.Fatalf("start with a damaged log: error = %v, want orchd to exit before it serves", err)
	}
	if output := victim.Log(3); !strings.Contains(output, log) || !strings.Contains(output, "orchd reset") {
		t.Errorf("the log does not name the file and the reset command:\n%s", output)
	}
	if out, err := reset(); err != nil || !strings.Contains(out, "orchctl join "+leader.IP+":7480") {
		t.Fatalf("%v: %s", err, out)
	}
	if out, err := reset(); err == nil || !strings.Contains(out, "orchctl join") {
		t.Errorf("second reset: %v: %s", err, out)
	}
	if err := victim.Start(ctx); err != nil {
		t.Fatal(err)
	}
	if out, err := victim.Join(ctx, leader); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if _, err := victim.WaitHealthy(stepContext(t, ctx, 60*time.Second), 3); err != nil {
		t.Error(err)
	}
	if out, err := reset(); err == nil || !strings.Contains(out, "in use by another orchd") {
		t.Errorf("reset while orchd is running: %v: %s", err, out)
	}
}
