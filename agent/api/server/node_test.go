package server

import (
	"errors"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

func TestUndrainRefusesLeavingNode(t *testing.T) {
	n, c := startLeader(t)
	for _, status := range []fsm.NodeStatus{fsm.NodeDraining, fsm.NodeDead} {
		if _, err := n.Propose(t.Context(), fsm.SetNodeStatus{ID: "n1", Seen: n.View().Applied, Status: status}); err != nil {
			t.Fatal(err)
		}
		if err := c.UndrainNode(t.Context(), "n1"); !errors.Is(err, api.ErrBadRequest) || !strings.Contains(err.Error(), "is leaving") {
			t.Errorf("%s: error = %v, want a refusal", status, err)
		}
	}
}

func TestDrainOverTheAPI(t *testing.T) {
	n, c := startLeader(t)
	if err := c.DrainNode(t.Context(), "n1", 10*time.Minute); err != nil {
		t.Fatal(err)
	}
	if x, _ := n.View().Node("n1"); x.DrainDeadline < 600_000 {
		t.Errorf("drained: %+v", x)
	}
	if err := c.UndrainNode(t.Context(), "n1"); err != nil {
		t.Fatal(err)
	}
	if x, _ := n.View().Node("n1"); x.Leaving() {
		t.Errorf("undrained: %+v", x)
	}
}
