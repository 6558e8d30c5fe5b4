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

func (c *fakeCluster) Leads(context.Context) error {
	if c.partitioned {
		return errors.New("leadership lost")
	}
	return nil
}

func (c *fakeCluster) Points(context.Context) ([]string, error) {
	return slices.Clone(c.published), c.fault
}

func (c *fakeCluster) Point(_ context.Context, to []string) (bool, error) {
	if c.fault != nil {
		return false, c.fault
	}
	c.writes++
	c.published = to
	return true, nil
}

// withUpdater runs do in a synctest bubble, with an Updater for three published nodes.
func withUpdater(t *testing.T, do func(w *fakeCluster, k *Updater)) {
	synctest.Test(t, func(t *testing.T) {
		w := &fakeCluster{states: map[string]nodeState{}, isLeader: true}
		for _, id := range []string{"a", "b", "c"} {
			w.nodes = append(w.nodes, Node{ID: id, Public: id, To: []string{id}})
			w.states[id], w.published = stateServing, append(w.published, id)
		}
		w.updater = New(Config{Name: "x", Logger: slog.New(slog.DiscardHandler), Pause: 5 * time.Second}, w, w)
		w.updater.probe = func(_ context.Context, id string) nodeState { return w.states[id] }
		do(w, w.updater)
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
	withUpdater(t, func(w *fakeCluster, _ *Updater) {
		want := func(now, want string) {
			t.Helper()
			if now != want {
				t.Errorf("published = %s, want %s", now, want)
			}
		}
		want(w.runFor(time.Minute), "[a b c]")
		if w.writes > 2 {
			t.Errorf("%d updates without a change, want at most 2", w.writes)
		}
		w.states["c"] = stateUnreachable
		want(w.runFor(time.Second), "[a b c]")
		want(w.runFor(2*time.Second), "[a b]")
		w.states["c"] = stateServing
		want(w.runFor(4*time.Second), "[a b]")
		want(w.runFor(2*time.Second), "[a b c]")
		w.states["c"] = stateUnreachable // flapping doubles the hold-down time
		want(w.runFor(3*time.Second), "[a b]")
		w.states["c"] = stateServing
		want(w.runFor(9*time.Second), "[a b]")
		want(w.runFor(2*time.Second), "[a b c]")
		w.published = []string{"b", "elsewhere"} // changed by a user
		want(w.runFor(refreshInterval+6*time.Second), "[a b c]")
		w.states["a"], w.states["b"], w.states["c"] = stateUnreachable, stateUnreachable, stateUnreachable
		want(w.runFor(time.Hour), "[a b c]")
	})
}

// TestNewLeaderResumesFromTarget checks that a new leader does not immediately publish a withdrawn
// node.
func TestNewLeaderResumesFromTarget(t *testing.T) {
	withUpdater(t, func(w *fakeCluster, _ *Updater) {
		w.isLeader, w.states["c"], w.published = false, stateUnreachable, []string{"a", "b"}
		w.runFor(time.Minute)
		w.isLeader, w.writes = true, 0
		if now := w.runFor(time.Minute); now != "[a b]" {
			t.Errorf("published = %s, want [a b]", now)
		}
		w.isLeader, w.states["c"] = false, stateServing
		w.runFor(time.Second)
		w.isLeader = true
		if now := w.runFor(4 * time.Second); now != "[a b]" {
			t.Errorf("during the hold-down time: published = %s, want [a b]", now)
		}
		w.partitioned, w.states["a"], w.states["b"] = true, stateUnreachable, stateUnreachable
		if now := w.runFor(time.Hour); now != "[a b]" {
			t.Errorf("partitioned leader: published = %s, want [a b]", now)
		}
	})
}

// TestTargetErrorsAreReported checks that leaders and followers report an error for as long as it
// lasts.
func TestTargetErrorsAreReported(t *testing.T) {
	for _, isLeader := range []bool{true, false} {
		withUpdater(t, func(w *fakeCluster, k *Updater) {
			w.isLeader = isLeader
			w.runFor(time.Second)
			w.fault = errors.New("invalid key")
			w.runFor(refreshInterval + 5*time.Second)
			if reason, since := k.Impaired(); !strings.Contains(reason, "invalid key") || time.Since(since) > refreshInterval {
				t.Errorf("leader %t: Impaired = %q since %s, want the recent error", isLeader, reason, since)
			}
			w.fault = nil
			w.runFor(refreshInterval + 5*time.Second)
			if reason, _ := k.Impaired(); reason != "" {
				t.Errorf("leader %t: Impaired = %q after recovery, want none", isLeader, reason)
			}
		})
	}
}
