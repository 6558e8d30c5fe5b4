package root_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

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

func TestWaitForAHungNodeIsReported(t *testing.T) {
	testutil.SlowTier(t)
	clitest.ServeShop(t)

	var stderr enginetest.SyncBuffer
	clitest.InterceptRequests(t, func(_ http.ResponseWriter, r *http.Request) bool {
		for r.Context().Err() == nil && !strings.Contains(stderr.String(), "has not responded yet") {
			time.Sleep(10 * time.Millisecond)
		}
		return false
	})

	if err := clitest.Execute(t.Context(), []string{"ls"}, io.Discard, &stderr); err != nil {
		t.Errorf("orchctl has not said that it waits for the node: %v", err)
	}
}

func TestWaitForASlowNodeStaysOutOfCapturedOutput(t *testing.T) {
	testutil.SlowTier(t)
	clitest.ServeShop(t)
	clitest.InterceptRequests(t, func(_ http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path == "/v1/node/report" {
			time.Sleep(5 * time.Second)
		}
		return false
	})

	var both enginetest.SyncBuffer
	err := clitest.Execute(t.Context(), []string{"exec", "db", "id"}, &both, &both)
	if strings.Contains(both.String(), "waiting") {
		t.Errorf("output = %q (%v), want only that of the program", both.String(), err)
	}
}
