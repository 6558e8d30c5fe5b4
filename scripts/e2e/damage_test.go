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

	"orch/scripts/testcluster"
)

// TestDamagedLog: a byte of a command changes on a disk. The node says so, names the folder and
// what to type, and has all from the others after that; its container stays.
func TestDamagedLog(t *testing.T) {
	works(t)
	c, ctx := cluster(t, 3, movable(3, 3))
	if _, err := c.Nodes[0].WaitHealthy(within(t, ctx, 60*time.Second), 3); err != nil {
		t.Fatal(err)
	}
	leader, err := c.Leader(within(t, ctx, 10*time.Second))
	if err != nil {
		t.Fatal(err)
	}
	hit := c.Nodes[2]
	if hit == leader {
		hit = c.Nodes[1]
	}
	data := filepath.Join(hit.Dir, "data")
	anew := func() (string, error) {
		out, err := exec.CommandContext(ctx, filepath.Join(programs.Dir, "orchd"), "anew", "--data-dir", data).CombinedOutput()
		return string(out), err
	}
	hit.Kill()
	log := filepath.Join(data, "raft.db")
	b, err := os.ReadFile(log)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(log, bytes.ReplaceAll(b, []byte("ACTS_DATA"), []byte("ACTS_DATE")), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := hit.Start(ctx); err != nil && !errors.Is(err, testcluster.ErrExited) {
		t.Fatal(err)
	}
	err = testcluster.Poll(within(t, ctx, 30*time.Second), 50*time.Millisecond, func() error {
		if hit.Running() {
			return errors.New("it runs with a damaged log")
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if said := hit.Log(3); !strings.Contains(said, data) || !strings.Contains(said, "orchd anew") {
		t.Errorf("it does not say what is damaged, and what to type:\n%s", said)
	}
	if out, err := anew(); err != nil || !strings.Contains(out, "orchctl join "+leader.IP+":7480") {
		t.Fatalf("%v: %s", err, out)
	}
	if out, err := anew(); err == nil || !strings.Contains(out, "orchctl join") {
		t.Errorf("a second time: %v: %s", err, out)
	}
	if err := hit.Start(ctx); err != nil {
		t.Fatal(err)
	}
	if out, err := hit.Join(ctx, leader); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if _, err := hit.WaitHealthy(within(t, ctx, 60*time.Second), 3); err != nil {
		t.Error(err)
	}
	if out, err := anew(); err == nil || !strings.Contains(out, "in use by another orchd") {
		t.Errorf("while orchd runs: %v: %s", err, out)
	}
}
