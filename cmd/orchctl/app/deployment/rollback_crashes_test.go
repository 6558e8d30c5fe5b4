package deployment_test

import (
	"net/http"
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/fsm/appspec"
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

func TestRollbackReportsAFailureFromBeforeItsWait(t *testing.T) {
	c := serveDeployedShop(t)
	web := appspec.Spec{Name: "web", Image: "web:bad", Project: "shop", Private: true}.WithDefaults()
	added := appspec.Spec{Name: "added", Image: "added:1", Project: "shop", Private: true}.WithDefaults()
	c.Commit(fsm.StopService{Service: "db", Stopped: true}, fsm.PutService{Spec: web}, fsm.PutService{Spec: added})
	clitest.InterceptRequests(t, func(_ http.ResponseWriter, r *http.Request) bool {
		latest := c.history().Latest()
		if strings.HasSuffix(r.URL.Path, "/overview") && latest.To == 3 && latest.Result() == fsm.Rolling {
			c.Commit(fsm.RollBack{Service: "web", Left: 2, To: 1, Failed: true})
			c.Start("web", 1, "n1")
			c.endRollouts(fsm.Good, "web")
		}
		return false
	})
	clitest.WantRejected(t, "rollback -p shop --to 3 --yes --wait 1m", "the rollback has failed", "history -p shop")
}
