package main

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/internal/cli"
	"orch/fsm"
)

// A script that repeats an apply must not be told that an unfinished rollout has succeeded.
func TestApplyWaitWaitsForRolloutInProgress(t *testing.T) {
	l := serveActs(t)
	mustRun(t, "apply", "-f", "two.yaml", "--yes")
	wantRejected(t, "apply -f two.yaml --yes --wait 20ms", "revision 2 was not rolled out within --wait")
	wantOutput(t, "apply -f two.yaml --dry-run --wait 20ms", "nothing changes")

	// Nor that a failed one has.
	if _, err := l.ProposeHere(t.Context(), fsm.EndRollout{Service: "acts", Revision: 2, Outcome: fsm.Failed, Reason: "exit code 1"}); err != nil {
		t.Fatal(err)
	}
	wantRejected(t, "apply -f two.yaml --wait 30s", "revision 2 failed: exit code 1")
	wantOutput(t, "apply -f two.yaml", "nothing changes")
}

func TestWaitReportsOutcomeOfRolloutInProgress(t *testing.T) {
	for outcome, wantError := range map[fsm.Outcome]string{fsm.Good: "", fsm.Failed: "revision 2 failed: exit code 1"} {
		t.Run(string(outcome), func(t *testing.T) {
			var polls atomic.Int32
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/v1/overview" {
					json.NewEncoder(w).Encode(api.Overview{})
					return
				}
				revision := api.RevisionInfo{Revision: 2, Outcome: fsm.Rolling}
				if polls.Add(1) > 1 {
					revision.Outcome, revision.Reason = outcome, "exit code 1"
				}
				json.NewEncoder(w).Encode([]api.RevisionInfo{revision})
			}))
			defer server.Close()
			client := api.NewClient(server.Listener.Addr().String(), nil)
			defer client.Close()
			cmd := &cobra.Command{}
			cmd.SetContext(t.Context())
			unchanged := []applyResult{{Plan: api.Plan{Service: "acts", Revision: 2}}}

			err := (&app{Session: cli.Session{Stdout: io.Discard, Stderr: io.Discard, Timeout: time.Minute}}).waitForRollouts(cmd, client, unchanged, time.Minute)
			if polls.Load() != 2 || (err != nil) != (wantError != "") || err != nil && !strings.Contains(err.Error(), wantError) {
				t.Errorf("after %d polls: error = %v, want 2 polls and %q", polls.Load(), err, wantError)
			}
		})
	}
}
