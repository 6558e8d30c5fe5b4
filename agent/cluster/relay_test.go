package cluster

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"orch/agent/cluster/datadir"
	"orch/fsm"
)

// A node without Raft contact uses the state from the leader's API until its log has caught up.
func TestStateIsRelayedWithoutRaft(t *testing.T) {
	n := newStoppedMember(t, Config{NodeID: "n1"}, fsm.NewStore())
	n.Identity.UpdateInMemory(func(at *datadir.Identity) { at.ClusterID = "c" })
	n.Peers.transport.DialContext = (&net.Dialer{}).DialContext
	defer n.Peers.Close()
	leaderStore := fsm.NewStore() // the leader's state
	isLeader := false
	follower := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }))
	defer follower.Close()
	leader := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v1/node/table" || !isLeader {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		if err := leaderStore.Snapshot()(w); err != nil {
			t.Error(err)
		}
	}))
	defer leader.Close()
	addr := func(s *httptest.Server) string { return strings.TrimPrefix(s.URL, "http://") }
	log := []fsm.Command{
		fsm.InitCluster{ClusterID: "c"}, fsm.PutNode{Node: fsm.Node{ID: "n1", RaftAddr: "r1", APIAddr: "a1"}},
		fsm.PutNode{Node: fsm.Node{ID: "n2", RaftAddr: "r2", APIAddr: addr(follower)}}, fsm.PutNode{Node: fsm.Node{ID: "n3", RaftAddr: "r3", APIAddr: addr(leader)}},
		fsm.DrainNode{ID: "n1", Deadline: 1},
	}
	for i, c := range log {
		applyCommand(t, leaderStore, uint64(i+1), c)
		if i < 4 { // the last one does not arrive
			applyCommand(t, n.Store, uint64(i+1), c)
		}
	}
	drained := func(v *fsm.State) bool { self, _ := v.Node("n1"); return self.Leaving() }
	changed, unsubscribe := n.Store.Subscribe()
	defer unsubscribe()
	n.relay.refresh(t.Context())
	if n.relayed.Load() != nil {
		t.Error("got a state from a node that is not the leader")
	}
	isLeader = true
	n.relay.refresh(t.Context())
	select {
	case <-changed:
	default:
		t.Error("subscribers were not notified")
	}
	if r := n.relayed.Load(); r == nil || r.leader != "n3" || !drained(n.View()) || !drained(n.Committed()) {
		t.Fatalf("%+v", r)
	}
	timeoutCtx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	if err := n.WaitFor(timeoutCtx, func(v *fsm.State) bool { return v.Applied >= leaderStore.View().Applied && drained(v) }); err != nil {
		t.Errorf("WaitFor did not see the relayed state: %v", err)
	}
	if v := (CommittedViews{n.Views}).View(); !drained(v) {
		t.Error("CommittedViews returns the old state")
	}
	n.relay.refresh(t.Context())
	select {
	case <-changed:
		t.Error("subscribers were notified without a change")
	default:
	}
	isLeader = false
	n.relay.refresh(t.Context())
	if r := n.relayed.Load(); r.leader != "" || !drained(n.Committed()) {
		t.Errorf("without a leader: relayed = %+v, want the committed state and no leader", r)
	}
}
