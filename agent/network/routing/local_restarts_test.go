package routing

import (
	"slices"
	"testing"

	"orch/fsm"
	"orch/scripts/testkit/fixture"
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

// The bridge address of a stopped container may belong to another one by now.
func TestProxyDoesNotDialAddressOfStoppedContainer(t *testing.T) {
	v := *fixture.NewStore(t).View()
	v.Containers = slices.Clone(v.Containers)
	v.Containers[0].LocalAddr = "172.17.0.5:8000"
	row := v.Containers[0]
	notified := 0
	m := NewLocalRestarts(func() { notified++ })
	m.Record(row, row.LocalAddr)
	m.Record(row, "")
	m.Record(row, "")
	if notified != 1 {
		t.Errorf("notified %d times, want once for the one change", notified)
	}
	sv := Table(&v, row.Node, m).Services[0]
	if got, want := sv.Rows[0].Addr, Table(&v, "another", m).Services[0].Rows[0].Addr; got != want {
		t.Errorf("dialed at %s, want the published port %s", got, want)
	}
	if ip := sv.Targets[0].IP; ip.IsValid() {
		t.Errorf("other ports are dialed at %s, want no address", ip)
	}
}

func TestOnlyTheAddressesOfRemovedRowsAreForgotten(t *testing.T) {
	v := fixture.NewStore(t).View()
	m := NewLocalRestarts(func() {})
	existing := v.Containers[0]
	removed, newer := fsm.Container{Service: "old", Created: 1}, fsm.Container{Service: "new", Created: v.Applied + 1}
	for _, row := range []fsm.Container{existing, removed, newer} {
		m.Record(row, "172.17.0.99:8000")
	}
	m.ForgetRemoved(v)
	if _, kept := m.addrs[rowKey{"old", 0}]; kept || len(m.addrs) != 2 {
		t.Errorf("addresses = %v, want those of the existing row, and of the one that is newer than the view", m.addrs)
	}
}
