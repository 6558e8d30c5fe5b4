package failover

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// fakeCluster implements both Cluster and Target.
type fakeCluster struct {
	nodes       []Node
	states      map[string]nodeState
	isLeader    bool
	partitioned bool // still believes that it is the leader
	published   []string
	fault       error
	writes      int // number of updates to the target
	updater     *Updater
}

func (c *fakeCluster) Nodes(context.Context) ([]Node, bool, error) { return c.nodes, c.isLeader, nil }

func (c *fakeCluster) VerifyLeader(context.Context) error {
	if c.partitioned {
		return errors.New("leadership lost")
	}
	return nil
}

func (c *fakeCluster) Published(context.Context) ([]string, error) {
	return slices.Clone(c.published), c.fault
}

func (c *fakeCluster) Publish(_ context.Context, to []string) (bool, error) {
	if c.fault != nil {
		return false, c.fault
	}
	c.writes++
	c.published = to
	return true, nil
}

// withUpdater runs do in a synctest bubble, with an Updater for three published nodes.
func withUpdater(t *testing.T, do func(cluster *fakeCluster, updater *Updater)) {
	synctest.Test(t, func(t *testing.T) {
		cluster := &fakeCluster{states: map[string]nodeState{}, isLeader: true}
		for _, id := range []string{"a", "b", "c"} {
			cluster.nodes = append(cluster.nodes, Node{ID: id, ProbeAddr: id, Addrs: []string{id}})
			cluster.states[id], cluster.published = stateServing, append(cluster.published, id)
		}
		cluster.updater = New(Config{Name: "x", Logger: slog.New(slog.DiscardHandler), HoldDown: 5 * time.Second}, cluster, cluster)
		cluster.updater.probe = func(_ context.Context, id string) nodeState { return cluster.states[id] }
		do(cluster, cluster.updater)
	})
}

// runFor runs the updater for d and returns the published addresses.
func (c *fakeCluster) runFor(d time.Duration) string {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(probeInterval) {
		c.updater.recordResult(context.Background(), c.updater.reconcile(context.Background()))
	}
	return fmt.Sprint(c.published)
}

func TestNodeIsWithdrawnAndRepublished(t *testing.T) {
	withUpdater(t, func(cluster *fakeCluster, _ *Updater) {
		want := func(got, want string) {
			t.Helper()
			if got != want {
				t.Errorf("published = %s, want %s", got, want)
			}
		}
		want(cluster.runFor(time.Minute), "[a b c]")
		if cluster.writes > 2 {
			t.Errorf("%d updates without a change, want at most 2", cluster.writes)
		}
		cluster.states["c"] = stateUnreachable
		want(cluster.runFor(time.Second), "[a b c]")
		want(cluster.runFor(2*time.Second), "[a b]")
		cluster.states["c"] = stateServing
		want(cluster.runFor(4*time.Second), "[a b]")
		want(cluster.runFor(2*time.Second), "[a b c]")
		cluster.states["c"] = stateUnreachable // flapping doubles the hold-down time
		want(cluster.runFor(3*time.Second), "[a b]")
		cluster.states["c"] = stateServing
		want(cluster.runFor(9*time.Second), "[a b]")
		want(cluster.runFor(2*time.Second), "[a b c]")
		cluster.published = []string{"b", "elsewhere"} // changed by a user
		want(cluster.runFor(refreshInterval+6*time.Second), "[a b c]")
		cluster.states["a"], cluster.states["b"], cluster.states["c"] = stateUnreachable, stateUnreachable, stateUnreachable
		want(cluster.runFor(time.Hour), "[a b c]")
	})
}

// TestNewLeaderResumesFromTarget checks that a new leader does not immediately publish a withdrawn
// node.
func TestNewLeaderResumesFromTarget(t *testing.T) {
	withUpdater(t, func(cluster *fakeCluster, _ *Updater) {
		cluster.isLeader, cluster.states["c"], cluster.published = false, stateUnreachable, []string{"a", "b"}
		cluster.runFor(time.Minute)
		cluster.isLeader, cluster.writes = true, 0
		if got := cluster.runFor(time.Minute); got != "[a b]" {
			t.Errorf("published = %s, want [a b]", got)
		}
		cluster.isLeader, cluster.states["c"] = false, stateServing
		cluster.runFor(time.Second)
		cluster.isLeader = true
		if got := cluster.runFor(4 * time.Second); got != "[a b]" {
			t.Errorf("during the hold-down time: published = %s, want [a b]", got)
		}
		cluster.partitioned, cluster.states["a"], cluster.states["b"] = true, stateUnreachable, stateUnreachable
		if got := cluster.runFor(time.Hour); got != "[a b]" {
			t.Errorf("partitioned leader: published = %s, want [a b]", got)
		}
	})
}

// TestTargetErrorsAreReported checks that leaders and followers report an error for as long as it
// lasts.
func TestTargetErrorsAreReported(t *testing.T) {
	for _, isLeader := range []bool{true, false} {
		withUpdater(t, func(cluster *fakeCluster, updater *Updater) {
			cluster.isLeader = isLeader
			cluster.runFor(time.Second)
			cluster.fault = errors.New("invalid key")
			cluster.runFor(refreshInterval + 5*time.Second)
			if reason, since := updater.Impaired(); !strings.Contains(reason, "invalid key") || time.Since(since) > refreshInterval {
				t.Errorf("leader %t: Impaired = %q since %s, want the recent error", isLeader, reason, since)
			}
			cluster.fault = nil
			cluster.runFor(refreshInterval + 5*time.Second)
			if reason, _ := updater.Impaired(); reason != "" {
				t.Errorf("leader %t: Impaired = %q after recovery, want none", isLeader, reason)
			}
		})
	}
}

func TestUpdateWithUnknownOutcomeIsUndone(t *testing.T) {
	withUpdater(t, func(cluster *fakeCluster, _ *Updater) {
		cluster.runFor(time.Second)
		cluster.states["c"], cluster.fault = stateLeaving, errors.New("the response was lost")
		cluster.runFor(time.Second)
		cluster.states["c"], cluster.fault, cluster.published = stateServing, nil, []string{"a", "b"}
		if got := cluster.runFor(2 * retryDelay); got != "[a b c]" {
			t.Errorf("published = %s, want [a b c]", got)
		}
	})
}
