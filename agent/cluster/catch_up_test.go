package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"orch/agent/api"
	"orch/agent/cluster/consensus"
	"orch/fsm"
	"orch/scripts/testkit/testutil"
)

// newFollowerBehind returns a member at index 3 that knows of a leader at index 4.
func newFollowerBehind(t *testing.T) *stoppedMember {
	t.Helper()
	leaderStore := fsm.NewStore()
	leader := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/node/table" {
			leaderStore.Snapshot()(w)
			return
		}
		json.NewEncoder(w).Encode(api.Report{Node: "n2", AppliedIndex: leaderStore.View().Applied})
	}))
	t.Cleanup(leader.Close)

	n := newSurvivor(t)
	n.Peers.transport.DialContext = (&net.Dialer{}).DialContext
	t.Cleanup(n.Peers.Close)

	leaderAddr := strings.TrimPrefix(leader.URL, "http://")
	for _, store := range []*fsm.Store{n.Store, leaderStore} {
		applyCommand(t, store, 1, fsm.InitCluster{ClusterID: "c"})
		applyCommand(t, store, 2, fsm.PutNode{Node: fsm.Node{ID: "n1", RaftAddr: "r1", APIAddr: "a1"}})
		applyCommand(t, store, 3, fsm.PutNode{Node: fsm.Node{ID: "n2", RaftAddr: "r2", APIAddr: leaderAddr}})
	}
	applyCommand(t, leaderStore, 4, fsm.Note{What: "died"})

	n.relayed.Store(&relayedState{"n2", n.Store.View()})
	return n
}

func TestNodeIsCurrentOnlyWithTheLeadersState(t *testing.T) {
	n := newFollowerBehind(t)
	if n.Peers.IsCurrent() {
		t.Error("a node is current before it has asked a leader")
	}
	if err := n.Peers.WaitCurrent(t.Context()); !errors.Is(err, api.ErrNotReady) || n.Peers.IsCurrent() {
		t.Errorf("behind the leader: error = %v, current = %t; want ErrNotReady", err, n.Peers.IsCurrent())
	}

	applyCommand(t, n.Store, 4, fsm.Note{What: "died"})
	if err := n.Peers.WaitCurrent(t.Context()); err != nil || !n.Peers.IsCurrent() {
		t.Errorf("with the leader's state: error = %v, current = %t; want it current", err, n.Peers.IsCurrent())
	}
}

// The log of a node with a full disk never catches up, and the operator must still get its status.
func TestRelayedStateIsCurrent(t *testing.T) {
	n := newFollowerBehind(t)
	onlyTurnsLater := *n.Store.View()
	onlyTurnsLater.Applied = 4
	n.relayed.Store(&relayedState{"n2", &onlyTurnsLater})

	if err := n.Peers.WaitCurrent(t.Context()); err != nil || !n.Peers.IsCurrent() {
		t.Errorf("error = %v, current = %t; want it current", err, n.Peers.IsCurrent())
	}
}

// A node whose disk has no room for a snapshot is not fenced: it hears the leader, and its log never advances.
func TestNodeThatGetsOnlyHeartbeatsFetchesTheState(t *testing.T) {
	n := newFollowerBehind(t)
	n.relayed.Store(nil)
	followEmptyLog(t, n)

	ctx, cancel := context.WithCancel(t.Context())
	var relay sync.WaitGroup
	relay.Go(func() { n.RelayState(ctx) })
	defer relay.Wait()
	defer cancel()

	testutil.WaitFor(t, "the node is current", func() bool {
		return n.Peers.WaitCurrent(ctx) == nil && n.Peers.IsCurrent()
	})
	if got := n.View().Applied; got != 4 {
		t.Errorf("index of the view = %d, want the leader's 4", got)
	}
}

// followEmptyLog makes n the follower of a Raft leader n2 that has no command to send.
func followEmptyLog(t *testing.T, n *stoppedMember) {
	t.Helper()
	timings, err := consensus.Profile("lan")
	if err != nil {
		t.Fatal(err)
	}

	config := consensus.Config{ID: "n2", Addr: "127.0.0.1:0", Dir: t.TempDir(), Timings: timings}
	leader, err := consensus.Open(config, &stateMachine{Store: fsm.NewStore(), clock: n.Clock})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { closeLog(t, leader) })
	if err := leader.Bootstrap(t.Context()); err != nil {
		t.Fatal(err)
	}

	testutil.WaitFor(t, "n1 is added", func() bool {
		return leader.AddNonvoter(t.Context(), "n1", n.Raft.Addr()) == nil
	})
	testutil.WaitFor(t, "n1 hears the leader", func() bool { return n.Raft.LeaderlessSince().IsZero() })
}

func TestNodeWithoutALeaderRespondsButIsNotCurrent(t *testing.T) {
	n := newFollowerBehind(t)
	n.relayed.Store(nil)
	if err := n.Peers.WaitCurrent(t.Context()); err != nil || n.Peers.IsCurrent() {
		t.Errorf("error = %v, current = %t; want neither", err, n.Peers.IsCurrent())
	}

	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if err := n.CatchUp(canceled); !errors.Is(err, api.ErrNoLeader) {
		t.Errorf("CatchUp: error = %v, want ErrNoLeader", err)
	}
}
