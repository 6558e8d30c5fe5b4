package cluster

import (
	"testing"

	"orch/fsm"
)

func TestJoinOverPublicAddressNeedsAChoice(t *testing.T) {
	const public, otherPublic, private = "203.0.113.1", "203.0.113.2", "10.0.0.1"
	for name, c := range map[string]struct {
		member, joiner string
		edit           func(*fsm.State)
		refused        bool
	}{
		"both public":      {member: public, joiner: otherPublic, refused: true},
		"a public joiner":  {member: private, joiner: public, refused: true},
		"a public member":  {member: public, joiner: private, refused: true},
		"public IPv6":      {member: "2001:db8::1", joiner: "2001:db8::2", refused: true},
		"private":          {member: private, joiner: "192.168.0.2"},
		"private IPv6":     {member: "fd00::1", joiner: "fd00::2"},
		"Tailscale":        {member: "100.64.0.1", joiner: "100.100.0.2"},
		"loopback":         {member: "127.0.0.1", joiner: "127.0.0.2"},
		"the same machine": {member: public, joiner: public},

		"on":        {public, otherPublic, func(v *fsm.State) { v.WireGuard.Mode = fsm.WireGuardOn }, false},
		"starting":  {public, otherPublic, func(v *fsm.State) { v.WireGuard.Mode = fsm.WireGuardStarting }, false},
		"off":       {public, otherPublic, func(v *fsm.State) { v.WireGuard.Mode = fsm.WireGuardOff }, false},
		"upgrading": {public, otherPublic, func(v *fsm.State) { v.Level = fsm.SafeDefaultsLevel - 1 }, false},
		"has left":  {public, private, func(v *fsm.State) { v.Nodes[0].Status = fsm.NodeLeft }, false},
		"resumed": {public, otherPublic, func(v *fsm.State) {
			v.Nodes = append(v.Nodes, fsm.Node{ID: "n2", Addr: otherPublic, Key: "key"})
		}, false},
	} {
		v := &fsm.State{Level: fsm.SafeDefaultsLevel, Nodes: []fsm.Node{{ID: "n1", Addr: c.member}}}
		if c.edit != nil {
			c.edit(v)
		}
		if err := checkEncryptionChoice(v, fsm.Node{ID: "n2", Addr: c.joiner}, "key"); (err != nil) != c.refused {
			t.Errorf("%s: error = %v, want a refusal: %t", name, err, c.refused)
		}
	}
}
