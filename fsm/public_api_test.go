package fsm

import "testing"

func TestPublicAPIAndPort443RefuseEachOther(t *testing.T) {
	on, caddy := SetPublicAPI{Enabled: true, By: "alice"}, putWithPorts("caddy", 443)
	s := mustApply(t, mustApply(t, composeCluster(t), SetLevel{Level: 18, Seen: 1 << 20}), caddy)
	wantRefusalText(t, s, on, ErrRouteTaken, "service caddy")

	s = mustApply(t, mustApply(t, s, putWithPorts("caddy", 4000)), on)
	wantRefusalText(t, s, caddy, ErrOutOfRange, "api public off")
	restored := putWithPorts("restored", 443)
	restored.Shadowed = true
	wantRefusalText(t, s, restored, ErrOutOfRange, "api public off")
	if s = mustApply(t, s, RollBack{Service: "caddy", Left: 2, To: 1}); s.PortOwner(443) != "" {
		t.Error("a rollback has published port 443")
	}
	if again := mustApply(t, s, on); len(again.Events) != len(s.Events) {
		t.Error("repeating the command has added an event")
	}
	mustApply(t, mustApply(t, s, SetPublicAPI{By: "alice"}), caddy)
}

func TestPublicAPIChecksHosts(t *testing.T) {
	s := &State{Level: 18, ClusterID: "c"}
	mustApply(t, s, SetPublicAPI{Enabled: true, Hosts: []string{"orch.example:443", "192.0.2.1:8443", "[2001:db8::1]:443"}, By: "alice"})
	for _, host := range []string{"", "443", "orch.example", "https://orch.example:443", "a:0", "a:65536", "a b:443", "a:443\n"} {
		wantRefusalText(t, s, SetPublicAPI{Enabled: true, Hosts: []string{host}, By: "alice"}, ErrOutOfRange, "orch.example.com:443")
	}
}
