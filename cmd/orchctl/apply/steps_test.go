package apply

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/fsm"
	"orch/fsm/appspec"
	"orch/scripts/testkit/testutil"
)

func TestMain(m *testing.M) {
	testutil.FixPropertyCases()
	goleak.VerifyTestMain(m)
}

// newTestApplier returns an applier that prints nothing. It is connected to server, if there is one.
func newTestApplier(t *testing.T, server *httptest.Server) *applier {
	a := &applier{Session: &cli.Session{Stdout: io.Discard, Stderr: io.Discard, Timeout: time.Minute}}
	a.ctx = t.Context()
	a.waitLimit = time.Minute
	if server != nil {
		a.client = api.NewClient(server.Listener.Addr().String(), nil)
		t.Cleanup(a.disconnect)
	}
	return a
}

func TestPausingAnotherServiceNeedsConfirmation(t *testing.T) {
	for _, pause := range []bool{false, true} {
		plan := api.Plan{Service: "web", Revision: 1, PortMoves: []api.PlanPortMove{{Service: "db", Number: 1, Port: 8000, Pause: pause}}}
		var out strings.Builder
		planPrinter{Result: Result{Plan: plan}, w: &out}.print()
		if changesRunningService([]Result{{Plan: plan}}) != pause || strings.Contains(out.String(), "requests for db wait") != pause {
			t.Errorf("pause = %t, want the confirmation and the plan to agree:\n%s", pause, &out)
		}
	}
}

func TestWaitIncludesContainersThatHoldPublishedPorts(t *testing.T) {
	var polls atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		json.NewEncoder(w).Encode([]api.Row{{Service: "db", Number: 1, Port: 8079 + int(polls.Add(1))}})
	}))
	defer server.Close()
	specs := []appspec.Spec{{Name: "web", Ports: []appspec.PublishedPort{{Public: 8080, Container: 80}}}}
	err := newTestApplier(t, server).waitForPublishedPorts(specs, time.Now().Add(time.Minute))
	if err != nil || polls.Load() != 2 {
		t.Errorf("error = %v after %d polls, want success once the container has left port 8080", err, polls.Load())
	}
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
				if r.URL.Path == "/v1/events" {
					return
				}
				revision := api.RevisionInfo{Revision: 2, Outcome: fsm.Rolling}
				if polls.Add(1) > 1 {
					revision.Outcome, revision.Reason = outcome, "exit code 1"
				}
				json.NewEncoder(w).Encode([]api.RevisionInfo{revision})
			}))
			defer server.Close()
			unchanged := []Result{{Plan: api.Plan{Service: "acts", Revision: 2}}}

			_, err := newTestApplier(t, server).waitForRollouts(unchanged)
			if polls.Load() != 2 || (err != nil) != (wantError != "") || err != nil && !strings.Contains(err.Error(), wantError) {
				t.Errorf("after %d polls: error = %v, want 2 polls and %q", polls.Load(), err, wantError)
			}
		})
	}
}

func TestSlowPackingSaysWhatItPacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stderr strings.Builder
		a := newTestApplier(t, nil)
		a.Stderr = &stderr
		pack := func(source string, duration time.Duration) {
			defer a.reportPacking(source)()
			time.Sleep(duration)
		}

		pack("/shop/config", 3*time.Second)
		pack("/shop/src", 4500*time.Millisecond)
		if want := "waiting: packing /shop/src\n"; stderr.String() != want {
			t.Errorf("stderr = %q, want %q", &stderr, want)
		}
	})
}
