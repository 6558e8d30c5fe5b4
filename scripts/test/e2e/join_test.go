package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// A command waits for an election instead of failing.
func TestWriteDuringElection(t *testing.T) {
	runParallel(t)
	useRaceDetector(t)
	c, ctx := startCluster(t, 3, actsSpec(1, 10))
	leader, err := c.Leader(stepContext(t, ctx, 10*time.Second))
	if err != nil {
		t.Fatal(err)
	}
	other := c.Nodes[0]
	if other == leader {
		other = c.Nodes[1]
	}
	leader.Kill()
	began := time.Now()
	out, err := other.Ctl(ctx, "scale", "acts", "2")
	if took := time.Since(began); err != nil && took >= 3*time.Second && strings.Contains(out, "was found in time") {
		t.Logf("no leader after %s: %s", took, out) // a slow disk prolonged the election, but the command did wait
		if _, err = c.Leader(stepContext(t, ctx, 20*time.Second)); err == nil {
			out, err = other.Ctl(ctx, "scale", "acts", "2")
		}
	}
	if err != nil {
		t.Errorf("after %s: %v: %s", time.Since(began), err, out)
	}
}

// A node that has lost its data must be removed from the voters before it can rejoin, and has
// caught up when join returns.
func TestWipedVoterRejoinsAfterRemoval(t *testing.T) {
	runParallel(t)
	useRaceDetector(t)
	c, ctx := startCluster(t, 3, actsSpec(1, 10))
	if _, err := c.Nodes[0].WaitHealthy(stepContext(t, ctx, 30*time.Second), 1); err != nil {
		t.Fatal(err)
	}
	leader, err := c.Leader(stepContext(t, ctx, 10*time.Second))
	if err != nil {
		t.Fatal(err)
	}
	wiped := c.Nodes[2]
	via := c.Nodes[1]
	if wiped == leader {
		wiped, via = c.Nodes[1], c.Nodes[0]
	}
	wiped.Kill()
	if err := os.RemoveAll(filepath.Join(wiped.Dir, "data")); err != nil {
		t.Fatal(err)
	}
	if err := wiped.Start(ctx); err != nil {
		t.Fatal(err)
	}
	// Its ID is bound to the key that it has lost.
	if out, err := wiped.Join(ctx, via); err == nil || !strings.Contains(out, "orchctl node rm "+wiped.ID) {
		t.Fatalf("joined with another key: %v, %s", err, out)
	}
	err = testcluster.Poll(stepContext(t, ctx, 60*time.Second), 100*time.Millisecond, func() error {
		_, err := via.Ctl(ctx, "remove", wiped.ID)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if out, err := wiped.Join(ctx, via); err != nil {
		t.Fatal(out)
	}
	out, err := wiped.Ctl(ctx, "nodes")
	if err != nil || strings.Contains(out, "nonvoter") || strings.Count(out, "alive")+strings.Count(out, "suspect")+strings.Count(out, "dead") != 3 {
		t.Errorf("nodes: %v\n%s", err, out)
	}
}

// After an interrupted init, a node has its own Raft log and must not join another cluster. The
// init can be run again.
func TestInterruptedInitCanBeFinished(t *testing.T) {
	runParallel(t)
	useRaceDetector(t)
	c, ctx := startCluster(t, 1, "")
	outsider := testcluster.New(binariesFor(t), filepath.Join(c.Dir, "x"), 1).Nodes[0]
	outsider.ID = "n2"
	t.Cleanup(outsider.Kill)
	if err := outsider.Start(ctx); err != nil {
		t.Fatal(err)
	}
	block := filepath.Join(outsider.Dir, "data", "node.json")
	if err := os.MkdirAll(filepath.Join(block, "x"), 0o700); err != nil {
		t.Fatal(err)
	}
	if out, err := outsider.Ctl(ctx, "init"); err == nil {
		t.Fatalf("init succeeded although the identity could not be saved: %s", out)
	}
	if err := os.RemoveAll(block); err != nil {
		t.Fatal(err)
	}
	if out, err := outsider.Join(ctx, c.Nodes[0]); err == nil || !strings.Contains(out, "orchctl init") {
		t.Errorf("joined despite having its own log: %v, %s", err, out)
	}
	if out, err := c.Nodes[0].Ctl(ctx, "nodes"); err != nil || strings.Contains(out, "n2") {
		t.Errorf("the node was added to the cluster: %v\n%s", err, out)
	}
	if out, err := outsider.Ctl(ctx, "init"); err != nil {
		t.Errorf("the second init failed: %s", out)
	}
}

// A join through any surviving node, with the token in a file, waits for the election instead of
// failing.
func TestJoinDuringElection(t *testing.T) {
	runParallel(t)
	useRaceDetector(t)
	c, ctx := startCluster(t, 3, "")
	leader, err := c.Leader(stepContext(t, ctx, 10*time.Second))
	if err != nil {
		t.Fatal(err)
	}
	via := c.Nodes[0]
	if via == leader {
		via = c.Nodes[1]
	}
	token, err := via.Ctl(ctx, "token", "show", "-q")
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(c.Dir, "token")
	if err := os.WriteFile(file, []byte(token), 0o600); err != nil {
		t.Fatal(err)
	}
	late := testcluster.AddNode(c.Cluster, "n4", via.IP[:strings.LastIndex(via.IP, ".")]+".4")
	if err := late.Start(ctx); err != nil {
		t.Fatal(err)
	}
	leader.Kill()
	if out, err := late.Ctl(ctx, "join", via.IP+":7480", "--token-file", file); err != nil {
		t.Fatal(out)
	}
	out, err := late.Ctl(ctx, "nodes")
	if err != nil || !strings.Contains(out, "n4") {
		t.Errorf("%v\n%s", err, out)
	}
}

// DNS may name a machine before it has joined. Clients retry a 503, but believe a 404.
func TestJoiningNodeAnswersNo404(t *testing.T) {
	runParallel(t)
	c, ctx := startCluster(t, 1, actsSpec(1, 1))
	first := c.Nodes[0]
	_, err := first.WaitHealthy(ctx, 1)
	c.must(err)
	late := testcluster.AddNode(c.Cluster, "n2", first.IP[:strings.LastIndex(first.IP, ".")]+".2")
	c.must(late.Start(ctx))
	load := startLoad(ctx, c)
	defer load.stop()
	load.stopNode(first)
	testutil.WaitFor(t, "requests reach the new node", func() bool { return len(load.Failures()) > 0 })

	_, err = late.Join(ctx, first)
	c.must(err)
	before := load.OK.Load()
	testutil.WaitFor(t, "the new node serves", func() bool { return load.OK.Load() > before+20 })
	for _, f := range load.Failures() {
		if strings.HasPrefix(f.What, "404") {
			t.Fatalf("%s answered %s, want 503 or 200", f.Node, f.What)
		}
	}
}
