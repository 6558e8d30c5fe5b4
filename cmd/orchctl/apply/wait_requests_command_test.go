package apply_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

// finishWithRequests ends each rollout of acts at once. Its statistics are those of statsAround, and its recorded
// failures have status.
func finishWithRequests(t *testing.T, l *clitest.FakeLeader, status int, seconds func() string) {
	if err := os.Symlink("run/node1/orchd.sock", "n1.sock"); err != nil {
		t.Fatal(err)
	}

	applied := time.Now() // the fake's clock is in 1970
	clitest.InterceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		newest := clitest.NewestOf(l, "acts")
		if newest.Outcome == fsm.Rolling {
			clitest.Propose(t, l, fsm.EndRollout{Service: "acts", Revision: newest.Number, Outcome: fsm.Good})
		}

		var response any
		switch r.URL.Path {
		case "/v1/services/acts/revisions":
			response = historyAt(t, r, applied)
		case "/v1/stats/history":
			if r.URL.Query().Has("until") {
				t.Errorf("%s has points of whole minutes, which mix both versions", r.URL)
			}
			response = statsAround(applied, seconds())
		case "/v1/ps":
			response = []api.Row{{Service: "acts", Started: applied.Add(time.Second)}}
		case "/v1/requests":
			response = api.RequestReport{Groups: []api.RequestGroup{{Status: status, Count: 20}}}
		default:
			return false
		}
		return json.NewEncoder(w).Encode(response) == nil
	})
}

// historyAt returns the node's response to a request for revisions, as if all were applied at one time.
func historyAt(t *testing.T, r *http.Request, applied time.Time) (history []api.RevisionInfo) {
	recorder := httptest.NewRecorder()
	clitest.NodeProxy().ServeHTTP(recorder, r)
	if err := json.NewDecoder(recorder.Body).Decode(&history); err != nil {
		t.Error(err)
	}

	for i := range history {
		history[i].At = applied
	}
	return history
}

const twentyFailures = "oo|--xxxxxxxxxxx"

func TestCommandFailsIfOnlyTheNewVersionFailsItsRequests(t *testing.T) {
	const counts = "run 'orchctl rollback acts' (the new version failed 20 of 20 requests, and the old one 0 of 4)"

	for name, c := range map[string]struct{ seconds, spec, want string }{
		"an outage of both":  {"xx|--xxxxxxxxxxx", "", ""},
		"a recent outage":    {strings.Repeat("o", 40) + "xxxxxx|--xxxxxxxxxxx", "", ""},
		"both fail often":    {"xoxoo|--xxxxxxxoooo", "", ""},
		"a quiet site":       {"oo|--xxxxxxxxxx" + quietMinute, "", ""},
		"it has recovered":   {twentyFailures + "oooooo", "", ""},
		"a maintenance page": {twentyFailures, "rollout: {max_errors: 100%}", ""},
		"it fails":           {twentyFailures, "", counts},
		"it has a limit":     {twentyFailures, "rollout: {max_errors: 5%}", counts},
	} {
		t.Run(name, func(t *testing.T) {
			l := clitest.ServeActs(t)
			clitest.Propose(t, l, fsm.SetLevel{Level: fsm.SafeDefaultsLevel, Seen: 1 << 20})
			clitest.WriteTestFile(t, "two.yaml", "name: acts\nimage: acts:2\n"+c.spec)
			finishWithRequests(t, l, http.StatusInternalServerError, func() string { return c.seconds })

			for range 2 { // a repeated command has the result of the first
				out, err := clitest.Run(t, "apply", "-f", "two.yaml", "--yes", "--wait", "30s")
				if c.want == "" && err != nil {
					t.Fatal(err)
				}
				if c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(out, "is live")) {
					t.Errorf("error = %v, want %q and nothing live in\n%s", err, c.want, out)
				}
			}
		})
	}
}

func TestEveryCommandFailsForFailedRequestsAndRollsNothingBack(t *testing.T) {
	for _, command := range []string{"apply -f shop.yaml --yes --atomic", "restart acts", "rollback acts --yes"} {
		t.Run(command, func(t *testing.T) {
			l := clitest.ServeActs(t)
			clitest.Propose(t, l, fsm.SetLevel{Level: fsm.SafeDefaultsLevel, Seen: 1 << 20})

			var fails atomic.Bool
			finishWithRequests(t, l, http.StatusInternalServerError, func() string {
				if fails.Load() {
					return twentyFailures
				}
				return "|"
			})
			for _, image := range []string{"acts:2", "acts:3"} {
				clitest.WriteTestFile(t, "shop.yaml", "name: acts\nproject: shop\nimage: "+image+"\n")
				clitest.MustRun(t, "apply", "-f", "shop.yaml", "--yes", "--adopt", "--wait", "30s")
			}

			fails.Store(true)
			clitest.WriteTestFile(t, "shop.yaml", "name: acts\nproject: shop\nimage: acts:4\n")
			clitest.WantRejected(t, command+" --wait 30s", "failed 20 of 20 requests")
			if newest := clitest.NewestOf(l, "acts"); newest.Number != 4 {
				t.Errorf("the newest revision is %d, want the command's, 4", newest.Number)
			}
		})
	}
}

