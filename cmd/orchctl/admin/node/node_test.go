package node_test

import (
	"strings"
	"testing"

	"orch/agent/api"
	"orch/cmd/orchctl/admin/node"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

func TestEmptyNodeShowsAsDrained(t *testing.T) {
	var out strings.Builder
	node.Table(&out, []api.NodeInfo{{Role: "a", Status: fsm.NodeDraining, Remaining: "1 container left"},
		{Role: "b", Status: fsm.NodeDraining, Drained: true}, {Role: "c", Status: fsm.NodeDead, Drained: true}})
	clitest.WantText(t, out.String(), "a draining", "b drained", "c dead")
}

func TestNodeWithoutAReportShowsNoAppliedIndex(t *testing.T) {
	var out strings.Builder
	node.Table(&out, []api.NodeInfo{{Status: fsm.NodeAlive, AppliedIndex: 7, Version: "v1"}, {Status: fsm.NodeAlive, Version: "v2"}})
	clitest.WantText(t, out.String(), "alive 7 v1", "alive - v2")
}
