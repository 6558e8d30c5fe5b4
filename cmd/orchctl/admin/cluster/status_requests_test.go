package cluster_test

import (
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/admin/cluster"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

// serveStatusOf serves a cluster whose only service is db, and which has a warning as a note.
func serveStatusOf(t *testing.T, db api.ServiceStatus, nodes ...api.NodeInfo) {
	t.Helper()
	clitest.ServeShop(t)
	db.Name, db.Desired, db.Healthy, db.Ready = "db", 1, 1, 1
	s := api.Status{ClusterID: "c", Leader: "n1", Quorum: true, Services: []api.ServiceStatus{db}, Nodes: nodes,
		Notes: []string{"db/1 uses 95% of its memory limit"}}
	clitest.InterceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		return r.URL.Path == "/v1/status" && json.NewEncoder(w).Encode(s) == nil
	})
}

func TestFailingAndSlowServicesAreShown(t *testing.T) {
	since := time.Date(2026, 3, 1, 12, 0, 0, 0, time.Local)
	alert := &api.RequestAlert{Since: since, Reason: "half of its requests", Advice: "see 'orchctl requests db'"}
	for column, db := range map[string]api.ServiceStatus{
		"failing":          {State: api.StateHealthy, Failing: alert},
		"slow":             {State: api.StateHealthy, Slow: alert},
		"failing,slow":     {State: api.StateHealthy, Failing: alert, Slow: alert},
		"updating,failing": {State: api.StateUpdating, Failing: alert},
	} {
		t.Run(column, func(t *testing.T) {
			serveStatusOf(t, db)
			headline := "db is " + strings.ReplaceAll(column, ",", " and ")
			last := "db is " + column[strings.LastIndex(column, ",")+1:]
			summary := last + " since 2026-03-01 12:00: half of its requests"
			clitest.WantOutput(t, "ls", "db - "+column+" 1/1", alert.Reason)
			clitest.WantOutput(t, "ls -o json", `"state": "`+string(db.State)+`"`)
			clitest.WantOutput(t, "status", "The cluster needs attention ("+headline+")", summary, alert.Advice)
			clitest.WantOutput(t, "describe db", headline+" (1 of 1 ready)", summary, alert.Advice)

			var exit cli.ExitError
			out, err := clitest.Run(t, "status", "--check")
			clitest.WantText(t, out, "service "+summary)
			if fails := errors.As(err, &exit) && exit.Code == cluster.ExitImpaired; fails != (db.Failing != nil) {
				t.Errorf("--check: %v, want exit code 1 only for a failing service", err)
			}

			out, err = clitest.Run(t, "status", "--check", "--requests")
			if !errors.As(err, &exit) || exit.Code != cluster.ExitImpaired || strings.Contains(out, "healthy") {
				t.Errorf("--check --requests: %v, want exit code 1 and nothing healthy in\n%s", err, out)
			}
			clitest.WantText(t, out, summary)
		})
	}
}

func TestWarningDoesNotFailTheCheck(t *testing.T) {
	serveStatusOf(t, api.ServiceStatus{State: api.StateHealthy})
	clitest.WantOutput(t, "status", "The cluster is healthy", "NOTE db/1 uses 95%")
	if out := clitest.MustRun(t, "status", "--check", "--requests"); out != "healthy: 0 nodes, 1 service\n" {
		t.Errorf("output = %q, want only the healthy line", out)
	}
}

func TestNodesThatLeftAreNotCounted(t *testing.T) {
	nodes := make([]api.NodeInfo, 3)
	for i, status := range []fsm.NodeStatus{fsm.NodeAlive, fsm.NodeLeft, fsm.NodeLeft} {
		nodes[i].Status = status
	}
	serveStatusOf(t, api.ServiceStatus{State: api.StateHealthy}, nodes...)
	clitest.WantOutput(t, "status --check", "healthy: 1 node, 1 service")
	clitest.WantOutput(t, "status", "The cluster is healthy (1 node, 1 service)")
}

func TestRequestsFlagNeedsCheck(t *testing.T) {
	clitest.ServeFakeLeader(t)
	if _, err := clitest.Run(t, "status", "--requests"); err == nil || !strings.Contains(err.Error(), "needs --check") {
		t.Errorf("error = %v, want a refusal", err)
	}
}
