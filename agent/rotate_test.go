package agent

import (
	"testing"
	"time"

	"orch/agent/control"
	"orch/fsm"
)

// A node that was removed or has left knows the gossip key.
func TestGossipKeyRotatesAfterANodeLeaves(t *testing.T) {
	r := newTestCluster(t)
	for _, id := range []string{"n1", "n2", "n3"} {
		r.addNode(id)
	}
	x := control.Keys{Now: time.Now().UnixMilli(), Followed: map[string]uint64{}, Fresh: func() (fsm.GossipKey, error) { return NewGossipKey(r.key) }}
	plan := func() fsm.Command {
		t.Helper()
		for _, n := range r.store.View().Nodes {
			x.Followed[n.ID] = r.store.View().Trust.Index
		}
		c, _, err := x.Plan(r.store.View())
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	seen := func(id string) uint64 { n, _ := r.store.View().Node(id); return n.Index }
	r.mustApply(fsm.SetNodeStatus{ID: "n2", Seen: seen("n2"), Status: fsm.NodeLeft})
	if c := plan(); c != nil {
		t.Errorf("rotated for a lost node, which must still learn that it has left: %+v", c)
	}
	r.mustApply(fsm.SetNodeStatus{ID: "n3", Seen: seen("n3"), Status: fsm.NodeDraining})
	for _, gone := range []fsm.Command{fsm.RemoveNode{ID: "n2"}, fsm.SetNodeStatus{ID: "n3", Seen: seen("n3"), Status: fsm.NodeLeft}} {
		r.mustApply(gone)
		r.ahead += 1000 // the leader checks once a second
		for _, want := range []int{2, 2, 1} {
			c := plan()
			if c == nil {
				t.Fatalf("%T: the gossip key was not rotated", gone)
			}
			r.mustApply(c)
			if got := len(r.store.View().Trust.Gossip); got != want {
				t.Errorf("%d gossip keys, want %d", got, want)
			}
		}
		if c := plan(); c != nil {
			t.Errorf("the rotation did not finish: %+v", c)
		}
	}
}
