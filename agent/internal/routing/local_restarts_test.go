package routing

import (
	"testing"

	"orch/agent/internal/fixture"
	"orch/fsm"
)

// The new address applies until the state has a newer one or the row has a new generation.
func TestProxyFindsLocallyRestartedContainer(t *testing.T) {
	s := fixture.NewStore(t)
	row := s.View().Containers[0]
	notified := 0
	m := NewLocalRestarts(func() { notified++ })
	dialed := func() string {
		for _, r := range Table(s.View(), row.Node, m).Services[0].Rows {
			if r.Number == row.Number {
				return r.Addr
			}
		}
		return ""
	}
	was := dialed()
	m.Record(row, "172.17.0.99:8000")
	if got := dialed(); got != "172.17.0.99:8000" || notified != 1 {
		t.Errorf("dialed at %s, before at %s; the proxy was notified %d times", got, was, notified)
	}
	if got := Table(s.View(), "another", m).Services[0].Rows[0].Addr; got == "172.17.0.99:8000" {
		t.Errorf("another node dials the local address %s", got)
	}
	for _, newer := range []func(*fsm.Container){func(r *fsm.Container) { r.LocalAddr = "172.17.0.5:8000" }, func(r *fsm.Container) { r.Generation++ }} {
		m.Record(row, "172.17.0.99:8000")
		next := row
		newer(&next)
		if got := m.localAddr(next); got != next.LocalAddr {
			t.Errorf("%+v is dialed at %s", next, got)
		}
	}
}
