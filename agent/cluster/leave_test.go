package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm"
)

// A node that rejoins replays its earlier leave from the log, so only the peers' current view
// counts.
func TestNodeLeavesOnlyWhenPeersConfirm(t *testing.T) {
	for name, c := range map[string]struct {
		reported []fsm.NodeStatus // the status of n1 according to each peer
		want     bool
	}{
		"all report left":   {[]fsm.NodeStatus{fsm.NodeLeft, fsm.NodeLeft}, true},
		"one disagrees":     {[]fsm.NodeStatus{fsm.NodeLeft, fsm.NodeAlive}, false},
		"none reports left": {[]fsm.NodeStatus{fsm.NodeAlive, fsm.NodeAlive}, false},
		"still draining":    {[]fsm.NodeStatus{fsm.NodeDraining, fsm.NodeLeft}, false},
		"no peers":          {nil, false},
	} {
		t.Run(name, func(t *testing.T) {
			n := newStoppedMember(t, Config{NodeID: "n1"}, fsm.NewStore())
			n.Peers.transport.DialContext = (&net.Dialer{}).DialContext
			defer n.Peers.Close()
			index := uint64(0)
			do := func(c fsm.Command) { index++; applyCommand(t, n.Store, index, c) }
			do(fsm.PutNode{Node: fsm.Node{ID: "n1", RaftAddr: "r1", APIAddr: "a1"}})
			for i, status := range c.reported {
				s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
					json.NewEncoder(w).Encode([]api.NodeInfo{{ID: "n1", Status: status}})
				}))
				defer s.Close()
				addr := strings.TrimPrefix(s.URL, "http://")
				do(fsm.PutNode{Node: fsm.Node{ID: "n" + string(rune('2'+i)), RaftAddr: addr + "0", APIAddr: addr}})
			}
			self, _ := n.Store.View().Node("n1")
			do(fsm.SetNodeStatus{ID: "n1", Seen: self.Index, Status: fsm.NodeLeft})
			if got := n.Leaver.checkWithPeers(context.Background()) == verdictLeft; got != c.want {
				t.Errorf("left in its own state: confirmed = %t, want %t", got, c.want)
			}
			do(fsm.RemoveNode{ID: "n1"})
			if got := n.Leaver.checkWithPeers(context.Background()) == verdictLeft; got != c.want {
				t.Errorf("removed from its own state: confirmed = %t, want %t", got, c.want)
			}
			if got := n.queryPeers(context.Background(), true) == verdictLeft; got != c.want {
				t.Errorf("confirmed = %t, want %t", got, c.want)
			}
		})
	}
}

// The leave succeeded if any peer has seen it, even when this node is already stopping.
func TestLeaveWithLostResponse(t *testing.T) {
	reports := func(s fsm.NodeStatus) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			json.NewEncoder(w).Encode([]api.NodeInfo{{ID: "n1", Status: s}})
		}
	}
	rejects := func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprint(w, `{"error": {"code": "removed", "message": "node n1 was told to leave, and has left"}}`)
	}
	hangsUp := func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }
	for name, c := range map[string]struct {
		others []http.HandlerFunc
		want   bool
	}{
		"a peer rejects the node": {[]http.HandlerFunc{reports(fsm.NodeAlive), rejects}, true},
		"a peer sees it draining": {[]http.HandlerFunc{hangsUp, reports(fsm.NodeDraining)}, true},
		"no peer has seen it":     {[]http.HandlerFunc{reports(fsm.NodeAlive), reports(fsm.NodeAlive)}, false},
		"no peer responds":        {[]http.HandlerFunc{hangsUp}, false},
	} {
		t.Run(name, func(t *testing.T) {
			n := newStoppedMember(t, Config{NodeID: "n1"}, fsm.NewStore())
			n.Peers.transport.DialContext = (&net.Dialer{}).DialContext
			defer n.Peers.Close()
			applyCommand(t, n.Store, 1, fsm.PutNode{Node: fsm.Node{ID: "n1", RaftAddr: "r1", APIAddr: "a1"}})
			for i, other := range c.others {
				s := httptest.NewServer(other)
				defer s.Close()
				addr := strings.TrimPrefix(s.URL, "http://")
				applyCommand(t, n.Store, uint64(2+i), fsm.PutNode{Node: fsm.Node{ID: fmt.Sprint("n", 2+i), RaftAddr: addr + "0", APIAddr: addr}})
			}
			ended, end := context.WithCancel(t.Context())
			end()
			if got := n.Leaver.leaveAccepted(ended); got != c.want {
				t.Errorf("leaveAccepted = %t, want %t", got, c.want)
			}
		})
	}
}
