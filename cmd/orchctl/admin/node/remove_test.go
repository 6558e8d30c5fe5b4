package node_test

import (
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
)

func TestRemoveDeletesNode(t *testing.T) {
	l := clitest.ServeFakeLeader(t)
	if out := clitest.MustRun(t, "remove", "n1"); !strings.Contains(out, "removed node n1") || !strings.Contains(out, "node n7 did not confirm within 1 s; it will enforce the revocation as soon as it receives it") || len(l.View().Nodes) != 0 {
		t.Errorf("%s, nodes %+v", out, l.View().Nodes)
	}
	if _, err := clitest.Run(t, "remove", "n1"); err == nil || !strings.Contains(err.Error(), "orchctl node ls") {
		t.Errorf("second removal: error = %v, want an unknown node", err)
	}
}
