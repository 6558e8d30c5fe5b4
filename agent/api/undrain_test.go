package api

import (
	"errors"
	"strings"
	"testing"

	"orch/fsm"
)

func TestUndrainRefusesLeavingNode(t *testing.T) {
	n, c := startLeader(t)
	for _, status := range []fsm.NodeStatus{fsm.NodeDraining, fsm.NodeDead} {
		if _, err := n.Propose(t.Context(), fsm.SetNodeStatus{ID: "n1", Seen: n.View().Applied, Status: status}); err != nil {
			t.Fatal(err)
		}
		if err := c.UndrainNode(t.Context(), "n1"); !errors.Is(err, ErrBadRequest) || !strings.Contains(err.Error(), "is leaving") {
			t.Errorf("%s: error = %v, want a refusal", status, err)
		}
	}
}
