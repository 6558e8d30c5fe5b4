package apply_test

import (
	"encoding/json"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

// A script that repeats an apply must not be told that an unfinished rollout has succeeded.
func TestApplyWaitWaitsForRolloutInProgress(t *testing.T) {
	l := clitest.ServeActs(t)
	clitest.MustRun(t, "apply", "-f", "two.yaml", "--yes")
	clitest.WantRejected(t, "apply -f two.yaml --yes --wait 20ms", "revision 2 was not rolled out within --wait")
	clitest.WantOutput(t, "apply -f two.yaml --dry-run --wait 20ms", "nothing changes")

	// Nor that a failed one has.
	if _, err := l.ProposeHere(t.Context(), fsm.EndRollout{Service: "acts", Revision: 2, Outcome: fsm.Failed, Reason: "exit code 1"}); err != nil {
		t.Fatal(err)
	}
	clitest.WantRejected(t, "apply -f two.yaml --wait 30s", "revision 2 failed: exit code 1")
	clitest.WantOutput(t, "apply -f two.yaml", "nothing changes")
}

func TestWaitWarnsOfAVersionThatFailsMostRequests(t *testing.T) {
	failed := func(failures, requests int64) fsm.ResponseCounts {
		return fsm.ResponseCounts{Requests: requests, Failures: failures}
	}

	for name, c := range map[string]struct {
		updated, old fsm.ResponseCounts
		warns        bool
	}{
		"most fail":         {failed(3, 5), failed(1, 6), true},
		"half fail":         {failed(5, 10), failed(0, 6), false},
		"an outage of both": {failed(5, 5), failed(4, 6), false},
		"a stray error":     {failed(1, 1), failed(0, 1), false},
	} {
		t.Run(name, func(t *testing.T) {
			l := clitest.ServeActs(t)
			propose := func(c fsm.Command) {
				if _, err := l.ProposeHere(t.Context(), c); err != nil {
					t.Error(err)
				}
			}
			propose(fsm.SetLevel{Level: fsm.TrafficLevel, Seen: 1 << 20})

			changes, unsubscribe := l.Subscribe()
			defer unsubscribe()

			var leader sync.WaitGroup
			leader.Go(func() {
				for l.View().Services[0].Newest().Number != 2 {
					<-changes
				}
				total := fsm.CompareWindow(c.updated, c.old)
				propose(fsm.ReportResponses{Node: "n1", Service: "acts", Revision: 2, Total: total})
				propose(fsm.EndRollout{Service: "acts", Revision: 2, Outcome: fsm.Good})
			})
			stderr := clitest.WarningsOf(t, "apply -f two.yaml --yes --wait 30s")
			leader.Wait()

			if strings.HasSuffix(stderr, "run 'orchctl rollback acts'\n") != c.warns {
				t.Errorf("standard error = %q, want it to end with the rollback command: %t", stderr, c.warns)
			}
		})
	}
}

func TestWaitWarnsOfAVersionThatHasNotResponded(t *testing.T) {
	l := clitest.ServeActs(t)
	clitest.Propose(t, l, fsm.SetLevel{Level: fsm.ExplicitSettingsLevel, Seen: 1 << 20})
	if err := os.Symlink("run/node1/orchd.sock", "n1.sock"); err != nil {
		t.Fatal(err)
	}

	spec, err := os.ReadFile("two.yaml")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile("two.yaml", append(spec, "\nrollout: {max_errors: 5%}\n"...), 0o644); err != nil {
		t.Fatal(err)
	}

	clitest.InterceptRequests(t, func(http.ResponseWriter, *http.Request) bool {
		if newest := clitest.NewestOf(l, "acts"); newest.Number == 2 && newest.Outcome == fsm.Rolling {
			clitest.Propose(t, l,
				fsm.ReportResponses{Node: "n1", Service: "acts", Revision: 2, FirstResponse: fsm.FirstResponseAwaited})
			clitest.Propose(t, l, fsm.EndRollout{
				Service: "acts", Revision: 2, Outcome: fsm.Good, Reason: "healthy", Code: fsm.CauseTooFewRequests,
			})
		}
		return false
	})

	const want = "warning: the new version of acts has not responded to any of its requests, so it may hang\n" +
		"    to return to the old version, run 'orchctl rollback acts'\n"
	if stderr := clitest.WarningsOf(t, "apply -f two.yaml --yes --wait 30s"); !strings.HasSuffix(stderr, want) {
		t.Errorf("standard error = %q, want the warning %q", stderr, want)
	}
}

func TestWaitComparesVersionsThatNeverServedTogether(t *testing.T) {
	const warning = "warning: the new version of acts failed 4 of 4 requests"
	const comparison = warning + ", and the old one 0 of 4\n" +
		"    to return to the old version, run 'orchctl rollback acts'\n"

	for name, c := range map[string]struct{ seconds, want string }{
		"most fail":                {"oo|ooo--xxx", comparison},
		"a gap of under a second":  {"oo|ooooxx", comparison},
		"only the gap fails":       {"oo|ooo----xo", ""},
		"an outage of both":        {"xx|xxx--xxx", ""},
		"the old one was crashing": {"--|-----xxx", warning + "\n"},
		"the old one was idle":     {"..|...--xxx", warning + "\n"},
	} {
		t.Run(name, func(t *testing.T) {
			l := clitest.ServeActs(t)
			if err := os.Symlink("run/node1/orchd.sock", "n1.sock"); err != nil {
				t.Fatal(err)
			}
			clitest.InterceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
				newest := clitest.NewestOf(l, "acts")
				if newest.Outcome == fsm.Rolling {
					clitest.Propose(t, l, fsm.EndRollout{Service: "acts", Revision: 2, Outcome: fsm.Good})
				}

				applied := time.UnixMilli(newest.At)
				response, ok := map[string]any{
					"/v1/stats/history": statsAround(applied, c.seconds+quietMinute),
					"/v1/ps":            []api.Row{{Service: "acts", Started: applied.Add(4 * time.Second)}},
				}[r.URL.Path]
				return ok && json.NewEncoder(w).Encode(response) == nil
			})

			stderr := clitest.WarningsOf(t, "apply -f two.yaml --yes --wait 30s")
			if !strings.HasSuffix(stderr, c.want) || (c.want == "" && strings.Contains(stderr, "new version")) {
				t.Errorf("standard error = %q, want the warning %q", stderr, c.want)
			}
		})
	}
}

var quietMinute = strings.Repeat(".", 60)

// statsAround returns a point for each character: | is the apply, o has two successes, x two failures, - two failures
// without a healthy container, and a dot has no figures.
func statsAround(applied time.Time, seconds string) (h api.StatsHistory) {
	figures := map[rune]api.Figures{
		'o': {Traffic: &api.Traffic{Requests: 2}, Replicas: &api.Replicas{Healthy: 1}},
		'x': {Traffic: &api.Traffic{Requests: 2, Errors: 2}, Replicas: &api.Replicas{Healthy: 1}},
		'-': {Traffic: &api.Traffic{Requests: 2, Errors: 2}, Replicas: &api.Replicas{}},
	}
	for i, second := range seconds {
		at := applied.Add(time.Duration(i-strings.Index(seconds, "|")) * time.Second)
		h.Points = append(h.Points, api.StatsPoint{At: at, Figures: figures[second]})
	}
	return h
}
