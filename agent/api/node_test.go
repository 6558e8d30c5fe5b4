package api

import (
	"testing"

	"orch/fsm"
)

func TestLocalNodeHasAnAddressOfThisMachine(t *testing.T) {
	others := []NodeInfo{{ID: "remote", Addr: "203.0.113.1"}, {ID: "left", Addr: "127.0.0.1", Status: fsm.NodeLeft}}
	if got, ok := LocalNode(others); ok {
		t.Errorf("LocalNode = %s, want none", got.ID)
	}
	for _, want := range []NodeInfo{{ID: "plain", Addr: "127.0.0.1"}, {ID: "nat", Addr: "203.0.113.2", BindAddr: "127.0.0.1"}} {
		if got, _ := LocalNode(append(others, want)); got.ID != want.ID {
			t.Errorf("LocalNode = %q, want %s", got.ID, want.ID)
		}
	}
}
