package server

import "testing"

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
