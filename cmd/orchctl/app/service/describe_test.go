package service_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/root/clitest"
)

func TestDescribeLeavesOutAnEarlierServiceOfItsName(t *testing.T) {
	clitest.ServeShop(t)
	created := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	responses := map[string]any{
		"/v1/status":     api.Status{ClusterID: "c", Services: []api.ServiceStatus{{Name: "db", Created: created}}},
		"/v1/events":     api.Event{Index: 1, At: created.Add(-time.Hour), Kind: "died", Service: "db", Reason: "earlier"},
		"/v1/last-words": []api.CrashLog{{Service: "db", Number: 1, Ended: created.Add(-time.Hour), Text: "earlier"}},
	}
	clitest.InterceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		body, ok := responses[r.URL.Path]
		return ok && json.NewEncoder(w).Encode(body) == nil
	})
	if out := clitest.MustRun(t, "describe", "db/1"); strings.Contains(out, "earlier") {
		t.Errorf("describe shows the earlier service:\n%s", out)
	}
	clitest.WantOutput(t, "describe db", "no quorum, so these are the last known states")
	clitest.WantOutput(t, "ls", "no quorum, so these are the last known states")
}

func TestDescribeHidesCredentials(t *testing.T) {
	clitest.ServeShop(t)
	clitest.WriteTestFile(t, "web.yaml", `{name: web, image: "web:1", env: {DB_PASSWORD: hunter2, MODE: quick}, command: [serve, --requirepass, hunter2],
		before: [migrate, "postgres://app:hunter2@db/app"], health: {command: [redis-cli, -a, hunter2]}}`)
	clitest.MustRun(t, "apply", "--yes", "-f", "web.yaml")
	for _, format := range []string{"table", "json"} {
		if out := clitest.MustRun(t, "describe", "web", "-o", format); strings.Contains(out, "hunter2") || !strings.Contains(out, "MODE=quick") {
			t.Errorf("describe -o %s:\n%s\nwant the settings without the password", format, out)
		}
	}
}
