package agent

import (
	"testing"

	"orch/fsm"
)

// TestProxyFindsLocallyRestartedContainer by this node's proxy where it answers now, until the table has
// learnt of it or the row has begun anew.
func TestProxyFindsLocallyRestartedContainer(t *testing.T) {
	s := newTestStore(t)
	row := s.View().Containers[0]
	poked := 0
	m := newLocalRestarts(func() { poked++ })
	dialed := func() string {
		for _, r := range routingTable(s.View(), row.Node, m).Services[0].Rows {
			if r.Number == row.Number {
				return r.Addr
			}
		}
		return ""
	}
	was := dialed()
	m.record(row, "172.17.0.99:8000")
	if got := dialed(); got != "172.17.0.99:8000" || poked != 1 {
		t.Errorf("dialed at %s, it was %s; the proxy was poked %d times", got, was, poked)
	}
	if got := routingTable(s.View(), "another", m).Services[0].Rows[0].Addr; got == "172.17.0.99:8000" {
		t.Errorf("another node dials %s, which is this machine's own", got)
	}
	for _, newer := range []func(*fsm.Container){func(r *fsm.Container) { r.LocalAddr = "172.17.0.5:8000" }, func(r *fsm.Container) { r.Generation++ }} {
		m.record(row, "172.17.0.99:8000")
		next := row
		newer(&next)
		if got := m.localAddr(next); got != next.LocalAddr {
			t.Errorf("%+v is dialed at %s", next, got)
		}
	}
}
