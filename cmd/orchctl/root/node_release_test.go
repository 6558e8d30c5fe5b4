package root_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/scripts/testkit/enginetest"
	"orch/scripts/testkit/testutil"
)

func TestNodeBefore100IsRefused(t *testing.T) {
	for name, report := range map[string]string{
		"the last release before it": `{"node": "n1", "version": "79387f95", "level": 21}`,
		"the first release":          `{"node": "n1", "version": "5c3e340"}`,
	} {
		t.Run(name, func(t *testing.T) {
			clitest.ServeShop(t)
			clitest.InterceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
				if r.URL.Path != "/v1/node/report" {
					t.Errorf("orchctl has sent %s %s, want only a request for the report", r.Method, r.URL)
				}
				io.WriteString(w, report)
				return true
			})

			for _, line := range []string{
				"status", "ls", "apply -f web.yaml --yes --prune", "service rm web --yes", "volume ls",
				"exec db -- id", "upgrade --finish", "ui --no-open",
			} {
				clitest.WantRejected(t, line, "older than 1.0.0")
			}
			clitest.WantOutput(t, "version", "(node n1)")
		})
	}
}

func TestNodeOf100IsAccepted(t *testing.T) {
	clitest.ServeShop(t)
	report := fmt.Sprintf(`{"node": "n1", "version": "1.0.0", "level": %d}`, fsm.ExplicitSettingsLevel)
	clitest.InterceptRequests(t, clitest.RespondAt("/v1/node/report", report))
	clitest.WantOutput(t, "ls", "web")
}

func TestWaitForAHungNodeIsReportedExceptInCapturedOutput(t *testing.T) {
	testutil.SlowTier(t)
	clitest.ServeShop(t)
	clitest.InterceptRequests(t, func(_ http.ResponseWriter, r *http.Request) bool {
		<-r.Context().Done()
		return true
	})

	for line, want := range map[string]bool{"ls": true, "exec db id": false} {
		var both enginetest.SyncBuffer
		err := clitest.Execute(t.Context(), strings.Fields("--timeout 6s "+line), &both, &both)
		if err == nil || strings.Contains(both.String(), "has not responded yet") != want {
			t.Errorf("%s: output = %q, error = %v; want an error, and a report = %t", line, both.String(), err, want)
		}
	}
}
