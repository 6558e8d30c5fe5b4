package deployment_test

import (
	"testing"

	"orch/cmd/orchctl/internal/clitest"
	"orch/fsm"
)

func TestRollbackReportsAnUnchangedServiceThatCrashes(t *testing.T) {
	c := clitest.ServeRelease(t, "")
	clitest.MustRun(t, "apply", "-f", "shop.yaml", "--yes")
	clitest.MustRun(t, "rollback", "-p", "shop", "--to", "1", "--yes")
	c.EndRollouts(fsm.Good, "worker", "web")
	c.Commit(fsm.Observe{Node: "n1", Service: "db", Number: 1, Generation: 1, Phase: fsm.Stopped})
	clitest.WantOutput(t, "history -p shop", "these services are crashing: db")
	clitest.WantRejected(t, "rollback -p shop --to 1 --yes --wait 2s", "service db is still crashing")
}
