package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
)

// `orchctl chaos` kills the leader's daemon, crashes and pauses a container, and reports the
// impact. It reverts its faults even if it is killed.
func TestChaosCommandInjectsAndRevertsFaults(t *testing.T) {
	runParallel(t)
	useRaceDetector(t)
	dev := newClone(t, "process", 3)
	file := filepath.Join(dev.workDir, "deploy/acts.yaml")
	spec, err := os.ReadFile(file)
	changed := strings.NewReplacer("min: 1\n", "min: 3\n", "healthy_within: 30s", "healthy_within: 30s\n  steady: 1s").Replace(string(spec))
	if err = errors.Join(err, os.WriteFile(file, []byte(changed), 0o644)); err != nil {
		t.Fatal(err)
	}
	dev.start()
	node := dev.firstNode()
	ctx := stepContext(t, t.Context(), time.Minute)
	chaos := func(args ...string) (string, error) {
		return dev.run(append([]string{"bin/orchctl", "chaos", "--yes"}, args...))
	}
	if out, err := dev.run([]string{"bin/orchctl", "chaos", "crash"}); err == nil || !strings.Contains(out, "nothing was done") {
		t.Errorf("without a terminal or --yes: %v, %s", err, out)
	}

	var results []struct {
		Fault, Node, Service, Broken string
		Number, Requests, Failed     int
		Noticed                      float64 `json:"noticed_s"`
		NewLeader                    float64 `json:"new_leader_s"`
		Healthy                      float64 `json:"healthy_s"`
	}
	var out string
	if err := testcluster.Poll(ctx, 200*time.Millisecond, func() error { // the first rollout may still be in progress
		out, err = chaos("--pause", "1s", "-o", "json")
		if err != nil && !strings.Contains(out, "nothing was done") {
			t.Fatalf("%v\n%s", err, out)
		}
		return err
	}); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if err := json.Unmarshal([]byte(out), &results); err != nil || len(results) != 3 {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, c := range results {
		if c.Broken != "" || c.Requests == 0 || c.Healthy == 0 || c.Fault == "leader" && (c.Noticed == 0 || c.NewLeader < c.Noticed) ||
			c.Fault != "leader" && c.Service != "acts" {
			t.Errorf("result = %+v, want a complete and successful one", c)
		}
	}
	t.Logf("%s", out)

	before, err := node.WaitHealthy(ctx, 3)
	if err != nil {
		t.Fatal(err)
	}
	dev.killDuringPause(ctx, node)
	if after, err := node.WaitHealthy(ctx, 3); err != nil || after[1].Generation != before[1].Generation {
		t.Errorf("the paused container did not resume: before %+v, after %+v, %v", before, after, err)
	}

	if out, err := dev.run([]string{"bin/orchctl", "drain", "n3"}); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if out, err := chaos("crash"); err == nil || !strings.Contains(out, "orchctl node undrain n3") {
		t.Errorf("with a drained node: %v, %s", err, out)
	}
}

// firstNode returns a handle for querying the first node.
func (c *devCluster) firstNode() *testcluster.Node {
	return &testcluster.Node{ID: "n1", Socket: filepath.Join(c.stateDir, "node1/orchd.sock")}
}

// killDuringPause kills orchctl as soon as the container that it paused is marked unhealthy.
func (c *devCluster) killDuringPause(ctx context.Context, n *testcluster.Node) {
	c.t.Helper()
	cmd := exec.CommandContext(ctx, "bin/orchctl", "chaos", "pause", "--service", "acts/2", "--pause", "1m", "--rate", "0", "--yes")
	cmd.Dir, cmd.Env = c.workDir, c.env
	if err := cmd.Start(); err != nil {
		c.t.Fatal(err)
	}
	err := testcluster.Poll(ctx, 20*time.Millisecond, func() error {
		rows, err := n.PS(ctx)
		if err != nil {
			return err
		}
		if len(rows) < 2 || rows[1].Status {
			return fmt.Errorf("acts/2 is still healthy: %+v", rows)
		}
		return nil
	})
	cmd.Process.Kill()
	cmd.Wait() // it was killed
	if err != nil {
		c.t.Fatal(err)
	}
}
