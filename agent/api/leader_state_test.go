package api

import (
	"context"
	"testing"

	"orch/fsm"
)

// LeaderView implements StateReader.
func (n *fakeNode) LeaderView(ctx context.Context) (*fsm.State, error) { return n.View(), ctx.Err() }

func TestLeaderServesWholeState(t *testing.T) {
	n, c := startLeader(t)
	v, err := c.Table(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if v.Applied != n.View().Applied || len(v.Containers) != len(n.View().Containers) || v.ClusterID != n.View().ClusterID {
		t.Errorf("state = %+v, want the leader's", v)
	}
}
