package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
)

// Three of five nodes are lost permanently. 'orchctl recover' prints a preview and changes nothing
// without --yes. It then forms a cluster of the two survivors under load, without a failed request.
// A lost node that returns is excluded and can rejoin.
func TestRecoverFromLostQuorum(t *testing.T) {
	runParallel(t)
	useRaceDetector(t)
	c, ctx := startCluster(t, 5, actsSpec(2, 6))
	first := c.Nodes[0]
	if _, err := first.WaitHealthy(stepContext(t, ctx, 60*time.Second), 2); err != nil {
		t.Fatal(err)
	}
	waitUntilServing(t, c)
	survivors, lost := c.Nodes[:2], c.Nodes[2:]
	for _, n := range lost {
		n.Kill()
	}
	for _, n := range survivors {
		waitForNoLeader(t, ctx, n)
	}
	stop, load := startGETs(t, ctx, survivors)

	n := findRecoveryNode(t, ctx, survivors)
	out, err := n.Ctl(ctx, "recover")
	for _, want := range []string{"nothing was done: there is no terminal to prompt on; pass --yes", "LAST LOG ENTRY", "set its log aside and follow", "exclude (its"} {
		if err == nil || !strings.Contains(out, want) {
			t.Errorf("the preview lacks %q: %v\n%s", want, err, out)
		}
	}
	if s, err := n.Status(ctx); err != nil || s.Quorum {
		t.Fatalf("the preview changed the cluster: %+v, %v", s, err)
	}
	if out, err = n.Ctl(ctx, "recover", "--yes"); err != nil {
		t.Fatal(err)
	}
	t.Log(out)
	other := survivors[0]
	if other == n {
		other = survivors[1]
	}
	waitForRoles(t, ctx, n, map[string]string{n.ID: "leader", other.ID: "voter"})
	for _, x := range []*testcluster.Node{n, other} {
		if _, err := x.Ctl(ctx, "scale", "acts", "4"); err != nil {
			t.Error(err)
		}
	}
	for _, x := range []*testcluster.Node{n, other} {
		if _, err := x.WaitHealthy(stepContext(t, ctx, 60*time.Second), 4); err != nil {
			t.Fatal(err)
		}
	}
	stop()
	if bad := load.Failures(); len(bad) > 0 || load.OK.Load() == 0 {
		t.Errorf("%d requests failed of %d, first %+v", len(bad), load.OK.Load(), bad[0])
	}

	checkExcludedNodeRejoins(t, ctx, lost[0], n, other)
	c.expectEqualStates()
}

// checkExcludedNodeRejoins starts a node with its log from before the recovery, checks that it is
// excluded, and rejoins it with empty data.
func checkExcludedNodeRejoins(t *testing.T, ctx context.Context, old, leader, other *testcluster.Node) {
	t.Helper()
	if err := old.Start(ctx); err != nil {
		t.Fatal(err)
	}
	err := testcluster.Poll(stepContext(t, ctx, 20*time.Second), 50*time.Millisecond, func() error {
		out, err := old.Ctl(ctx, "status")
		if err == nil && (!strings.Contains(out, "excluded") || !strings.Contains(out, "join again")) {
			err = fmt.Errorf("the node does not report that it is excluded:\n%s", out)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := old.Stop(10 * time.Second); err != nil {
		t.Error(err)
	}
	data := filepath.Join(old.Dir, "data")
	if err := os.Rename(data, data+"-before"); err != nil {
		t.Fatal(err)
	}
	if err := old.Start(ctx); err != nil {
		t.Fatal(err)
	}
	if _, err := old.Join(ctx, leader); err != nil {
		t.Fatal(err)
	}
	waitForRoles(t, ctx, leader, map[string]string{leader.ID: "leader", other.ID: "voter", old.ID: "voter"})
}

// findRecoveryNode returns the survivor from which the cluster can be recovered.
func findRecoveryNode(t *testing.T, ctx context.Context, survivors []*testcluster.Node) *testcluster.Node {
	t.Helper()
	for _, n := range survivors {
		if out, err := n.Ctl(ctx, "recover"); err != nil && strings.Contains(out, "pass --yes") {
			return n
		} else if !strings.Contains(out, "has a newer log") {
			t.Fatalf("%v: %s", err, out)
		}
	}
	t.Fatal("every survivor reports that another one has a newer log")
	return nil
}

func waitForNoLeader(t *testing.T, ctx context.Context, n *testcluster.Node) {
	t.Helper()
	err := testcluster.Poll(stepContext(t, ctx, 20*time.Second), 50*time.Millisecond, func() error {
		s, err := n.Status(ctx)
		if err == nil && s.Leader != "" {
			err = fmt.Errorf("%s still knows the leader %s", n.ID, s.Leader)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// startGETs sends GET requests through nodes until stop is called. stop waits for them to finish.
func startGETs(t *testing.T, ctx context.Context, nodes []*testcluster.Node) (stop func(), load *testcluster.Load) {
	t.Helper()
	load = &testcluster.Load{}
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{}, len(nodes))
	for _, n := range nodes {
		go func() {
			load.Run(ctx, n, "/api/v1/categories", 5*time.Millisecond)
			ended <- struct{}{}
		}()
	}
	stop = func() {
		cancel()
		for range nodes {
			<-ended
		}
	}
	return stop, load
}

// waitForRoles waits until the nodes have the wanted roles. "leader" and "voter" are
// interchangeable, because leadership may change at any time.
func waitForRoles(t *testing.T, ctx context.Context, n *testcluster.Node, want map[string]string) {
	t.Helper()
	err := testcluster.Poll(stepContext(t, ctx, 40*time.Second), 100*time.Millisecond, func() error {
		out, err := n.Ctl(ctx, "nodes", "-o", "json")
		if err != nil {
			return err
		}
		var nodes []struct{ ID, Role, Status string }
		if err := json.Unmarshal([]byte(out), &nodes); err != nil {
			return err
		}
		have := map[string]string{}
		for _, x := range nodes {
			have[x.ID] = x.Role
			if _, named := want[x.ID]; !named && x.Status != "left" {
				return fmt.Errorf("%s is %s, not left", x.ID, x.Status)
			}
		}
		votes := []string{"leader", "voter"}
		for id, role := range want {
			if have[id] != role && !(slices.Contains(votes, role) && slices.Contains(votes, have[id])) {
				return fmt.Errorf("%s is %q, want %q: %s", id, have[id], role, out)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
