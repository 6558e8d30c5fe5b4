package certificates

import (
	"testing"

	"orch/fsm"
)

func TestChoiceOfChallenge(t *testing.T) {
	for _, c := range []struct {
		name, reason string
		tries        int
		want         bool
	}{
		{"a.test", "", 1, true}, {"a.test", "", 2, true}, {"a.test", "failed", 2, false}, {"a.test", "failed", 3, true},
		{"*.a.test", "failed", 2, true}, {"b.test", "", 1, false},
	} {
		v := &fsm.State{Certificates: []fsm.Certificate{{Names: []string{c.name}, Reason: c.reason, Tries: c.tries}}}
		v.DNS.Login.Zones = []fsm.DNSZone{{Name: "a.test"}}
		if got := usesDNS(v, c.name); got != c.want {
			t.Errorf("%+v: uses DNS-01 = %t", c, got)
		}
	}
}