func TestCommandWaitsForAServerThatIsStarting(t *testing.T) {
	for name, c := range map[string]struct {
		later string
		fails bool
	}{
		"it recovers":           {"oooooo", false},
		"beyond its time limit": {strings.Repeat("x", 60), true},
	} {
		t.Run(name, func(t *testing.T) {
			var reads atomic.Int32
			finishWithRequests(t, clitest.ServeActs(t), http.StatusServiceUnavailable, func() string {
				if reads.Add(1) <= 2 { // one for each version
					return twentyFailures
				}
				return twentyFailures + c.later
			})

			if _, err := clitest.Run(t, "apply", "-f", "two.yaml", "--yes", "--wait", "10m"); (err != nil) != c.fails {
				t.Errorf("error = %v, want one: %t", err, c.fails)
			}
		})
	}
}

func TestCommandCollectsRequestsWhileAQuietSiteFailsThem(t *testing.T) {
	const fewFailures = "oo|--xxx"
	for name, c := range map[string]struct {
		first, later string
		fails, live  bool
	}{
		"they go on failing": {first: fewFailures, later: twentyFailures, fails: true},
		"it recovers":        {first: fewFailures, later: fewFailures + "ooo", live: true},
		"no more arrive":     {first: fewFailures + quietMinute, later: fewFailures + quietMinute},
	} {
		t.Run(name, func(t *testing.T) {
			var reads atomic.Int32
			finishWithRequests(t, clitest.ServeActs(t), http.StatusInternalServerError, func() string {
				if reads.Add(1) <= 2 { // one for each version
					return c.first
				}
				return c.later
			})

			out, err := clitest.Run(t, "apply", "-f", "two.yaml", "--yes", "--wait", "10m")
			if (err != nil) != c.fails || strings.Contains(out, "is live") != c.live {
				t.Errorf("error = %v, want one: %t; want a live service: %t, in\n%s", err, c.fails, c.live, out)
			}
		})
	}
}

func TestComparedRequestsDecideTheEndOfTheCommand(t *testing.T) {
	failed := fsm.ResponseCounts{Requests: 57, Failures: 57}
	old := fsm.ResponseCounts{Requests: 86}
	regression := fsm.WindowErrors(failed, old, 0)

	for name, c := range map[string]struct {
		errors fsm.ErrorTotals
		end    fsm.Command
		want   string
	}{
		"it has recovered": {regression.Add(fsm.WindowErrors(fsm.ResponseCounts{Requests: 99}, fsm.ResponseCounts{}, 0)),
			fsm.EndRollout{Service: "acts", Revision: 2, Outcome: fsm.Good}, ""},
		"it is rolled back": {regression, fsm.RollBack{Service: "acts", Left: 2, To: 1, Failed: true, Reason: "errors"},
			"(the new version failed 57 of 57 requests, and the old one 0 of 86)"},
	} {
		t.Run(name, func(t *testing.T) {
			l := clitest.ServeActs(t)
			clitest.Propose(t, l, fsm.SetLevel{Level: fsm.SafeDefaultsLevel, Seen: 1 << 20})
			if err := os.Symlink("run/node1/orchd.sock", "n1.sock"); err != nil {
				t.Fatal(err)
			}

			clitest.InterceptRequests(t, func(http.ResponseWriter, *http.Request) bool {
				if newest := clitest.NewestOf(l, "acts"); newest.Number == 2 && newest.Outcome == fsm.Rolling {
					clitest.Propose(t, l, fsm.ReportResponses{
						Node: "n1", Service: "acts", Revision: 2, Total: fsm.CompareWindow(failed, old), Errors: c.errors,
					})
					clitest.Propose(t, l, c.end)
				}
				return false
			})

			_, err := clitest.Run(t, "apply", "-f", "two.yaml", "--yes", "--wait", "30s")
			if (err == nil) != (c.want == "") || (err != nil && !strings.HasSuffix(err.Error(), c.want)) {
				t.Errorf("error = %v, want it to end with %q", err, c.want)
			}
		})
	}
}
