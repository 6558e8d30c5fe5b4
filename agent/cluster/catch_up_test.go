package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm"
)

// newFollowerBehind returns a member at index 3 that knows of a leader at index 4.
func newFollowerBehind(t *testing.T) *stoppedMember {
	t.Helper()
	leader := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		json.NewEncoder(w).Encode(api.Report{Node: "n2", AppliedIndex: 4})
	}))
	t.Cleanup(leader.Close)

	n := newSurvivor(t)
	n.Peers.transport.DialContext = (&net.Dialer{}).DialContext
	t.Cleanup(n.Peers.Close)

	leaderAddr := strings.TrimPrefix(leader.URL, "http://")
	applyCommand(t, n.Store, 1, fsm.InitCluster{ClusterID: "c"})
	applyCommand(t, n.Store, 2, fsm.PutNode{Node: fsm.Node{ID: "n1", RaftAddr: "r1", APIAddr: "a1"}})
	applyCommand(t, n.Store, 3, fsm.PutNode{Node: fsm.Node{ID: "n2", RaftAddr: "r2", APIAddr: leaderAddr}})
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
